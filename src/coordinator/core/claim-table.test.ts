import { expect, test } from 'vitest';
import type { PartitionId } from '../../core/identity.ts';
import { type ClaimCopy, ClaimTable } from './claim-table.ts';

const [first, second] = [0, 1] as [PartitionId, PartitionId];

function setUp(start: ClaimCopy = { tags: [], gaps: [] }) {
  const clock = { nowMs: 0 };
  const table = new ClaimTable(() => clock.nowMs, start, { partitions: 2, windowMs: 100, claimsMax: 10 });
  const ask = (number: number, tag: number, more = {}) => table.claim({ number, tag, isOwn: false, ...more });
  return { clock, table, ask };
}

test('only the first attempt gets a grant, until every claim on the ID is released', () => {
  const { table, ask } = setUp();
  expect([ask(1, 7), ask(1, 7), ask(2, 7)]).toEqual(['granted', 'granted', 'doubtful']);
  table.abandon(1);
  expect(ask(3, 7)).toBe('doubtful');
  table.abandon(2);
  table.abandon(3);
  expect([ask(4, 7, { isOwn: true }), ask(5, 7)]).toEqual(['granted', 'held']);
});

test('a replica keeps the claim of a completed write that it lacks', () => {
  const { table, ask } = setUp();
  ask(1, 7, { isStored: () => true });
  ask(2, 8, { isStored: () => false });
  table.complete(1);
  table.complete(2);
  expect(table.copy().tags).toEqual([8]);
});

test('a claim expires once its ID has not been asked for during the window, and so does a gap', () => {
  const { clock, table, ask } = setUp({ tags: [7, 8], gaps: [second] });
  clock.nowMs = 60;
  ask(1, 7);
  table.abandon(1);
  expect([table.hasGap(first), table.hasGap(second)]).toEqual([false, true]);
  clock.nowMs = 120;
  table.expire();
  expect(table.copy()).toEqual({ tags: [7], gaps: [] });
});

test('a full table evicts old claims except those of running attempts, and has a gap for the window', () => {
  const { clock, table, ask } = setUp();
  ask(1, 1, { isOwn: true });
  ask(2, 2, { isOwn: true });
  table.keep(2);
  for (let number = 3; number <= 11; number++) ask(number, number);
  expect(table.copy()).toEqual({ tags: [1, 4, 5, 6, 7, 8, 9, 10, 11], gaps: [first, second] });
  clock.nowMs = 100;
  expect(table.hasGap(first)).toBe(false);
});
