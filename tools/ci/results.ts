/** Each step's latest result is saved next to its log, so that jobs can run at different times or on different machines. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Step } from './step.ts';
import { type StepResult, testsNeverRun } from './summary.ts';

export interface SavedResult extends StepResult {
  /** The commit that the step tested. If the step was resumed, this is the commit of its first attempt. */
  readonly commit: string;
  /** True if any attempt ran with uncommitted changes. */
  readonly isModified: boolean;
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

/** Returns undefined unless the step has a result that covers its current files. A failed step may not have reported its files. */
export function readResult(
  folder: string,
  { name, files = [] }: Pick<Step, 'name' | 'files'>,
): SavedResult | undefined {
  const path = pathOf(folder, name);
  if (!existsSync(path)) return undefined;
  const result = JSON.parse(readFileSync(path, 'utf8')) as SavedResult;
  const reported = new Set(result.files.map((file) => file.name));
  return !result.hasPassed || files.every((file) => reported.has(file)) ? result : undefined;
}

/** Returns a sentence for each step that has no result, and for each test that no step ran. */
export function omissions(steps: readonly string[], results: readonly StepResult[]): string[] {
  const missing = steps.filter((step) => !results.some(({ name }) => name === step));
  // A step that is missing or has failed leaves out tests, and reporting those would hide the cause.
  if (missing.length > 0 || results.some(({ hasPassed }) => !hasPassed))
    return missing.map((step) => `The step ${step} has not run on this commit.`);
  return testsNeverRun(results).map((test) => `No step ran ${test}.`);
}
