import { expect, test } from 'vitest';
import { type Difference, type Outcome, problemsOf } from './outcome.ts';

const listed: Difference = {
  releases: ['0.6.0'],
  part: 'conformance',
  test: 'delete',
  failure: /CONFLICT/,
  kind: 'correction',
  why: 'The delete removed nothing.',
};
const passed: Outcome = { test: 'delete', kind: 'passed' };
const failed = (failure: string): Outcome => ({ test: 'delete', client: 'go', kind: 'failed', failure });

test.for<[string, Outcome[], Difference[], string | undefined]>([
  ['a test that passes', [passed], [], undefined],
  ['a listed failure', [failed('CONFLICT')], [listed], undefined],
  ['a failure that is not listed', [failed('CONFLICT')], [], 'BREAK delete (go)'],
  ['a listed test that fails in another way', [failed('UNAVAILABLE')], [listed], 'BREAK delete (go)'],
  ['a listed test that passes', [failed('CONFLICT'), passed], [listed], 'PASSED delete'],
  ['a listed test that does not exist', [{ ...passed, test: 'put' }], [listed], 'NOT FOUND delete'],
  ['a skipped test, even if it is listed', [{ ...passed, kind: 'not-run' }], [listed], 'NOT RUN delete'],
  ['an empty run', [], [], 'No test ran'],
])('checks %s', ([, outcomes, expected, problem]) => {
  expect(problemsOf(outcomes, expected)).toEqual(problem ? [expect.stringContaining(problem)] : []);
});
