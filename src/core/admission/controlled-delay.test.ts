import { beforeEach, expect, test } from 'vitest';
import { ControlledDelay } from './controlled-delay.ts';

let delay: ControlledDelay;

beforeEach(() => {
  delay = new ControlledDelay({ standingMsMax: 20, burstMs: 100 });
});

test('sheds late calls only after the queue has had a standing backlog', () => {
  // The wait doesn't matter, because the queue hasn't been served yet.
  expect(delay.isTooLate(0, 5_000)).toBe(false);
  for (let nowMs = 5_000; nowMs < 5_100; nowMs += 20) delay.left(nowMs, 50);
  expect(delay.isTooLate(0, 5_100)).toBe(false);
  delay.left(5_100, 50);
  expect(delay.isTooLate(5_080, 5_101)).toBe(true);
  expect(delay.isTooLate(5_081, 5_101)).toBe(false);
  delay.emptied();
  expect(delay.isTooLate(0, 5_101)).toBe(false);
});

test('does not mistake a process stall for overload', () => {
  delay.left(0, 50);
  expect(delay.isTooLate(0, 10_000)).toBe(false);
  delay.left(10_000, 50);
  expect(delay.isTooLate(0, 10_020)).toBe(false);
  for (let nowMs = 10_020; nowMs <= 10_080; nowMs += 20) delay.left(nowMs, 50);
  expect(delay.isTooLate(0, 10_081)).toBe(true);
});

test('does not shed while the queue keeps shrinking', () => {
  let nowMs = 0;
  let count = 700;
  for (; count > 200; count -= 10, nowMs += 10) {
    delay.left(nowMs, count);
    expect(delay.isTooLate(0, nowMs)).toBe(false);
  }
  for (let poll = 0; poll < 20; poll++, nowMs += 10) delay.left(nowMs, count);
  expect(delay.isTooLate(nowMs - 21, nowMs)).toBe(true);
  // Shedding also shrinks the queue, but doesn't count as progress.
  for (; count > 0; count -= 10, nowMs += 10) delay.left(nowMs, count);
  expect(delay.isTooLate(nowMs - 21, nowMs)).toBe(true);
});
