/** Runs one step of CI in its own process group, and writes its output to a log file. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, closeSync, existsSync, openSync, readFileSync, rmSync } from 'node:fs';
import { join, relative } from 'node:path';
import { root } from '../command.ts';
import type { Step } from './step.ts';
import type { StepResult, TestFile } from './summary.ts';

/** This limit only catches hangs. */
const defaultMinutesMax = 30;

export function logOf(step: Pick<Step, 'name'>, folder: string): string {
  return join(folder, `${step.name}.log`);
}

/** `passed` has the test files that passed in an earlier attempt. They are reported, but don't run again. */
export async function runStep(
  step: Step,
  folder: string,
  signal: AbortSignal,
  passed: readonly TestFile[] = [],
): Promise<StepResult> {
  const report = join(folder, `${step.name}.tests.json`);
  rmSync(report, { force: true });
  const reporters = ['--reporter=default', '--reporter=json', `--outputFile.json=${report}`];
  const command = [...step.command, ...(step.files ?? [])];
  if (step.isVitest) command.push(...reporters, ...passed.map(({ name }) => `--exclude=${name}`));

  const { minutesMax = defaultMinutesMax } = step;
  const startedMs = performance.now();
  const log = openSync(logOf(step, folder), 'w');
  // The timeout program creates a process group, and forwards signals to every process in it.
  const child = spawn('timeout', ['--kill-after=10', `${minutesMax}m`, ...command], {
    cwd: root,
    stdio: ['ignore', log, log],
  });
  const stop = (): boolean => child.kill('SIGTERM');
  signal.addEventListener('abort', stop);
  const [exitCode] = (await once(child, 'exit')) as [number | null];
  signal.removeEventListener('abort', stop);
  // If the timeout program gets the signal just after it has forked, it exits without forwarding it.
  if (signal.aborted) stopGroup(child.pid as number);
  if (exitCode === 124) appendFileSync(log, `\nThe step was stopped after ${minutesMax} minutes.\n`);
  closeSync(log);

  const seconds = Math.round((performance.now() - startedMs) / 1000);
  const files = existsSync(report) ? readReport(report) : [];
  const hasTests = files.some((file) => file.assertionResults.some(({ status }) => status === 'passed'));
  const isEmpty = step.isVitest === true && !step.mayBeEmpty && !hasTests;
  if (isEmpty) appendFileSync(logOf(step, folder), '\nNo test passed in this step.\n');
  return { name: step.name, hasPassed: exitCode === 0 && !isEmpty, seconds, files: [...passed, ...files] };
}

function stopGroup(leader: number): void {
  try {
    process.kill(-leader, 'SIGTERM');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}

function readReport(path: string): readonly TestFile[] {
  const { testResults } = JSON.parse(readFileSync(path, 'utf8')) as { testResults: readonly TestFile[] };
  return testResults.map((file) => ({ ...file, name: relative(root, file.name) }));
}
