import { expect, test } from 'vitest';
import { stopClock } from '../../../test/support/fakes/process-clock.ts';
import { CallWindow, type Slot } from '../src/call-window.ts';
import { RetryBudget } from '../src/retry-budget.ts';

const MIB = 1024 * 1024;
const defaults = { timeoutMs: 1_000_000, attempts: 1 };

test('large calls enter in order, and an expired one lets the next one pass', async () => {
  const window = new CallWindow('bytes');
  window.tryEnter(3 * MIB);
  const stop = new AbortController();
  using first = new RetryBudget({ signal: stop.signal }, defaults);
  using second = new RetryBudget({}, defaults);
  const waits = [window.wait(2 * MIB, first), window.wait(MIB, second)];
  expect(window.tryEnter(5000)).toBeUndefined();
  stop.abort();
  expect(await Promise.all(waits)).toMatchObject([undefined, { cost: MIB }]);
});

test('a call that is larger than the window enters alone', () => {
  const window = new CallWindow('bytes');
  expect(window.tryEnter(5 * MIB)).toBeDefined();
  expect(window.tryEnter(5000)).toBeUndefined();
});

test('a waiting call is not sent if the last call took more than half of its remaining time', async () => {
  const clock = stopClock();
  const window = new CallWindow('bytes');
  const slot = window.tryEnter(4 * MIB) as Slot;
  const stop = new AbortController();
  using hurried = new RetryBudget({ signal: stop.signal }, defaults);
  using patient = new RetryBudget({ timeoutMs: 2_000_000 }, defaults);
  const waits = [window.wait(MIB, hurried), window.wait(MIB, patient)];
  clock.advance(600_000);
  window.leave(slot, true);
  stop.abort();
  expect(await Promise.all(waits)).toMatchObject([undefined, { cost: MIB }]);
});
