/**
 * Summarizes a CI run from Vitest's JSON reports and the number of other steps that failed. It prints the slowest test files, and then
 * the line `N passed, N failed`, plus `, N skipped` if any.
 *
 *   node tools/count-tests.ts FAILED_STEPS REPORT EXIT_CODE [REPORT EXIT_CODE]...
 *
 * Each of these counts as one failure: a missing report (the run crashed or timed out), a nonzero exit code without a failed test (an
 * error outside any test), and a file that could not be loaded. A test counts as skipped only if none of the runs executed it.
 */
import { readFileSync } from 'node:fs';
import { relative } from 'node:path';

interface FileResult {
  readonly name: string;
  readonly status: string;
  /** The start of the file's first test and the end of its last test, in milliseconds. */
  readonly startTime?: number;
  readonly endTime?: number;
  readonly assertionResults: readonly { readonly status: string; readonly fullName: string }[];
}

const slowestFilesMax = 15;

function readReport(path: string): readonly FileResult[] | undefined {
  try {
    return (JSON.parse(readFileSync(path, 'utf8')) as { testResults: readonly FileResult[] }).testResults;
  } catch (error) {
    process.stdout.write(`cannot read a test report: ${(error as Error).message}\n`);
    return undefined;
  }
}

function countTests({ assertionResults }: FileResult, status: 'passed' | 'failed'): number {
  return assertionResults.filter((test) => test.status === status).length;
}

function countFailures(files: readonly FileResult[] | undefined, exitCode: string | undefined): number {
  if (files === undefined) return 1;
  let failures = 0;
  for (const file of files)
    failures += Math.max(countTests(file, 'failed'), file.status === 'failed' ? 1 : 0);
  return Math.max(failures, exitCode === '0' ? 0 : 1);
}

function countSkipped(files: readonly FileResult[]): number {
  const all = new Set<string>();
  const executed = new Set<string>();
  for (const { name, assertionResults } of files) {
    for (const { status, fullName } of assertionResults) {
      all.add(`${name} ${fullName}`);
      if (status === 'passed' || status === 'failed') executed.add(`${name} ${fullName}`);
    }
  }
  return all.size - executed.size;
}

function printSlowest(files: readonly FileResult[]): void {
  const totalsMs = new Map<string, number>();
  for (const { name, startTime = 0, endTime = 0 } of files) {
    if (endTime > startTime) totalsMs.set(name, (totalsMs.get(name) ?? 0) + endTime - startTime);
  }
  if (totalsMs.size === 0) return;
  process.stdout.write('Slowest test files, summed over all runs:\n');
  for (const [name, ms] of [...totalsMs].sort(([, a], [, b]) => b - a).slice(0, slowestFilesMax)) {
    process.stdout.write(`${(ms / 1000).toFixed(0).padStart(6)} s  ${relative(process.cwd(), name)}\n`);
  }
}

const [failedSteps = '1', ...runs] = process.argv.slice(2);
const files: FileResult[] = [];
let failed = Number(failedSteps);
for (let at = 0; at < runs.length; at += 2) {
  const report = readReport(runs[at] as string);
  failed += countFailures(report, runs[at + 1]);
  files.push(...(report ?? []));
}
const passed = files.reduce((sum, file) => sum + countTests(file, 'passed'), 0);
const skipped = countSkipped(files);
printSlowest(files);
process.stdout.write(`${passed} passed, ${failed} failed${skipped === 0 ? '' : `, ${skipped} skipped`}\n`);
if (failed > 0) process.exitCode = 1;
