import { expect, test } from 'vitest';
import { PauseSchedule } from './pause-schedule.ts';

test.for([
  ['small', [10_000, 1_000, 10]],
  ['not shrinking', [10_000, 1_000, 900]],
] as const)('pauses once the rounds are %s', ([, rounds]) => {
  const schedule = new PauseSchedule(2_000);
  expect(rounds.map((keys) => schedule.afterRound(keys, 0))).toEqual(['continue', 'continue', 'pause']);
});

test('lets transactions run between pauses, and gives up after five', () => {
  const schedule = new PauseSchedule(2_000);
  const decisions = Array.from({ length: 11 }, (_, round) => schedule.afterRound(1, round * 2_000));
  expect(decisions).toEqual([...Array(5).fill(['pause', 'continue']).flat(), 'give-up']);
});
