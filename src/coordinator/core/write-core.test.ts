import { expect, test } from 'vitest';
import { type NodeId, nodeId } from '../../core/identity.ts';
import { WriteCore, type WriteCoreOptions } from './write-core.ts';

const replicas = ['A', 'B', 'C'].map(nodeId);

/** Creates a write to three replicas. */
function coreOf({
  required,
  ...options
}: { readonly required: number } & Partial<WriteCoreOptions>): WriteCore {
  return new WriteCore({
    replicas,
    groups: [{ nodes: replicas, responses: required }],
    syncedOnly: false,
    ...options,
  });
}

/** `A` is an fsynced acknowledgment, `a` an unsynced one, `-A` a failure and `end` the deadline. The result follows each. */
const cases: readonly (readonly [string, { required: number; syncedOnly?: boolean }, string])[] = [
  ['one is enough', { required: 1 }, 'A done'],
  ['two of three', { required: 2 }, 'A wait, B done, C done'],
  ['a replica counts once', { required: 2 }, 'A wait, A wait, a wait, B done'],
  ['only replicas count', { required: 2 }, 'A wait, X wait, -Y wait, -Z wait, B done'],
  ['unmet as soon as too few replicas remain', { required: 2 }, 'A wait, -B wait, -C unmet'],
  ['a replica fails once', { required: 2 }, 'A wait, -B wait, -B wait, -B wait, C done'],
  ['only the first response counts', { required: 2 }, '-A wait, A wait, B wait, -B wait, C done'],
  ['all', { required: 3 }, 'A wait, B wait, C done'],
  ['all, and one fails', { required: 3 }, 'A wait, -B unmet'],
  ['only fsynced responses count', { required: 2, syncedOnly: true }, 'A wait, b wait, C done'],
  ['unmet with too few fsyncs', { required: 2, syncedOnly: true }, 'A wait, b wait, c unmet'],
  ['unsynced responses count by default', { required: 2 }, 'A wait, b done'],
  ['the deadline passes', { required: 2 }, 'A wait, end unmet'],
  ['the deadline passes after the level was met', { required: 1 }, 'A done, end done'],
];

for (const [name, { required, syncedOnly = false }, scenario] of cases) {
  test(name, () => {
    const core = coreOf({ required, syncedOnly });
    for (const line of scenario.split(', ')) {
      const [event = '', expected] = line.split(' ');
      if (event === 'end') core.expire();
      else if (event.startsWith('-')) core.failed(nodeId(event.slice(1)), 'lost');
      else core.acknowledged(nodeId(event.toUpperCase()), event === event.toUpperCase());
      expect([event, core.step().kind]).toEqual([event, expected]);
    }
  });
}

test('reports failures with their reasons, and the number of fsyncs', () => {
  const core = coreOf({ required: 3 });
  core.acknowledged(nodeId('A'), true);
  core.failed(nodeId('B'), 'storage-failed');
  core.expire();
  expect(core.failures).toEqual([
    { node: 'B', reason: 'storage-failed' },
    { node: 'C', reason: 'timed-out' },
  ]);
  expect([core.acked, core.synced]).toEqual([1, 1]);
  expect(core.shortfall).toEqual({ required: 3, answered: 1 });
});

const [A, B, C, D, E] = ['A', 'B', 'C', 'D', 'E'].map(nodeId) as [NodeId, NodeId, NodeId, NodeId, NodeId];

test.each(['rebuilding', 'empty'] as const)('a majority does not rely on a store that is %s', (state) => {
  const [majority, one, sloppy] = [
    coreOf({ required: 2 }),
    coreOf({ required: 1 }),
    coreOf({ required: 2, fallbacks: [D] }),
  ];
  for (const core of [majority, one, sloppy]) core.acknowledged(A, true, state);
  expect(one.step().kind).toBe('done');
  for (const core of [majority, sloppy]) {
    core.acknowledged(B, true);
    expect(core.step().kind).toBe('wait');
    core.failed(C, 'lost', true);
  }
  expect([majority.step().kind, majority.shortfall.answered]).toEqual(['unmet', 1]);
  expect(majority.failures).toContainEqual({ node: A, reason: 'syncing' });
  expect(sloppy.fallbackNodes()).toEqual([{ fallback: D, target: C }]);
  sloppy.fallbackStored(D);
  expect(sloppy.step().kind).toBe('done');
});

test('a new store counts if all replicas respond, but cannot show that a write is the latest', () => {
  const core = coreOf({ required: 2 });
  core.acknowledged(A, true, 'rebuilding');
  core.acknowledged(B, true);
  core.acknowledged(C, true, 'rebuilding', true);
  expect([core.step().kind, core.rank()]).toEqual(['done', 'outranked']);
});

test('uses fallback nodes only when the replicas cannot meet the level, and only as many as needed', () => {
  const core = coreOf({ required: 2, fallbacks: [D, E] });
  core.acknowledged(A, true);
  core.failed(B, 'not-sent', true);
  expect([core.fallbackNodes(), core.step().kind]).toEqual([[], 'wait']);
  core.failed(C, 'lost', true);
  expect([core.fallbackNodes(), core.step().kind]).toEqual([[{ fallback: D, target: B }], 'wait']);
  expect(core.fallbackNodes()).toEqual([]);
  core.fallbackStored(D);
  core.fallbackStored(D);
  expect([core.step().kind, core.acked, core.hinted]).toEqual(['done', 1, 1]);
});

test('does not wait for a replica that is presumed down, but counts its response', () => {
  const core = coreOf({ required: 2, fallbacks: [D, E], down: [B, C] });
  core.acknowledged(A, true);
  expect(core.fallbackNodes()).toEqual([{ fallback: D, target: B }]);
  core.acknowledged(C, true);
  expect([core.step().kind, core.acked, core.hinted]).toEqual(['done', 2, 0]);
  core.fallbackStored(D);
  expect([core.step().kind, core.hinted]).toEqual(['done', 1]);
});

test('tries the next fallback node after a failure, and is unmet when none is left', () => {
  const core = coreOf({ required: 2, fallbacks: [D, E] });
  core.acknowledged(A, true);
  core.failed(B, 'lost', true);
  core.failed(C, 'lost', true);
  expect(core.fallbackNodes()).toEqual([{ fallback: D, target: B }]);
  core.fallbackFailed(D, 'not-sent');
  core.fallbackFailed(D, 'not-sent');
  expect(core.fallbackNodes()).toEqual([{ fallback: E, target: B }]);
  expect(core.step().kind).toBe('wait');
  core.fallbackFailed(E, 'overloaded');
  expect(core.fallbackNodes()).toEqual([]);
  expect(core.step().kind).toBe('unmet');
  expect(core.failures.map(({ node }) => node)).toEqual([B, C, D, E]);
});

test('a replica that rejected the record gets no fallback node, because it would reject the hint too', () => {
  const core = coreOf({ required: 2, fallbacks: [D, E], down: [C] });
  core.acknowledged(A, true);
  core.failed(B, 'record-corrupt');
  core.failed(C, 'rejected');
  expect(core.fallbackNodes()).toEqual([]);
  expect(core.step().kind).toBe('unmet');
});

test('uses no fallback node after the deadline', () => {
  const core = coreOf({ required: 2, fallbacks: [D, E] });
  core.acknowledged(A, true);
  core.expire();
  expect([core.fallbackNodes(), core.step().kind]).toEqual([[], 'unmet']);
});

test('a replica with both an acknowledgment and a hint counts once, in either order', () => {
  const late = coreOf({ required: 3, fallbacks: [D], down: [C] });
  late.acknowledged(A, true);
  expect(late.fallbackNodes()).toEqual([{ fallback: D, target: C }]);
  late.fallbackStored(D);
  expect([late.acked, late.hinted]).toEqual([1, 1]);
  late.acknowledged(C, true);
  expect([late.acked, late.hinted, late.step().kind]).toEqual([2, 0, 'wait']);
  const early = coreOf({ required: 3, fallbacks: [D], down: [C] });
  early.fallbackNodes();
  early.acknowledged(C, true);
  early.fallbackStored(D);
  expect([early.acked, early.hinted]).toEqual([1, 0]);
});

test('a replica that fails after it has a hint gets no second hint, which would count it twice', () => {
  const core = coreOf({ required: 3, fallbacks: [D, E], down: [B] });
  core.acknowledged(A, true);
  expect(core.fallbackNodes()).toEqual([{ fallback: D, target: B }]);
  core.fallbackStored(D);
  core.failed(B, 'not-sent', true);
  core.failed(C, 'lost', true);
  expect(core.fallbackNodes()).toEqual([{ fallback: E, target: C }]);
  core.fallbackStored(E);
  expect([core.acked, core.hinted, core.step().kind]).toEqual([1, 2, 'done']);
});

test('does not retry the hint for a replica that has since responded', () => {
  const core = coreOf({ required: 3, fallbacks: [D, E], down: [B] });
  core.acknowledged(A, true);
  expect(core.fallbackNodes()).toEqual([{ fallback: D, target: B }]);
  core.acknowledged(B, true);
  core.fallbackFailed(D, 'overloaded');
  core.failed(C, 'lost', true);
  expect(core.fallbackNodes()).toEqual([{ fallback: E, target: C }]);
});
