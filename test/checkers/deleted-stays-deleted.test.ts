import { expect, test } from 'vitest';
import { deletedStaysDeleted } from './deleted-stays-deleted.ts';
import { HandMadeHistory, seen } from './hand-made-history.ts';
import type { RunHistory } from './history.ts';

function violations(history: HandMadeHistory, more: Partial<RunHistory> = {}): readonly string[] {
  const run = history.run([], more);
  return run.keys.flatMap((key) => deletedStaysDeleted(key, run).map((violation) => violation.message));
}

const v1 = { dot: 'a1', value: 'v1' };

function deleted(): HandMadeHistory {
  return new HandMadeHistory().put('v1', 0, 5, 'a1').delete(10, 15, 'a2', { context: seen('a1') });
}

test('accepts a key that is deleted and recreated', () => {
  const history = deleted()
    .read(20, 21, 'a2', [])
    .put('v3', 30, 35, 'b1', { context: seen('a2') })
    .read(40, 41, 'a2 b1', [{ dot: 'b1', clock: 'a2', value: 'v3' }]);
  expect(violations(history)).toEqual([]);
});

test('reports a deleted value that is read again', () => {
  expect(violations(deleted().read(20, 21, 'a1', [v1]))).toEqual([
    'delete 2 by writer through n1 (QUORUM, 10 ms - 15 ms) superseded 1/1/1 ("v1"), but ' +
      'read 3 by reader through n1 (QUORUM, 20 ms - 21 ms) shows it again',
  ]);
});

test('reports a deleted value that remains on a replica', () => {
  expect(violations(deleted().rest('a1', [v1], 'n3'))).toEqual([
    expect.stringContaining('n3 hold it at the end'),
  ]);
});

test('a value concurrent with the delete survives', () => {
  const history = deleted()
    .put('v2', 9, 16, 'b1', { context: seen('a1') })
    .read(20, 21, 'a2 b1', [
      { dot: 'b1', clock: 'a1', value: 'v2' },
      { dot: 'a2', clock: 'a1' },
    ]);
  expect(violations(history)).toEqual([]);
});

test('ignores versions superseded by puts', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .put('v2', 10, 15, 'b1', { context: seen('a1') })
    .read(20, 21, 'a1', [v1]);
  expect(violations(history)).toEqual([]);
});

const majority = { errorMs: 100, lapses: [] };
const wallClocks = { microsAtZero: 1_000_000, errorMsMax: 60_000, errorMsAfterHeal: 0, majority };
const expiring = { dot: 'a1', value: 'v1', expiresAt: 1_000_000 + 500_000 };

test('reports a value that is read after it expired for a majority of the clocks', () => {
  const history = (from: number): HandMadeHistory =>
    new HandMadeHistory().put('v1', 0, 5, 'a1', { ttlMs: 500 }).read(from, from + 1, 'a1', [expiring]);
  expect(violations(history(590), { wallClocks })).toEqual([]);
  expect(violations(history(590))).toEqual([]);
  expect(violations(history(700), { wallClocks })).toEqual([
    expect.stringContaining("1/1/1 expired at least 100 ms ago by the cluster's time"),
  ]);
  expect(violations(history(1100), { wallClocks })).toHaveLength(1);
  expect(violations(history(700))).toEqual([]);
});

test('one wrong clock excuses a read only while no majority can overrule that clock', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1', { ttlMs: 500 })
    .read(700, 701, 'a1', [expiring]);
  const withLapse = (untilMs: number) => ({
    wallClocks: {
      ...wallClocks,
      majority: { ...majority, lapses: [{ fromMs: 0, untilMs, errorMs: 60_000 }] },
    },
  });
  expect(violations(history, withLapse(700))).toEqual([]);
  expect(violations(history, withLapse(699))).toHaveLength(1);
});

test("reports a value that disappears before it expired by the majority's time", () => {
  const history = (from: number): HandMadeHistory =>
    new HandMadeHistory().put('v1', 0, 5, 'a1').read(from, from + 1, 'a1 b1', [
      { dot: 'a1', expiresAt: expiring.expiresAt },
      { dot: 'b1', value: 'v2' },
    ]);
  expect(violations(history(450), { wallClocks })).toEqual([]);
  expect(violations(history(300), { wallClocks })).toEqual([expect.stringContaining('shows it as expired')]);
});

test.each([
  ['quorum', 1],
  ['one', 0],
] as const)('a blind delete at %s that misses an earlier value has %i violations', (level, count) => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .delete(10, 15, 'b1', { causality: 'overwrite', level })
    .read(20, 21, 'a1 b1', [v1, { dot: 'b1' }]);
  expect(deletedStaysDeleted(history.history(), history.run())).toHaveLength(count);
});
