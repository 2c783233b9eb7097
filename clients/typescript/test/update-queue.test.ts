import { afterEach, expect, test, vi } from 'vitest';
import { UpdateQueue } from '../src/update-queue.ts';
import { deferred } from '../src/waiting.ts';

// These tests never yield to the event loop, so the fake timers can't capture those of another file's connections.
afterEach(() => void vi.useRealTimers());

const patient = { timeoutMs: 60_000 };

test('an update waits for the one before it, unless it is canceled or short of time', async () => {
  vi.useFakeTimers();
  const queue = new UpdateQueue();
  const started: string[] = [];
  const first = deferred();
  const canceled = new AbortController();
  const updates = [
    queue.run('a', patient, () => first.promise),
    queue.run('a', { ...patient, signal: canceled.signal }, async () => started.push('canceled')),
    queue.run('a', patient, async () => started.push('patient')),
    queue.run('a', { timeoutMs: 200 }, async () => started.push('hurried')),
    queue.run('b', patient, async () => started.push('other key')),
  ];
  canceled.abort();
  vi.advanceTimersByTime(100);
  await updates[3];
  expect(started).toEqual(['other key', 'canceled', 'hurried']);
  first.reject(new Error('the function failed'));
  await Promise.allSettled(updates);
  expect(started.at(-1)).toBe('patient');
  expect([queue.size, vi.getTimerCount()]).toEqual([0, 0]);
});

test('a nested update runs within the timeout of the outer one, and a stuck update is forgotten', async () => {
  vi.useFakeTimers();
  const queue = new UpdateQueue();
  void queue.run('stuck', patient, () => deferred().promise);
  const outer = queue.run('a', { timeoutMs: 400 }, () => queue.run('a', patient, async () => 'inner'));
  vi.advanceTimersByTime(100);
  expect(await outer).toBe('inner');
  vi.advanceTimersByTime(900);
  expect(queue.size).toBe(0);
});
