import { expect, test } from 'vitest';
import { LockWatch, tickMs } from './lock-watch.ts';

const attempt = (startedAt: number) => ({ id: 1, slot: 0, base: 0, startedAt, restarts: 0 });
const waiters = { older: attempt(1), younger: attempt(3), single: undefined };
const coordinators = {
  unknown: undefined,
  dead: { slowestMs: 0, responds: false },
  'slow and then dead': { slowestMs: 300, responds: false },
  alive: { slowestMs: 0, responds: true },
};

test.each([
  ['unknown', 'older', 20],
  ['unknown', 'younger', 500],
  ['dead', 'older', 500],
  ['dead', 'single', 500],
  ['slow and then dead', 'younger', 1_100],
  ['alive', 'single', 2_000],
  ['alive', 'older', undefined],
  ['alive', 'younger', undefined],
] as const)('if the coordinator is %s and the waiter is %s, the timeout is %s', (state, waiter, expected) => {
  const coordinator = coordinators[state];
  const watch = new LockWatch(attempt(2), 0);
  watch.addWaiter(waiters[waiter]);
  let brokenMs: number | undefined;
  for (let nowMs = tickMs; nowMs < 10_000 && brokenMs === undefined; nowMs += tickMs) {
    const action = watch.tick(coordinator);
    if (action === 'recover') brokenMs = nowMs;
    if (action === 'push' && watch.beginPush()) watch.endPush(coordinator?.responds === true);
  }
  expect(brokenMs).toBe(expected);
  expect(watch.asksToYield).toBe(waiter !== 'younger');
});
