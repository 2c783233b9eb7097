import { expect, test } from 'vitest';
import { Downtimes } from './downtimes.ts';

test('a downtime counts only for the records that certainly preceded it', () => {
  const downtimes = new Downtimes();
  expect(downtimes.add({ storedMs: 1_000, nowMs: 11_001 }, 1_000)).toBe(true);
  expect([downtimes.since(999), downtimes.since(1_000)]).toEqual([10_000, 0]);
});

test('a downtime counts once, however many peers report it', () => {
  const downtimes = new Downtimes();
  downtimes.add({ storedMs: 2_000, nowMs: 12_001 }, 2_000);
  expect(downtimes.add({ storedMs: 1_000, nowMs: 12_500 }, 2_500)).toBe(false);
  expect(downtimes.add({ storedMs: 2_000, nowMs: 12_501 }, 2_500)).toBe(false);
  expect(downtimes.since(0)).toBe(10_000);
});

test('successive downtimes add up across restarts, also if one peer has seen them as one', () => {
  const first = new Downtimes();
  first.add({ storedMs: 1_000, nowMs: 11_001 }, 1_000);
  const second = new Downtimes(first.text);
  second.add({ storedMs: 5_000, nowMs: 8_001 }, 5_000);
  expect([second.since(0), second.since(2_000)]).toEqual([13_000, 3_000]);
  second.add({ storedMs: 1_000, nowMs: 20_001 }, 5_000);
  expect([second.since(0), second.since(2_000)]).toEqual([15_000, 3_000]);
});
