/** Tests locks with a fake clock. */

import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { CompareResult, TouchResult, WriteResult } from '../src/index.ts';
import { Context, KindredError, type Lock } from '../src/index.ts';
import { acquireLock, type LockClient, type LockOptions } from '../src/lock.ts';
import { pause } from '../src/waiting.ts';
import { failureOf } from './support/fixtures.ts';

const TTL_MS = 10_000;
const context = Context.fromBytes(Uint8Array.of(1));
const report = {
  achieved: 'LINEARIZABLE',
  acked: 3,
  hinted: 0,
  synced: 3,
  replayed: false,
  coordinator: 'n1',
  topologyEpoch: 1,
} as const;
const dot = { replica: 1, epoch: 1, counter: 1 };
const written: WriteResult = { context, dot, versionsHeld: 1, revision: 7, report };
const taken: CompareResult = { ...written, applied: true, revision: 7 };
const takenBefore: CompareResult = { ...taken, report: { ...report, replayed: true } };
const heldByBen: CompareResult = {
  applied: false,
  outcome: 'NOT_APPLIED',
  context,
  revision: 7,
  current: undefined,
};

/** Records the requests of a lock and their times. */
class ScriptedClient implements LockClient {
  readonly touchedMs: number[] = [];
  readonly released: (Context | undefined)[] = [];
  /** The responses to successive puts. The last one repeats. */
  puts: CompareResult[] = [taken];
  onTouch: () => Promise<boolean> = async () => true;

  readonly waiterIds: string[] = [];
  /** By default, the server has no queues. */
  onWait: (waiterId: string, signal: AbortSignal) => Promise<boolean> = async () => false;
  readonly leftIds: string[] = [];

  async waitForTurn(waiterId: string, signal: AbortSignal, leave: boolean): Promise<boolean> {
    if (leave) this.leftIds.push(waiterId);
    return leave || (await this.onWait(waiterId, signal));
  }

  async put(waiterId: string): Promise<CompareResult> {
    this.waiterIds.push(waiterId);
    return (this.puts.length > 1 ? this.puts.shift() : this.puts[0]) as CompareResult;
  }

  async touch(): Promise<TouchResult> {
    this.touchedMs.push(performance.now());
    return { applied: await this.onTouch(), context, report };
  }

  transaction(): never {
    throw new Error('these tests attach no keys');
  }

  async delete(...[, , options]: Parameters<LockClient['delete']>): Promise<WriteResult> {
    this.released.push(options?.context);
    return written;
  }
}

let client: ScriptedClient;

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'], now: 0 });
  client = new ScriptedClient();
});

afterEach(() => {
  vi.useRealTimers();
});

const acquire = (options: LockOptions = {}): Promise<Lock> =>
  acquireLock(client, client, 'locks', 'job', { ttlMs: TTL_MS, ...options }, 5000);

function failure(reason: 'CONFLICT' | 'QUORUM_TIMEOUT'): KindredError {
  const outcome = reason === 'CONFLICT' ? 'NOT_APPLIED' : 'UNKNOWN';
  const detail = { reason, context: undefined } as KindredError['detail'];
  const rest = { safeToRetry: true, attempts: 1, endpoint: undefined, requestId: undefined };
  return new KindredError(reason, { code: 'ABORTED', outcome, detail, ...rest });
}

test('a lock is held until it is released', async () => {
  const lock = await acquire();
  expect(lock.token).toBe(7);
  await vi.advanceTimersByTimeAsync(10 * TTL_MS);
  expect(lock.isHeld).toBe(true);
  // Two touches can fail before the lock expires.
  const gaps = client.touchedMs.map((ms, place) => ms - (client.touchedMs[place - 1] ?? 0));
  expect(Math.max(...gaps)).toBeLessThan(TTL_MS / 3);
  await lock.release();
  expect(client.released).toEqual([context]);
  expect([lock.isHeld, lock.signal.aborted]).toEqual([false, true]);
  const touches = client.touchedMs.length;
  await vi.advanceTimersByTimeAsync(TTL_MS);
  expect(client.touchedMs).toHaveLength(touches);
});

test('a lock is lost immediately when another client writes its key', async () => {
  const lock = await acquire();
  client.onTouch = () => Promise.reject(failure('CONFLICT'));
  await vi.advanceTimersByTimeAsync(TTL_MS / 3);
  expect([lock.isHeld, lock.signal.aborted]).toEqual([false, true]);
});

test('a lock is lost one TTL after its last successful touch was sent', async () => {
  const lock = await acquire();
  // The first touch succeeds after one second. The rest fail.
  client.onTouch = () => new Promise((resolve) => setTimeout(() => resolve(true), 1000));
  await vi.advanceTimersByTimeAsync(TTL_MS * 0.3 + 1000);
  const [sentMs = 0] = client.touchedMs;
  client.onTouch = () => Promise.reject(failure('QUORUM_TIMEOUT'));
  await vi.advanceTimersByTimeAsync(sentMs + TTL_MS - performance.now() - 1);
  expect([lock.isHeld, lock.signal.aborted]).toEqual([true, false]);
  await vi.advanceTimersByTimeAsync(1);
  expect([lock.isHeld, lock.signal.aborted]).toEqual([false, true]);
});

test('an expired lock is not held, even if no timer has fired', async () => {
  const lock = await acquire();
  // Advance only the clock, to simulate a paused process.
  vi.spyOn(performance, 'now').mockReturnValue(TTL_MS);
  expect([lock.isHeld, lock.signal.aborted]).toEqual([false, false]);
});

test('a replayed acquisition must be confirmed by a touch', async () => {
  client.puts = [takenBefore, heldByBen];
  client.onTouch = () => Promise.reject(failure('CONFLICT'));
  const error = await failureOf(acquire({ waitMs: 0 }));
  expect(error).toMatchObject({ reason: 'KEY_EXISTS', outcome: 'NOT_APPLIED' });

  client.puts = [takenBefore];
  client.onTouch = async () => true;
  expect((await acquire({ waitMs: 0 })).isHeld).toBe(true);
});

test('waits until the lock is free or waitMs elapses', async () => {
  client.puts = [heldByBen, heldByBen, taken];
  const waiting = acquire();
  await vi.advanceTimersByTimeAsync(5000);
  expect((await waiting).isHeld).toBe(true);

  client.puts = [heldByBen];
  const late = failureOf(acquire({ waitMs: 3000 }));
  await vi.advanceTimersByTimeAsync(3000);
  expect((await late).message).toBe('the lock "job" is held');
});

test('a lock without renewal ends exactly one TTL after it was acquired', async () => {
  const lock = await acquire({ renew: false });
  await vi.advanceTimersByTimeAsync(TTL_MS - 1);
  expect([lock.isHeld, lock.signal.aborted]).toEqual([true, false]);
  await vi.advanceTimersByTimeAsync(1);
  expect([lock.isHeld, lock.signal.aborted, client.touchedMs]).toEqual([false, true, []]);
});

test('a waiter sends nothing until its turn, and counts the TTL from the put that follows', async () => {
  client.puts = [heldByBen, taken];
  client.onWait = (_, signal) => pause(5 * TTL_MS, signal).then(() => true);
  const acquiring = acquire({ renew: false });
  await vi.advanceTimersByTimeAsync(6 * TTL_MS - 1);
  const lock = await acquiring;
  expect(client.waiterIds).toEqual([expect.stringMatching(/./), client.waiterIds[0]]);
  expect(lock.isHeld).toBe(true);
  await vi.advanceTimersByTimeAsync(1);
  expect(lock.isHeld).toBe(false);
});

test('the last attempt of a waiter does not join the queue again', async () => {
  client.puts = [heldByBen];
  client.onWait = (_, signal) => pause(TTL_MS, signal).then(() => false);
  const failure = failureOf(acquire({ waitMs: 3000 }));
  await vi.advanceTimersByTimeAsync(3010);
  expect((await failure).reason).toBe('KEY_EXISTS');
  expect(client.waiterIds.slice(1)).toEqual(['']);
  expect(client.leftIds).toEqual([client.waiterIds[0]]);
});

test('a waiter that is canceled on its turn leaves the queue', async () => {
  const canceled = new AbortController();
  client.puts = [heldByBen];
  client.onWait = async () => {
    canceled.abort();
    client.put = () => Promise.reject(canceled.signal.reason);
    return true;
  };
  await expect(acquire({ signal: canceled.signal })).rejects.toThrow('aborted');
  expect(client.leftIds).toEqual(client.waiterIds);
});
