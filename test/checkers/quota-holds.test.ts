import { expect, test } from 'vitest';
import { type MeteredValue, type QuotaHistory, quotaHolds } from './quota-holds.ts';

const never = Number.POSITIVE_INFINITY;

function value(storedMs: number, more: Partial<MeteredValue> = {}): MeteredValue {
  return { bytes: 100, storedMs, liveUntilMs: never, deadFromMs: never, ...more };
}

function problems(history: Partial<QuotaHistory>): readonly string[] {
  const empty = { bucket: 'b', quotaBytes: 100, values: [], rejectionsMs: [], healedMs: 10_000 };
  return quotaHolds({ ...empty, ...history }).map(({ message }) => message);
}

const three = [value(1), value(2), value(3)];

test('a bucket may exceed its quota, but not by far', () => {
  expect(problems({ values: three })).toEqual([]);
  expect(problems({ values: [...three, value(4)] })).toEqual([
    'the bucket holds 400 live bytes, but its quota is 100',
  ]);
});

test('values that may be dead or may not have been stored do not count', () => {
  expect(problems({ values: [value(0, { liveUntilMs: 3 }), ...three] })).toEqual([]);
  expect(problems({ values: [...three, value(never)] })).toEqual([]);
});

test('dead values must not keep causing rejections', () => {
  const values = [value(1, { liveUntilMs: 11_000, deadFromMs: 12_000 })];
  expect(problems({ values, rejectionsMs: [5, 26_000] })).toEqual([]);
  expect(problems({ values, rejectionsMs: [28_000] })).toEqual([
    'the quota rejected a write 16000 ms after all values had died',
  ]);
});

test('a rejection is allowed during faults, and while a value may be live', () => {
  const dead = value(1, { liveUntilMs: 2, deadFromMs: 3 });
  expect(problems({ values: [dead], rejectionsMs: [50_000], healedMs: 40_000 })).toEqual([]);
  expect(problems({ values: [dead, value(never)], rejectionsMs: [50_000] })).toEqual([]);
});
