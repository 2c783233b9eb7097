import { expect, test } from 'vitest';
import { Allowance } from './allowance.ts';

test('allows a one-second burst, then the steady rate', () => {
  const allowance = new Allowance(10, 0);
  let used = 0;
  for (let nowMs = 0; nowMs < 10_000; nowMs++) {
    if (allowance.waitMs(10, nowMs) > 0) continue;
    allowance.use(1);
    used++;
  }
  expect(used).toBeGreaterThanOrEqual(109);
  expect(used).toBeLessThanOrEqual(111);
});

test('allows a caller that has waited for the returned delay', () => {
  for (const perSecond of [0.3, 7, 1_000]) {
    const allowance = new Allowance(perSecond, 0);
    allowance.use(5 * perSecond + 1);
    const waitMs = allowance.waitMs(perSecond, 0);
    expect(waitMs).toBeGreaterThan(0);
    expect(allowance.waitMs(perSecond, waitMs + 1)).toBe(0);
  }
});

test('does not accumulate unused time, or refill while the clock is stopped', () => {
  const allowance = new Allowance(10, 0);
  expect(allowance.waitMs(10, 60_000)).toBe(0);
  allowance.use(10);
  expect(allowance.waitMs(10, 60_000)).toBeGreaterThan(0);
  expect(allowance.waitMs(10, 1_000)).toBeGreaterThan(0);
});

test('spreads the retries of a burst over the next second', () => {
  const allowance = new Allowance(4, 0);
  for (let used = 0; used < 4; used++) allowance.use(1);
  const delays = Array.from({ length: 6 }, () => allowance.retryAfterMs(4, 0));
  expect(delays).toEqual([250, 500, 750, 1000, 1000, 1000]);
  expect(allowance.retryAfterMs(4, 1000)).toBe(0);
  allowance.use(4);
  expect(allowance.retryAfterMs(4, 1000)).toBe(250);
});
