import { expect, test } from 'vitest';
import { mayWait } from './renewal-delay.ts';

const routine = {
  revision: 7,
  ttlMs: 10_000,
  timeoutMs: 3_000,
  startMs: 400,
  storedTtlMs: 10_000,
  ageMs: 3_000,
  wallAgeMs: 3_000,
};

test.each([
  ['a routine renewal', {}, true],
  ['a renewal on a node that was down for a while', { ageMs: 100 }, true],
  ['a renewal of a short lease', { ttlMs: 1_000, storedTtlMs: 1_000, ageMs: 300, wallAgeMs: 300 }, false],
  ['a late renewal', { ageMs: 6_000, wallAgeMs: 6_000 }, false],
  ['a renewal that is late only by the wall clock', { wallAgeMs: 9_990 }, false],
  ['a renewal that is late only by the monotonic clock', { ageMs: 9_990 }, false],
  ['a touch soon after the last one', { ageMs: 10, wallAgeMs: 10 }, false],
  ['a touch that changes the TTL', { storedTtlMs: 3_010 }, false],
  ['a renewal of another revision', { revision: 8 }, false],
  ['a renewal with a short timeout', { timeoutMs: 1_000 }, false],
  ['a renewal near its start deadline', { startMs: 100 }, false],
])('whether %s may wait', (_, changes, expected) => {
  const { storedTtlMs, ageMs, wallAgeMs, ...renewal } = { ...routine, ...changes };
  const writtenAt = 1e15;
  const lease = { revision: 7, writtenAt, expiresAt: writtenAt + storedTtlMs * 1000 };
  expect(mayWait(renewal, lease, ageMs, writtenAt + wallAgeMs * 1000)).toBe(expected);
});
