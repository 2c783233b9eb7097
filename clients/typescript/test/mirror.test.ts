import { type CallContext, Status } from 'nice-grpc';
import { expect, onTestFinished, test, vi } from 'vitest';
import { stopClock } from '../../../test/support/fakes/process-clock.ts';
import { reject } from '../../../test/support/grpc/scripted-server.ts';
import { GetResponse_State } from '../src/gen/kindred/v1/kv.ts';
import { ErrorReason } from '../src/gen/kindred/v1/types.ts';
import { KeyChange, type WatchRequest, WatchResponse } from '../src/gen/kindred/v1/watch.ts';
import { type Mirror, textCodec } from '../src/index.ts';
import { found } from './support/fake-node.ts';
import { clientOf, node } from './support/fixtures.ts';

type Step = Partial<WatchResponse> | ((context: CallContext) => never);

function change(key: string, text?: string, writtenAt = 1, expireTime?: number): KeyChange {
  const versions = (text === undefined ? [] : found(text).versions).map((version) => ({
    ...version,
    writtenAt: { seconds: writtenAt },
    expireTime: expireTime === undefined ? undefined : { seconds: expireTime },
  }));
  const state = text === undefined ? GetResponse_State.STATE_ABSENT : GetResponse_State.STATE_FOUND;
  return KeyChange.fromPartial({ key: { key: Buffer.from(key) }, state: { state, versions } });
}

const drain: Step = (context) =>
  reject(context, Status.UNAVAILABLE, 'draining', {
    reason: ErrorReason.ERROR_REASON_NODE_DRAINING,
    safeToRetry: true,
  });

const eventually = (check: () => void): Promise<void> => vi.waitFor(check, { timeout: 60_000, interval: 5 });

/** A mirror whose node sends what the test tells it to, and whose timer the test fires. */
async function mirrorOf(...changes: KeyChange[]) {
  const steps: Step[] = [{ changes, synced: true }];
  const tokens: string[] = [];
  let added = Promise.withResolvers<void>();
  async function* watch(request: WatchRequest, context: CallContext): AsyncGenerator<WatchResponse> {
    const call = tokens.push(Buffer.from(request.resumeToken).toString());
    while (call === tokens.length) {
      const step = steps.shift();
      if (step === undefined) await added.promise;
      else if (typeof step === 'function') step(context);
      else yield WatchResponse.fromPartial({ ...step, resumeToken: Buffer.from('token') });
    }
  }
  const bucket = clientOf([await node({ watch })]).bucket('b', { codec: textCodec });
  const intervals = vi.spyOn(globalThis, 'setInterval');
  const loading = bucket.mirror('');
  const tick = intervals.mock.calls[0]?.[0] as () => void;
  intervals.mockRestore();
  const mirror = await loading;
  /** What a listener sees after each step. */
  const seen: string[] = [];
  mirror.onChange(() => seen.push(textOf(mirror)));
  const send = (...more: Step[]): void => {
    steps.push(...more);
    added.resolve();
    added = Promise.withResolvers();
  };
  return { mirror, send, seen, tick, tokens };
}

function textOf(mirror: Mirror<string>): string {
  return mirror
    .entries()
    .map(({ key, value }) => `${key}=${value}`)
    .join();
}

test('applies each message at once, and sorts its keys by their bytes', async () => {
  const { send, seen } = await mirrorOf(change('😀', '1'), change('a', '1'));
  send({ changes: [change('😀', '1')] }, { changes: [change('ﬁ', '2'), change('a')] });
  await eventually(() => expect(seen).toEqual(['ﬁ=2,😀=1']));
});

test('serves the old copy after a gap, and swaps it at synced', async () => {
  const { mirror, send, seen } = await mirrorOf(change('a', '1'), change('b', '1'));
  send({ gap: true, changes: [change('a', '2', 2)] });
  await eventually(() => expect(mirror.staleSince).toBeInstanceOf(Date));
  expect(textOf(mirror)).toBe('a=1,b=1');
  send({ changes: [change('c', '2')] }, { synced: true });
  await eventually(() => expect(seen).toEqual(['a=2,c=2']));
  expect(mirror.staleSince).toBeUndefined();
});

test('is current again when its resumed watch has caught up', async () => {
  const { mirror, send, tokens } = await mirrorOf(change('a', '1'));
  send(drain);
  await eventually(() => expect(tokens).toEqual(['', 'token']));
  send({ changes: [change('a', '2', 2)], catchingUp: true });
  await eventually(() => expect(mirror.get('a')).toBe('2'));
  expect(mirror.staleSince).toBeInstanceOf(Date);
  send({});
  await eventually(() => expect(mirror.staleSince).toBeUndefined());
});

test('reloads instead of applying a replayed change', async () => {
  const { send, seen, tokens } = await mirrorOf(change('a', '1'));
  send({ changes: [{ ...change('a'), replayed: true }] });
  await eventually(() => expect(tokens).toEqual(['', '']));
  send({ changes: [change('a', '2', 2)], synced: true });
  await eventually(() => expect(seen).toEqual(['a=2']));
});

test('keeps a value that is newer than the reloaded one, unless the cluster has lost it', async () => {
  const clock = stopClock();
  const { send, seen, tick } = await mirrorOf(change('a', '5', 5), change('b', '5', 5));
  send({ gap: true, changes: [change('a', '3', 3), change('b', '3', 3)], synced: true });
  send({ changes: [change('a', '4', 4)] }, { changes: [change('b', '6', 6)] });
  await eventually(() => expect(seen).toEqual(['a=5,b=6']));
  clock.advance(60_000);
  tick();
  expect(seen).toEqual(['a=5,b=6', 'a=4,b=6']);
});

test('gives up a newer value when it expires', async () => {
  const { send, seen, tick } = await mirrorOf(change('a', '5', 5, 6));
  send({ gap: true, changes: [change('a', '3', 3), change('b', '3', 3)], synced: true });
  await eventually(() => expect(seen).toEqual(['a=5,b=3']));
  tick();
  expect(seen).toEqual(['a=5,b=3', 'a=3,b=3']);
});

test('drops expired keys by its own clock only after it has been stale for a while', async () => {
  const { mirror, send, tick } = await mirrorOf(change('a', '1', 1, 2), change('b', '1'));
  vi.useFakeTimers({ toFake: ['Date'] });
  onTestFinished(() => void vi.useRealTimers());
  tick();
  send(drain);
  while (mirror.staleSince === undefined) await new Promise(setImmediate);
  tick();
  expect(textOf(mirror)).toBe('a=1,b=1');
  vi.setSystemTime(Date.now() + 5000);
  tick();
  expect(textOf(mirror)).toBe('b=1');
});

test('fails its reads after a permanent error, and after it is closed', async () => {
  const denied = await mirrorOf(change('a', '1'));
  denied.send((context) => reject(context, Status.PERMISSION_DENIED, 'not allowed', {}));
  await eventually(() => expect(() => denied.mirror.get('a')).toThrow('not allowed'));
  const { mirror } = await mirrorOf();
  mirror.close();
  expect(() => mirror.entries()).toThrow('the mirror is closed');
});
