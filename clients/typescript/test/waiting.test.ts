import { expect, test, vi } from 'vitest';
import { pause } from '../src/waiting.ts';

test('a pause longer than the timer limit does not end immediately', async () => {
  const controller = new AbortController();
  const { signal } = controller;
  const pauses = [2 ** 31, Number.POSITIVE_INFINITY, 20].map((milliseconds) =>
    pause(milliseconds, signal).then(() => milliseconds),
  );
  expect(await Promise.race(pauses)).toBe(20);
  controller.abort();
  await Promise.all(pauses);
});

test('a negative pause is clamped, so that Node prints no warning', async () => {
  const timers = vi.spyOn(globalThis, 'setTimeout');
  // Read the calls before yielding, because the clients of other tests in this process set timers too.
  const paused = pause(-612, new AbortController().signal);
  const delays = timers.mock.calls.map(([, milliseconds]) => milliseconds);
  timers.mockRestore();
  expect(delays).toEqual([0]);
  await paused;
});
