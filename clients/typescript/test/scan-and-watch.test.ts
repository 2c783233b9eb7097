import { type CallContext, Status } from 'nice-grpc';
import { describe, expect, test } from 'vitest';
import { holdTimers, stopClock } from '../../../test/support/fakes/process-clock.ts';
import { reject } from '../../../test/support/grpc/scripted-server.ts';
import { GetResponse_State, type ScanRequest, ScanResponse } from '../src/gen/kindred/v1/kv.ts';
import { WatchTopologyResponse } from '../src/gen/kindred/v1/topology.ts';
import { ErrorReason, MergedValue, Version } from '../src/gen/kindred/v1/types.ts';
import { type WatchRequest, WatchResponse, KeyChange as WireChange } from '../src/gen/kindred/v1/watch.ts';
import type { KeyState, WatchEvent } from '../src/index.ts';
import { found } from './support/fake-node.ts';
import { clientOf, failureOf, node, resettingNode } from './support/fixtures.ts';

const bytes = (text: string): Buffer => Buffer.from(text);
const textOf = (token: Uint8Array): string => Buffer.from(token).toString();
const token = (text: string): string => bytes(text).toString('base64url');
const draining = { reason: ErrorReason.ERROR_REASON_NODE_DRAINING, safeToRetry: true };

function page(rows: readonly string[], resumeToken: string, done = false): ScanResponse {
  return ScanResponse.fromPartial({
    rows: rows.map((key) => ({ key: { bucket: 'b', key: bytes(key) } })),
    resumeToken: bytes(resumeToken),
    progress: { fraction: done ? 1 : 0.5, rows: 7, bytes: 70 },
    done,
  });
}

/** Collects the keys of a scan until it ends or fails. */
async function textsOf(
  rows: AsyncIterable<{ readonly text: string }>,
  into: string[] = [],
): Promise<string[]> {
  for await (const { text } of rows) into.push(text);
  return into;
}

describe('a scan', () => {
  test('resumes on another node after the last key received', async () => {
    const requests: ScanRequest[] = [];
    const nodes = [
      async function* (request: ScanRequest, context: CallContext) {
        requests.push(request);
        yield page(['a', 'b'], 'behind b');
        reject(context, Status.UNAVAILABLE, 'draining', draining);
      },
      async function* (request: ScanRequest) {
        requests.push(request);
        yield page([], 'further');
        yield page(['c'], 'behind c', true);
      },
    ];
    stopClock();
    let calls = 0;
    // The node that is called first interrupts the scan.
    const scan = (request: ScanRequest, context: CallContext): AsyncIterable<ScanResponse> =>
      (nodes[calls++] ?? expect.fail('a third call'))(request, context);
    const client = clientOf([await node({ scan }), await node({ scan })], {
      read: { consistency: 'ONE', fallback: ['ANY'] },
    });
    const keys = client.scan('b', { prefix: 'x', limit: 10 });
    expect(await textsOf(keys)).toEqual(['a', 'b', 'c']);
    expect(keys).toMatchObject({ isDone: true, resumeToken: token('behind c'), progress: { rows: 7 } });
    expect(requests.map(({ resumeToken, limit }) => [textOf(resumeToken), limit])).toEqual([
      ['', 10],
      ['behind b', 8],
    ]);
    expect(requests[1]?.options).toMatchObject({ strength: { $case: 'consistency' }, fallback: [] });
    expect(await textsOf(keys)).toEqual([]);
  });

  test('resumes on another node after a stream reset', async () => {
    stopClock();
    const resets = await resettingNode(ScanResponse.encode(page([], 'behind a')).finish());
    const healthy = await node({
      scan: async function* ({ resumeToken }) {
        yield page(textOf(resumeToken) === 'behind a' ? ['b'] : ['a', 'b'], 'behind b', true);
      },
    });
    const client = clientOf([resets, healthy]);
    while (resets.resets === 0) {
      const texts = await textsOf(client.scan('b'));
      expect(texts).toEqual(resets.resets === 0 ? ['a', 'b'] : ['b']);
    }
  });

  test('ends its call when the loop exits, with a resume token that skips nothing', async () => {
    const { promise: ended, resolve: end } = Promise.withResolvers<void>();
    const scan = async function* (_: ScanRequest, context: CallContext): AsyncGenerator<ScanResponse> {
      context.signal.addEventListener('abort', () => end());
      yield page(['a', 'b'], 'behind b');
      yield page(['c', 'd'], 'behind d');
      await ended;
    };
    const keys = clientOf([await node({ scan })]).scan('b');
    for await (const { text } of keys) if (text === 'd') break;
    expect(keys).toMatchObject({ isDone: false, resumeToken: token('behind b') });
    await ended;
  });

  test('accepts any connection timeout', async () => {
    const scan = async function* (): AsyncGenerator<ScanResponse> {
      yield page(['a'], 'behind a', true);
    };
    const responses = await node({ scan });
    for (const timeoutMs of [2 ** 31, Number.POSITIVE_INFINITY])
      expect(await textsOf(clientOf([responses]).scan('b', { timeoutMs }))).toEqual(['a']);
  });

  test('reopens with a fresh token when its token expires, and fails if that one is rejected', async () => {
    const seen: (string | undefined)[] = [];
    const scan = async function* (_: ScanRequest, context: CallContext): AsyncGenerator<ScanResponse> {
      seen.push(context.metadata.get('authorization'));
      if (seen.length < 3) yield page([`key ${seen.length}`], 'next');
      reject(context, Status.UNAUTHENTICATED, 'the token has expired', { safeToRetry: true });
    };
    const client = clientOf([await node({ scan })], { token: () => `token${seen.length}` });
    const texts: string[] = [];
    expect(await failureOf(textsOf(client.scan('b'), texts))).toMatchObject({ code: 'UNAUTHENTICATED' });
    expect(texts).toEqual(['key 1', 'key 2']);
    expect(seen).toEqual(['Bearer token0', 'Bearer token1', 'Bearer token2']);
  });

  test('ends at its limit', async () => {
    const scan = async function* (): AsyncGenerator<ScanResponse> {
      yield page(['a', 'b'], 'behind b');
    };
    const keys = clientOf([await node({ scan })]).scan('b', { limit: 2 });
    expect(await textsOf(keys)).toEqual(['a', 'b']);
    expect(keys).toMatchObject({ isDone: false, resumeToken: token('behind b') });
    expect(() => clientOf(['127.0.0.1:1']).scan('b', { limit: 0 })).toThrow('limit: must be');
  });

  test('fails immediately on a permanent error, and otherwise at the timeout', async () => {
    let calls = 0;
    const scan = async function* (request: ScanRequest, context: CallContext): AsyncGenerator<ScanResponse> {
      calls++;
      yield page(['a'], 'behind a');
      const isUnknown = request.range?.bucket === 'nowhere';
      if (isUnknown) {
        reject(context, Status.NOT_FOUND, 'no bucket', { reason: ErrorReason.ERROR_REASON_BUCKET_UNKNOWN });
      }
    };
    const client = clientOf([await node({ scan })]);
    const keys: string[] = [];
    const unknown = await failureOf(textsOf(client.scan('nowhere'), keys));
    expect(unknown).toMatchObject({ code: 'NOT_FOUND', outcome: 'NONE', attempts: 1 });
    expect([keys, calls]).toEqual([['a'], 1]);

    const clock = stopClock();
    const rejecting = await node({
      // biome-ignore lint/correctness/useYield: it never gets that far
      scan: async function* (_, context) {
        clock.advance(70_000);
        reject(context, Status.UNAVAILABLE, 'draining', draining);
      },
    });
    const late = await failureOf(clientOf([rejecting]).count('b', { timeoutMs: 120_000 }));
    expect(late).toMatchObject({ code: 'UNAVAILABLE', reason: 'NODE_DRAINING' });
    // The timeout starts at the first failure.
    expect(late.attempts).toBe(3);
  });

  test('counts keys and yields their states', async () => {
    const merged = Version.fromPartial({
      body: { $case: 'merged', value: MergedValue.create({ count: '3' }) },
    });
    const scan = async function* ({ content }: ScanRequest): AsyncGenerator<ScanResponse> {
      if (content === 3) yield page([], 'end', true);
      const key = { bucket: 'b', key: bytes('a') };
      const counter = { key, result: { versions: [merged], state: GetResponse_State.STATE_FOUND } };
      const value = { key, result: { ...found('x'), report: undefined } };
      yield ScanResponse.fromPartial({ rows: [counter, value], done: true });
    };
    const client = clientOf([await node({ scan })]);
    expect(await client.count('b')).toBe(7);
    const states: KeyState[] = [];
    for await (const { state } of client.scanValues('b')) states.push(state);
    expect(states).toMatchObject([{ state: 'merged', merged: { count: '3' } }, { state: 'found' }]);
  });
});

describe('a watch', () => {
  test('yields change, gap and synced events, and resumes with its token', async () => {
    const requests: WatchRequest[] = [];
    const watch = async function* (
      request: WatchRequest,
      context: CallContext,
    ): AsyncGenerator<WatchResponse> {
      requests.push(request);
      if (requests.length === 1) {
        yield WatchResponse.fromPartial({ resumeToken: bytes('begun') });
        yield WatchResponse.fromPartial({ synced: true, resumeToken: bytes('in step') });
        reject(context, Status.UNAVAILABLE, 'draining', draining);
      }
      const changes = [
        WireChange.fromPartial({ key: { key: bytes('a') }, state: found('1'), replayed: true }),
      ];
      const completeUntil = { seconds: 1, nanos: 5e8 };
      yield WatchResponse.fromPartial({
        gap: true,
        changes,
        synced: true,
        completeUntil,
        resumeToken: bytes('3'),
      });
      yield WatchResponse.fromPartial({ changes, resumeToken: bytes('4') });
    };
    const changes = clientOf([await node({ watch })]).watch('b', { key: 'a', includeCurrent: true });
    const events: WatchEvent[] = [];
    for await (const event of changes) if (events.push(event) === 5) break;
    expect(events.map(({ kind }) => kind)).toEqual(['synced', 'gap', 'change', 'synced', 'change']);
    expect(events[2]).toMatchObject({ text: 'a', state: { state: 'found' }, replayed: true });
    expect(changes).toMatchObject({ resumeToken: token('3'), completeUntil: new Date(1500) });
    expect(requests.map(({ resumeToken }) => textOf(resumeToken))).toEqual(['', 'in step']);
    expect(requests[0]).toMatchObject({ target: { $case: 'key' }, includeCurrent: true });
  });

  test('has a timeout only until it has started, and reports each disconnection once', async () => {
    const clock = stopClock();
    let calls = 0;
    const watch = async function* (_: WatchRequest, context: CallContext): AsyncGenerator<WatchResponse> {
      clock.advance(200_000);
      if ([2, 6].includes(++calls)) yield WatchResponse.fromPartial({ synced: true });
      reject(context, Status.UNAVAILABLE, 'draining', draining);
    };
    const client = clientOf([await node({ watch })]);
    const unstarted = client.watch('b', { timeoutMs: 200_000 })[Symbol.asyncIterator]();
    calls = -2;
    expect(await failureOf(unstarted.next())).toMatchObject({ reason: 'NODE_DRAINING' });
    calls = 1;
    const reported: unknown[] = [];
    const changes = client.bucket('b').watch('', {
      onConnectionChange: (error) => reported.push([error?.reason, changes.disconnectedSince !== undefined]),
    });
    for await (const _ of changes) if (calls === 6) break;
    expect(reported).toEqual([
      ['NODE_DRAINING', true],
      [undefined, false],
    ]);
  });

  test('ends with its signal, and with its client', async () => {
    const stop = new AbortController();
    const watch = async function* (): AsyncGenerator<WatchResponse> {
      yield WatchResponse.fromPartial({ synced: true });
      await new Promise(() => undefined);
    };
    const client = clientOf([await node({ watch })]);
    const following = (signal?: AbortSignal) => async (then: () => void) => {
      for await (const _ of client.watch('b', { signal })) then();
    };
    expect(await failureOf(following(stop.signal)(() => stop.abort()))).toMatchObject({ name: 'AbortError' });
    const closed = await failureOf(following()(() => client.close()));
    expect(closed).toMatchObject({ code: 'FAILED_PRECONDITION', message: 'the client is closed' });
    const both = (): unknown => client.watch('b', { key: 'a', prefix: 'a' });
    expect(both).toThrow('not both');
  });
});

describe('a topology watch', () => {
  test('replaces a silent call without repeating the topology', async () => {
    const silence = holdTimers(30_000);
    const epochsOfCalls = [[1], [1, 2]];
    const watchTopology = async function* (): AsyncGenerator<WatchTopologyResponse> {
      for (const epoch of epochsOfCalls.shift() ?? [])
        yield WatchTopologyResponse.fromPartial({ topology: { epoch } });
      await new Promise(() => undefined);
    };
    const topologies = clientOf([await node({ watchTopology })]).watchTopology({ attempts: 1 });
    expect((await topologies.next()).value).toMatchObject({ epoch: 1 });
    const next = topologies.next();
    silence.fire();
    expect((await next).value).toMatchObject({ epoch: 2 });
    await topologies.return();
  });

  test('ends with its signal, and with its client', async () => {
    const stop = new AbortController();
    const watchTopology = async function* (): AsyncGenerator<WatchTopologyResponse> {
      yield WatchTopologyResponse.fromPartial({ topology: { clusterId: 'c' } });
      await new Promise(() => undefined);
    };
    const client = clientOf([await node({ watchTopology })]);
    const following = (signal?: AbortSignal) => async (then: () => void) => {
      for await (const { clusterId } of client.watchTopology({ signal })) if (clusterId === 'c') then();
    };
    expect(await failureOf(following(stop.signal)(() => stop.abort()))).toMatchObject({ name: 'AbortError' });
    const closed = await failureOf(following()(() => client.close()));
    expect(closed).toMatchObject({ code: 'FAILED_PRECONDITION', message: 'the client is closed' });
  });
});
