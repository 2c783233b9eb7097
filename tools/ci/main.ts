/** Runs the gate or the release run. Start it with `.ci/run` or `.ci/release`, which set up its environment. */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join, relative } from 'node:path';
import { Command } from 'commander';
import { forEachConcurrently } from '../../src/env/async.ts';
import { root } from '../command.ts';
import { changedFiles, currentCommit, saveBaseline } from './baseline.ts';
import { logOf, runStep } from './run-step.ts';
import { gateSteps, installSteps, namedSteps } from './select-steps.ts';
import { type Phase, phases, type Step, steps } from './steps.ts';
import {
  passedFiles,
  resultLine,
  type StepResult,
  slowestFiles,
  testsNeverRun,
  totalsLine,
} from './summary.ts';

/** What `--resume` needs to know about the latest run. */
interface Progress {
  /** The commit at which the run started. */
  readonly commit: string;
  readonly results: Record<string, StepResult>;
}

const [tier = 'gate', ...args] = process.argv.slice(2);
const isRelease = tier === 'release';
const script = isRelease ? '.ci/release' : '.ci/run';
const folder = join(root, '.ci/logs', tier);
const progressFile = join(folder, 'progress.json');
const logLinesMax = 200;
const interruption = new AbortController();

const cores = availableParallelism();
/** How many steps of each phase run at once. Clusters mostly wait, so the release run saves much time by running several. */
const jobs: Readonly<Record<Phase, number>> = {
  install: cores + 1,
  check: cores,
  quick: 1,
  clients: isRelease ? cores + 1 : 1,
  clusters: isRelease ? cores + 1 : 1,
  benchmark: 1,
};

const program: Command = new Command(script)
  .description(
    isRelease ? 'Runs every check and every test.' : 'Runs the checks that every change must pass.',
  )
  .argument('[step...]', 'run only these steps')
  .option('--list', 'print the steps instead of running them')
  .option('--resume', 'continue the latest run, without the steps and test files that have passed')
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2))
  .parse(args, { from: 'user' });
const { list = false, resume = false } = program.opts<{ list?: boolean; resume?: boolean }>();
const isWholeRun = program.args.length === 0;

const selected = await selectSteps().catch((error: Error) => program.error(error.message));
if (list) console.log(selected.map(({ name }) => name).join('\n'));
else process.exitCode = await run(selected);

async function selectSteps(): Promise<readonly Step[]> {
  if (!isWholeRun) return namedSteps(steps, program.args);
  return isRelease ? steps : gateSteps(steps, await changedFiles());
}

/** Steps that are run by name add their results to the latest run, so that `--resume` doesn't repeat them. */
function openProgress(commit: string): Progress {
  if (isWholeRun && !resume) rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  if (!existsSync(progressFile)) return { commit, results: {} };
  return JSON.parse(readFileSync(progressFile, 'utf8')) as Progress;
}

/** Returns the exit code. */
async function run(chosen: readonly Step[]): Promise<number> {
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interruption.abort());
  const commit = await currentCommit();
  const progress = openProgress(commit);
  const remaining = chosen.filter(({ name }) => !(resume && progress.results[name]?.hasPassed));
  console.log(`Testing commit ${commit}. The logs are in ${relative(root, folder)}.`);
  if (remaining.length < chosen.length)
    console.log(`${chosen.length - remaining.length} steps have passed since commit ${progress.commit}.`);

  const installs = installSteps(remaining);
  await runPhases([...installs, ...remaining], progress);
  if (interruption.signal.aborted) {
    console.log(
      `\nThe run was interrupted. To continue it, run ${[script, '--resume', ...program.args].join(' ')}`,
    );
    return 130;
  }

  const results = [...installs, ...chosen].flatMap(({ name }) => progress.results[name] ?? []);
  if (isRelease && isWholeRun) results.push(checkNoTestLeftOut(results));
  const hasPassed = results.every((result) => result.hasPassed);
  if (hasPassed && isRelease && isWholeRun) saveBaseline(progress.commit);
  printSummary(results);
  return hasPassed ? 0 : 1;
}

async function runPhases(planned: readonly Step[], progress: Progress): Promise<void> {
  const runOne = async (step: Step): Promise<void> => {
    if (interruption.signal.aborted) return;
    const earlier = resume ? progress.results[step.name] : undefined;
    const result = await runStep(step, folder, interruption.signal, earlier && passedFiles(earlier));
    if (interruption.signal.aborted) return;
    progress.results[step.name] = result;
    writeFileSync(progressFile, JSON.stringify(progress));
    console.log(resultLine(result));
  };
  for (const phase of phases) {
    const { foreground = [], background = [] } = Object.groupBy(
      planned.filter((step) => step.phase === phase),
      (step) => (step.isBackground ? 'background' : 'foreground'),
    );
    await Promise.all([
      forEachConcurrently(foreground, jobs[phase], runOne),
      forEachConcurrently(background, cores, runOne),
    ]);
  }
}

function checkNoTestLeftOut(results: readonly StepResult[]): StepResult {
  const name = 'no-test-left-out';
  // A step that fails often skips tests, and reporting those would hide the cause.
  const tests = results.every(({ hasPassed }) => hasPassed) ? testsNeverRun(results) : [];
  writeFileSync(logOf({ name }, folder), `No step ran these tests:\n${tests.join('\n')}\n`);
  return { name, hasPassed: tests.length === 0, seconds: 0, files: [] };
}

function printSummary(results: readonly StepResult[]): void {
  const slowest = slowestFiles(results);
  if (slowest.length > 0) console.log(`\nSlowest test files:\n${slowest.join('\n')}`);
  const failures = results.filter(({ hasPassed }) => !hasPassed);
  for (const failure of failures) {
    const log = logOf(failure, folder);
    const lines = readFileSync(log, 'utf8').trimEnd().split('\n').slice(-logLinesMax);
    console.log(`\n== The end of ${relative(root, log)}\n${lines.join('\n')}`);
  }
  console.log(`\nThe steps took ${Math.round(process.uptime())} s.`);
  if (failures.length > 0) {
    console.log(failures.map(resultLine).join('\n'));
    console.log(`To repeat only the failed steps, run ${[script, '--resume', ...program.args].join(' ')}`);
  }
  console.log(totalsLine(results));
}
