import { setImmediate as settle } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { forEachConcurrently, Semaphore, sleep } from './async.ts';
import { TaskGroup } from './background-service.ts';
import { RateLimiter } from './rate-limiter.ts';

async function isSettled(promise: Promise<unknown>): Promise<boolean> {
  return Promise.race([promise.then(() => true), settle(false)]);
}

test('sleep ends after its delay', async () => {
  const env = new FakeEnv();
  const sleeping = sleep(env.timers, 100);
  env.advance(99);
  expect(await isSettled(sleeping)).toBe(false);
  env.advance(1);
  expect(await isSettled(sleeping)).toBe(true);
});

test('an abort wakes a sleeper and cancels its timer', async () => {
  const env = new FakeEnv();
  const controller = new AbortController();
  const sleeping = sleep(env.timers, 100, controller.signal);
  controller.abort();
  expect(await isSettled(sleeping)).toBe(true);
  expect(await isSettled(sleep(env.timers, 100, controller.signal))).toBe(true);
  expect(env.timersPending).toBe(0);
});

test('a semaphore starts waiting tasks in order, also after a failure', async () => {
  const semaphore = new Semaphore(1);
  const first = Promise.withResolvers<void>();
  const started: number[] = [];
  const failing = semaphore.run(() => first.promise);
  const others = [1, 2].map((number) => semaphore.run(async () => started.push(number)));
  await settle();
  expect(started).toEqual([]);
  first.reject(new Error('failed'));
  await expect(failing).rejects.toThrow('failed');
  await Promise.all(others);
  expect(started).toEqual([1, 2]);
});

test('forEachConcurrently starts nothing after a failure, and waits for the calls in flight', async () => {
  const calls = [0, 1, 2].map(() => Promise.withResolvers<void>());
  const started: unknown[] = [];
  const done = forEachConcurrently(calls, 2, (call) => {
    started.push(call);
    return call.promise;
  }).catch((error) => error);
  calls[0]?.reject('first');
  expect(await isSettled(done)).toBe(false);
  calls[1]?.resolve();
  expect(await done).toBe('first');
  expect(started).toHaveLength(2);
});

test('a rate limiter waits until the debt is paid', async () => {
  const env = new FakeEnv();
  // The bucket starts with a tenth of a second's tokens.
  const taking = new RateLimiter(env, 100).take(110);
  env.advance(999);
  expect(await isSettled(taking)).toBe(false);
  env.advance(1);
  expect(await isSettled(taking)).toBe(true);
});

test('a task group never overlaps periodic runs, and its stop waits for the run in flight', async () => {
  const env = new FakeEnv();
  const errors: unknown[] = [];
  const tasks = new TaskGroup(env.timers, (error) => errors.push(error));
  const run = Promise.withResolvers<void>();
  const signals: AbortSignal[] = [];
  tasks.every(10, (signal) => {
    signals.push(signal);
    return run.promise;
  });
  env.advance(50);
  const stopping = tasks.stop();
  expect(signals.map(({ aborted }) => aborted)).toEqual([true]);
  expect(await isSettled(stopping)).toBe(false);
  run.reject('failed');
  await stopping;
  expect(errors).toEqual(['failed']);
  tasks.after(1, () => errors.push('ran after the stop'));
  expect(env.timersPending).toBe(0);
});
