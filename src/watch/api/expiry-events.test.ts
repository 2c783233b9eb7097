import { status } from '@grpc/grpc-js';
import { expect, test } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { passUntil } from '../../../test/support/fakes/scripted-replicas.ts';
import { OperationError } from '../../core/failure.ts';
import { GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import { ExpiryEvents, type ExpiryEventsDependencies, expiringKeysMax } from './expiry-events.ts';

const expired = GetResponse.create({ versions: [{ expireTime: { seconds: 0 } }], context: Uint8Array.of(7) });
const [a, b] = [Uint8Array.of(1), Uint8Array.of(2)];

const absent = async () => GetResponse.create({ state: GetResponse_State.STATE_ABSENT });

function watching(count: number, read: ExpiryEventsDependencies['read'] = absent) {
  const env = new FakeEnv();
  const total = { count };
  const queued: { state: GetResponse; isCurrent: () => boolean }[] = [];
  const events = new ExpiryEvents({
    env,
    total,
    read,
    send: (_, state, isCurrent) => new Promise(() => queued.push({ state, isCurrent })),
    onError: (error) => expect.unreachable(String(error)),
  });
  return { env, total, queued, events };
}

test('a queued expiry event has the last context, and a newer state cancels it', async () => {
  const { env, queued, events } = watching(0);
  events.sent(a, expired);
  await passUntil(env, () => queued.length > 0);
  expect([queued[0]?.state.context, queued[0]?.isCurrent()]).toEqual([expired.context, true]);
  events.sent(a, GetResponse.create({ versions: [{}] }));
  expect(queued[0]?.isCurrent()).toBe(false);
});

test("rejects a key above the node's limit, and frees its timers when it stops", () => {
  const { total, events } = watching(expiringKeysMax - 1);
  events.sent(a, expired);
  events.sent(a, expired);
  const item = expect.objectContaining({ code: status.RESOURCE_EXHAUSTED });
  expect(() => events.sent(b, expired)).toThrow(expect.objectContaining({ item }));
  events.stop();
  events.sent(b, expired);
  expect(total.count).toBe(expiringKeysMax - 1);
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
