import { expect, test } from 'vitest';
import { type CounterHistory, incrementsSurvive } from './increments-survive.ts';

const history: CounterHistory = {
  bucket: 'default',
  key: 'k',
  createdMs: 1_000,
  ttlMs: 2_000,
  touchedMs: 2_000,
  increments: ['done', 'unknown', 'not-applied', 'done'],
};

function messages(count: number, more: Partial<CounterHistory> = {}, clockErrorMs = 100): string[] {
  const violations = incrementsSurvive({ ...history, ...more }, { count, clockErrorMs, atMs: 9_000 });
  return violations.map(({ message }) => message);
}

test('an increment with an unknown outcome may or may not count', () => {
  expect([...messages(2), ...messages(3)]).toEqual([]);
});

test('reports a lost increment of a counter that was touched in time', () => {
  expect(messages(1)).toEqual(['the counter never expired and had 2 acknowledged increments, but it is 1']);
});

test('reports an increment that counts although it was not applied', () => {
  expect(messages(4)).toEqual(['the counter is 4, but at most 3 increments were applied']);
});

test('a counter may start over if the touch failed, or came too late for some clock', () => {
  expect(messages(0, { touchedMs: Number.POSITIVE_INFINITY })).toEqual([]);
  expect(messages(1, { touchedMs: 3_000 })).toEqual([]);
  expect(messages(1, {}, 500)).toEqual([]);
});
