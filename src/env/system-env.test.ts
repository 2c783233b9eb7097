import { setTimeout as pause } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { systemEnv } from './system-env.ts';

test('50-day timers do not fire immediately', async () => {
  const { timers } = systemEnv();
  const daysMs = 50 * 24 * 3_600_000;
  let fired = 0;
  const all = [timers.after(daysMs, () => fired++), timers.every(daysMs, () => fired++)];
  await pause(20);
  for (const timer of all) timer.cancel();
  expect(fired).toBe(0);
});
