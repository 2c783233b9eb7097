import { expect, test } from 'vitest';
import { omissions } from './results.ts';
import {
  failedTests,
  flakyTests,
  passedFiles,
  type StepResult,
  testsNeverRun,
  totalsLine,
} from './summary.ts';

function step(hasPassed: boolean, ...statuses: readonly string[]): StepResult {
  const assertionResults = statuses.map((status, index) => ({ status, fullName: `test ${index}` }));
  const status = statuses.includes('failed') ? 'failed' : 'passed';
  const file = { name: 'a.test.ts', status, startTime: 0, endTime: 0, assertionResults };
  return { name: 'step', hasPassed, seconds: 0, files: [file] };
}

test.each([
  ['passed tests', [step(true, 'passed', 'skipped'), step(true, 'passed')], '2 passed, 0 failed'],
  ['failed tests', [step(false, 'passed', 'failed', 'failed')], '1 passed, 2 failed'],
  ['an error outside of the tests', [step(false, 'passed')], '1 passed, 1 failed'],
  ['failed steps without tests', [step(false), step(false)], '0 passed, 2 failed'],
])('counts %s', (_, results, line) => {
  expect(totalsLine(results)).toBe(line);
});

test('names the failed tests of a step', () => {
  expect(failedTests(step(false, 'passed', 'failed'))).toEqual(['  a.test.ts: test 1']);
});

test('a second attempt skips the files that passed, unless no file explains the failure', () => {
  const unexplained = step(false, 'passed');
  const files = [...unexplained.files, ...step(false, 'failed').files];
  expect(passedFiles({ ...unexplained, files })).toEqual(unexplained.files);
  expect(passedFiles(unexplained)).toEqual([]);
});

test('reports a test only if every step skipped it', () => {
  const results = [step(true, 'passed', 'skipped', 'skipped'), step(true, 'skipped', 'passed', 'skipped')];
  expect(testsNeverRun(results)).toEqual(['a.test.ts: test 2']);
});

test('a test of the nightly run is not reported as left out', () => {
  const result = step(true);
  const assertionResults = ['slow', 'scale'].map((tag) => ({
    status: 'skipped',
    fullName: tag,
    tags: [tag],
  }));
  const files = result.files.map((file) => ({ ...file, assertionResults }));
  expect(testsNeverRun([{ ...result, files }])).toEqual(['a.test.ts: slow']);
});

test('a test is flaky only if it both passed and failed', () => {
  const results = [step(false, 'passed', 'failed', 'failed'), step(false, 'passed', 'passed', 'failed')];
  expect(flakyTests(results)).toEqual(['a.test.ts: test 1 (failed 1 of 2 times)']);
});

test('a run is complete only if every step has a result and every test ran', () => {
  expect(omissions(['step'], [step(true, 'passed')])).toEqual([]);
  expect(omissions(['step', 'other'], [step(true, 'skipped')])).toEqual([
    'The step other has not run on this commit.',
  ]);
  expect(omissions(['step'], [step(true, 'skipped')])).toEqual(['No step ran a.test.ts: test 0.']);
});
