import { expect, test } from 'vitest';
import { type UpdateAttempt, updatesCount } from './updates-count.ts';

const place = { bucket: 'default', key: 'tally' };
const attempt = (member: string | undefined, invokedMs: number, attempts: number = 1): UpdateAttempt => ({
  ...place,
  ...{ member, invokedMs, attempts, returnedMs: invokedMs + 1 },
  ...{ hasContext: false, outcome: 'done' },
});
const problems = (updates: readonly UpdateAttempt[], count: number, removed: number): readonly string[] =>
  updatesCount(place, updates, { count, up: count, removed, members: new Set(['a', 'b']) }, 9).map(
    ({ message }) => message,
  );

test('a removal clears earlier additions but not later ones', () => {
  const updates = [attempt('a', 1), attempt(undefined, 3), attempt('b', 5)];
  expect(problems(updates, 2, 1)).toEqual([]);
  for (const removed of [0, 2]) expect(problems(updates, 2, removed)).toHaveLength(1);
});

test('a retried addition counts once, and stays removed', () => {
  const updates = [attempt('a', 1, 2), attempt(undefined, 3), attempt('b', 5)];
  expect(problems(updates, 2, 1)).toEqual([]);
  expect(problems(updates, 3, 1)).toHaveLength(1);
  expect(problems(updates, 2, 2)).toHaveLength(1);
});

test('reports a lost addition', () => {
  expect(problems([attempt('a', 1), attempt('b', 2), attempt('c', 3)], 2, 2)).toEqual([
    expect.stringContaining('lost: c'),
  ]);
});
