import { status } from '@grpc/grpc-js';
import { expect, test } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { passUntil } from '../../../test/support/fakes/scripted-replicas.ts';
import { ClusterTime } from '../../core/causality/cluster-time.ts';
import { OperationError } from '../../core/failure.ts';
import { GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import {
  ExpiringKeys,
  type ExpiringKeysDependencies,
  type ExpiringState,
  expiringKeysMax,
  stateCost,
} from './expiring-keys.ts';
import { ExpiryEvents } from './expiry-events.ts';

const expired = GetResponse.create({ versions: [{ expireTime: { seconds: 0 } }], context: Uint8Array.of(7) });
const [a, b] = [Uint8Array.of(1), Uint8Array.of(2)];

const absent = async () => GetResponse.create({ state: GetResponse_State.STATE_ABSENT });

function watching(count: number, read: ExpiringKeysDependencies['read'] = absent) {
  const env = new FakeEnv();
  const total = { cost: count * stateCost };
  const keys = new ExpiringKeys({
    env,
    clusterTime: new ClusterTime(env.clock),
    total,
    read,
    peek: () => Promise.resolve(undefined),
  });
  /** Adds a watch whose client has stopped reading. */
  const watch = () => {
    const queued: (() => readonly ExpiringState[])[] = [];
    const events = new ExpiryEvents({
      keys,
      send: (take) => new Promise(() => queued.push(take)),
      onError: (error) => expect.unreachable(String(error)),
    });
    return { queued, events };
  };
  return { env, total, watch, ...watch() };
}

test('watches share a read, an expiry event has the last context, and a newer state cancels it for its own watch', async () => {
  let reads = 0;
  const { env, queued, events, watch } = watching(0, () => {
    reads++;
    return absent();
  });
  const other = watch();
  for (const each of [events, other.events]) each.sent(a, expired);
  await passUntil(env, () => queued.length > 0);
  events.sent(a, GetResponse.create({ versions: [{}] }));
  expect([reads, queued[0]?.()]).toEqual([1, []]);
  expect(other.queued[0]?.()).toMatchObject([{ name: '\x01', context: '\x07' }]);
});

test('an outdated expiration time from one watch does not postpone the read for the others', async () => {
  let reads = 0;
  const { env, events, watch } = watching(0, () => {
    reads++;
    return absent();
  });
  const expiringIn = (seconds: number) =>
    GetResponse.create({
      revision: 1,
      versions: [{ expireTime: { seconds: env.clock.wallMicros() / 1e6 + seconds } }],
    });
  events.sent(a, expiringIn(600));
  watch().events.sent(a, expiringIn(1));
  watch().events.sent(a, expiringIn(600));
  await passUntil(env, () => reads > 0);
  expect(env.clock.monotonicMs()).toBeLessThan(2_000);
});

test("rejects a key above the node's limit, and frees its timers when the last watch stops", () => {
  const { env, total, events, watch } = watching(expiringKeysMax - 2);
  const other = watch().events;
  events.sent(a, expired);
  events.sent(a, expired);
  other.sent(a, expired);
  const item = expect.objectContaining({ code: status.RESOURCE_EXHAUSTED });
  expect(() => events.sent(b, expired)).toThrow(expect.objectContaining({ item }));
  events.stop();
  expect(env.timersPending).toBe(1);
  other.stop();
  events.sent(b, expired);
  expect([total.cost, env.timersPending]).toEqual([(expiringKeysMax - 2) * stateCost, 0]);
});

test('retries at most 1,000 failed reads per second, however many keys are due', async () => {
  const keys = 2_000;
  const error = new OperationError({ kind: 'not-enough-replicas', required: 2, alive: 1 });
  let reads = 0;
  const { env, events } = watching(0, () => {
    reads++;
    return Promise.reject(error);
  });
  const startMs = env.clock.monotonicMs();
  for (let at = 0; at < keys; at++) events.sent(Uint8Array.of(at >> 8, at), expired);
  await passUntil(env, () => reads >= keys + 1_000);
  expect(env.clock.monotonicMs() - startMs).toBeGreaterThanOrEqual(1_000);
  events.stop();
});

test('doubles the interval between reads of a key that outlives its expiration time, up to five seconds', async () => {
  const overdue = GetResponse.create({ ...expired, state: GetResponse_State.STATE_FOUND, revision: 1 });
  const readsAtMs: number[] = [];
  const { env, events } = watching(0, async () => {
    readsAtMs.push(env.clock.monotonicMs());
    return overdue;
  });
  events.sent(a, overdue);
  await passUntil(env, () => readsAtMs.length === 9);
  const intervalsMs = readsAtMs.slice(1).map((atMs, index) => atMs - (readsAtMs[index] as number));
  // The clock advances in steps of 20 ms, so the first interval of 250 ms takes 260 ms.
  expect(intervalsMs).toEqual([260, 260, 520, 1_040, 2_080, 4_160, 5_000, 5_000]);
  events.stop();
});
