import { expect, onTestFinished, test, vi } from 'vitest';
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

test('after the probe, a quick success widens the window, and a slow one narrows it', () => {
  const clock = stopClock();
  const window = new CallWindow('calls');
  const fill = (): Slot[] => Array.from({ length: 512 }).flatMap(() => window.tryEnter(0) ?? []);
  window.setProbing(true);
  const [succeeding, failing, ...others] = fill() as [Slot, Slot, ...Slot[]];
  window.widenGradually();
  window.leave(succeeding, true);
  window.leave(failing, false);
  expect(fill()).toHaveLength(3);
  clock.advance(501);
  for (const slow of others.slice(0, 2)) window.leave(slow, true);
  expect(fill()).toHaveLength(1);
});

test.each([
  { name: 'the default timeout', options: {}, successes: 5, endsMs: 5 * 2000 + 5000 },
  { name: 'the default timeout', options: {}, successes: 40, endsMs: 60_000 + 5000 },
  { name: 'the default timeout', options: {}, successes: 0, endsMs: 5000 },
  { name: "a call's own timeout", options: { timeoutMs: 5000 }, successes: 40, endsMs: 5000 },
])('$name ends after $endsMs ms behind $successes successes', ({ options, successes, endsMs }) => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const window = new CallWindow('bytes');
  const slots = Array.from({ length: 64 }, () => window.tryEnter(1) as Slot);
  using budget = new RetryBudget(options, { timeoutMs: 5000, graceMs: 60_000, attempts: 1 });
  void window.wait(4 * MIB, budget);
  for (const [index, slot] of slots.slice(0, successes).entries())
    setTimeout(() => window.leave(slot, true), 2000 * (index + 1));
  vi.advanceTimersByTime(endsMs - 1);
  expect(budget.isExpired).toBe(false);
  vi.advanceTimersByTime(1);
  expect(budget.isExpired).toBe(true);
});
