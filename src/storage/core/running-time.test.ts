import { expect, test } from 'vitest';
import { RunningTime } from './running-time.ts';

test('counts the time between polls, starting from the stored value', () => {
  let now = 5_000;
  const running = new RunningTime(() => now, 70_000);
  expect(running.now()).toBe(70_000);
  now += 400;
  expect(running.now()).toBe(70_400);
  now += 1_000;
  expect(running.now()).toBe(71_400);
});

test('counts a stall as one second and ignores a clock that goes backward', () => {
  let now = 0;
  const running = new RunningTime(() => now, 0);
  now += 3_600_000;
  expect(running.now()).toBe(1_000);
  now -= 10;
  expect(running.now()).toBe(1_000);
  now += 10;
  expect(running.now()).toBe(1_010);
});
