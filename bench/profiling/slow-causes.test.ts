import { expect, test } from 'vitest';
import {
  causeOf,
  causesOf,
  type NodeHistory,
  noCoreCause,
  type SlowRequest,
  type Stall,
  stallsIn,
} from './slow-causes.ts';

const quiet: NodeHistory = { name: 'n1', stalls: [], commits: [], calls: [] };
const put: SlowRequest = { isWrite: true, node: 0, dueMs: 0, sentMs: 0, respondedMs: 100 };
const get: SlowRequest = { ...put, isWrite: false };

function stall(name: string, fromMs: number, untilMs: number, ownMs: number = untilMs - fromMs): Stall {
  return { name, fromMs, untilMs, ownMs, cpuMs: ownMs };
}

function nodes(first: Partial<NodeHistory>, second: Partial<NodeHistory> = {}): readonly NodeHistory[] {
  return [
    { ...quiet, ...first },
    { ...quiet, name: 'n2', ...second },
  ];
}

const collection = stall('garbage collection', 10, 70);
const fsync = { name: 'fsync', fromMs: 0, untilMs: 90 };
const call = { name: 'n2', fromMs: 5, untilMs: 95 };

test.each<[what: string, SlowRequest, readonly NodeHistory[], cause: string, ms: number]>([
  ['no long event', put, nodes({}), 'queued behind other frames, over many short event-loop iterations', 100],
  [
    'the client sent it late',
    { ...put, sentMs: 60 },
    nodes({}),
    'the load generator, or all its connections were busy',
    60,
  ],
  ['the event loop stalled', get, nodes({ stalls: [collection] }), 'garbage collection', 60],
  [
    'stalls before and after the request',
    get,
    nodes({ stalls: [stall('a', -50, 5), stall('b', 99, 300)] }),
    'queued behind other frames, over many short event-loop iterations',
    94,
  ],
  ['a write waited for the disk', put, nodes({ commits: [fsync] }), 'fsync', 90],
  [
    'the disk does not delay a read',
    get,
    nodes({ commits: [fsync] }),
    'queued behind other frames, over many short event-loop iterations',
    100,
  ],
  [
    'an fsync completed during a stall',
    put,
    nodes({ stalls: [collection], commits: [fsync] }),
    'garbage collection',
    60,
  ],
  [
    'a peer stalled',
    get,
    nodes({ calls: [call] }, { stalls: [collection] }),
    'a peer: garbage collection',
    60,
  ],
  ['a peer waited for its disk', put, nodes({ calls: [call] }, { commits: [fsync] }), 'a peer: fsync', 85],
  [
    'a stall on an uninvolved peer',
    get,
    nodes({}, { stalls: [collection] }),
    'queued behind other frames, over many short event-loop iterations',
    100,
  ],
  ['other processes used all cores', get, nodes({ stalls: [stall('work', 0, 80, 20)] }), noCoreCause, 60],
])('%s', (_, request, histories, cause, ms) => {
  expect(causeOf(request, histories)).toEqual({ cause, ms });
});

test('counts each millisecond once, even if calls to two peers overlap', () => {
  const [first, second] = nodes({ calls: [call, { ...call, name: 'n3' }] }, { stalls: [collection] });
  const third = { ...quiet, name: 'n3', stalls: [stall('work', 10, 80)] };
  expect(causeOf(get, [first, second, third] as NodeHistory[])).toEqual({
    cause: 'a peer: garbage collection',
    ms: 60,
  });
});

test('can exclude CPU starvation as a cause, including on peers', () => {
  const history = nodes({ stalls: [stall('work', 0, 80, 20)] });
  expect(causeOf({ ...get, respondedMs: 85 }, history, noCoreCause)).toEqual({ cause: 'work', ms: 20 });
  const atPeer = nodes({ calls: [call] }, { stalls: [stall('work', 5, 95, 20)] });
  expect(causeOf(get, atPeer, noCoreCause).cause).toBe('a peer: work');
});

test('lists causes by frequency, with their share and their slowest request', () => {
  const histories = nodes({ stalls: [collection], commits: [fsync] });
  const worst = { ...get, dueMs: 5, sentMs: 5 };
  const short = { ...get, sentMs: 20, dueMs: 20, respondedMs: 30 };
  expect(causesOf([short, worst, short, { ...put, sentMs: 70, dueMs: 70 }], histories)).toEqual([
    { cause: 'garbage collection', share: 0.75, longestMs: 60, example: worst },
    { cause: 'fsync', share: 0.25, longestMs: 20, example: { ...put, sentMs: 70, dueMs: 70 } },
  ]);
});

test('sums stalls by name and lists the longest first', () => {
  const histories = nodes(
    { stalls: [stall('a', 0, 3), stall('b', 5, 15), stall('a', 500, 600)] },
    { stalls: [stall('a', 20, 24)] },
  );
  expect(stallsIn({ fromMs: 0, untilMs: 100 }, histories)).toEqual([
    { name: 'b', times: 1, cpuMs: 10, longestCpuMs: 10 },
    { name: 'a', times: 2, cpuMs: 7, longestCpuMs: 4 },
  ]);
});
