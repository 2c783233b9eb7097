import { afterEach, expect, test, vi } from 'vitest';
import { type HolderWrite, Lease } from '../src/lease.ts';

afterEach(() => vi.useRealTimers());

/** Keeps a lease of 1 s for 10 s, and returns how long it lasted. `takesMs` gives the duration of each renewal. */
async function keptForMs(takesMs: (renewal: number) => number): Promise<number> {
  vi.useFakeTimers();
  let renewals = 0;
  const touch = ({ timeoutMs = 0 } = {}) => {
    const ms = takesMs(renewals++);
    return new Promise<HolderWrite>((resolve) =>
      setTimeout(resolve, Math.min(ms, timeoutMs), ms < timeoutMs ? 'done' : 'failed'),
    );
  };
  const startMs = performance.now();
  const released = new AbortController();
  const kept = new Lease({ touch }, 1_000, startMs)
    .keep(released.signal)
    .then(() => performance.now() - startMs);
  await vi.advanceTimersByTimeAsync(10_000);
  released.abort();
  return await kept;
}

test('a lease lasts while every renewal takes 40% of its TTL', async () => {
  expect(await keptForMs(() => 400)).toBe(10_000);
});

test('a lease outlasts a renewal that hangs', async () => {
  expect(await keptForMs((renewal) => (renewal === 2 ? Number.POSITIVE_INFINITY : 10))).toBe(10_000);
});

test('a lease ends on time if every renewal hangs', async () => {
  expect(await keptForMs(() => Number.POSITIVE_INFINITY)).toBe(1_000);
});
