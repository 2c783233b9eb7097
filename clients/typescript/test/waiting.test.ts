import { expect, test, vi } from 'vitest';
import { pause } from '../src/waiting.ts';

test('a pause that is too long for a timer is not over at once', async () => {
  const controller = new AbortController();
  const { signal } = controller;
  const pauses = [2 ** 31, Number.POSITIVE_INFINITY, 20].map((milliseconds) =>
    pause(milliseconds, signal).then(() => milliseconds),
  );
  expect(await Promise.race(pauses)).toBe(20);
  controller.abort();
  await Promise.all(pauses);
});

test('a pause whose end has passed asks for no negative time, of which Node would warn on stderr', async () => {
  const timers = vi.spyOn(globalThis, 'setTimeout');
  await pause(-612, new AbortController().signal);
  const delays = timers.mock.calls.map(([, milliseconds]) => milliseconds);
  timers.mockRestore();
  expect(delays).toEqual([0]);
});
