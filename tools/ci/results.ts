/** Each step's latest result is saved next to its log, so that jobs can run at different times or on different machines. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type StepResult, testsNeverRun } from './summary.ts';

export interface SavedResult extends StepResult {
  /** The commit that the step tested. If the step was resumed, this is the commit of its first attempt. */
  readonly commit: string;
}

function pathOf(folder: string, step: string): string {
  return join(folder, `${step}.result.json`);
}

export function saveResult(folder: string, result: SavedResult): void {
  writeFileSync(pathOf(folder, result.name), JSON.stringify(result));
}

export function deleteResult(folder: string, step: string): void {
  rmSync(pathOf(folder, step), { force: true });
}

export function readResult(folder: string, step: string): SavedResult | undefined {
  const path = pathOf(folder, step);
  return existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as SavedResult) : undefined;
}

/** Returns a sentence for each step that has no result, and for each test that no step ran. */
export function omissions(steps: readonly string[], results: readonly StepResult[]): string[] {
  const missing = steps.filter((step) => !results.some(({ name }) => name === step));
  // A step that is missing or has failed leaves out tests, and reporting those would hide the cause.
  if (missing.length > 0 || results.some(({ hasPassed }) => !hasPassed))
    return missing.map((step) => `The step ${step} has not run.`);
  return testsNeverRun(results).map((test) => `No step ran ${test}.`);
}
