import { expect, test } from 'vitest';
import {
  type CounterHistory,
  incrementsSurvive,
  type ResetHistory,
  resetSurvives,
} from './increments-survive.ts';

const history: CounterHistory = {
  bucket: 'default',
  key: 'k',
  isTouched: true,
  increments: ['done', 'unknown', 'not-applied', 'done'],
};

function messages(count: number, more: Partial<CounterHistory> = {}): string[] {
  const violations = incrementsSurvive({ ...history, ...more }, { count, clockErrorMs: 100, atMs: 9_000 });
  return violations.map(({ message }) => message);
}

test('an increment with an unknown outcome may or may not count', () => {
  expect([...messages(2), ...messages(3)]).toEqual([]);
});

test('reports a lost increment of a counter that was touched', () => {
  expect(messages(1)).toEqual(['the counter never expired and had 2 acknowledged increments, but it is 1']);
});

test('reports an increment that counts although it was not applied', () => {
  expect(messages(4)).toEqual(['the counter is 4, but at most 3 increments were applied']);
});

test('a counter may start over only if the touch failed', () => {
  expect(messages(0, { isTouched: false })).toEqual([]);
});

const never = Number.POSITIVE_INFINITY;
const reset: ResetHistory = {
  bucket: 'default',
  key: 'k',
  ttlMs: 200_000,
  resetMs: 2_000,
  overlapping: ['done', 'not-applied'],
  later: ['done', 'unknown', 'done'],
};

test.each<[string, Partial<ResetHistory>, count: number, expiresMs: number, problem: string | undefined]>([
  ['has the new TTL', {}, 4, 202_500, undefined],
  ['has no TTL anymore', { ttlMs: never }, 2, never, undefined],
  ['has lost an increment', {}, 1, 202_500, 'had 2 acknowledged increments'],
  ['has its old count', {}, 5, 202_500, 'at most 4 increments'],
  ['has the old TTL', {}, 2, 102_000, 'must last until 202000 ms'],
  ['never expires', {}, 2, never, 'lasts forever'],
])('checks a reset counter that %s', (_, more, count, expiresMs, problem) => {
  const violations = resetSurvives(
    { ...reset, ...more },
    { count, expiresMs, clockErrorMs: 100, atMs: 9_000 },
  );
  expect(violations.map(({ message }) => message)).toEqual(
    problem === undefined ? [] : [expect.stringContaining(problem)],
  );
});
