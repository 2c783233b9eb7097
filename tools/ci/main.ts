/** Runs CI. Start it with `.ci/run`, `.ci/release` or `.ci/nightly`, which set up its environment. */
import { randomInt } from 'node:crypto';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join, relative } from 'node:path';
import { Command, InvalidArgumentError } from 'commander';
import { forEachConcurrently } from '../../src/env/async.ts';
import { root } from '../command.ts';
import {
  baselineOf,
  changedFiles,
  currentCommit,
  hasUncommittedChanges,
  readBaselines,
  saveBaseline,
} from './baseline.ts';
import { deleteResult, omissions, readResult, type SavedResult, saveResult } from './results.ts';
import { logOf, runStep } from './run-step.ts';
import { gateSteps, installSteps, namedSteps } from './select-steps.ts';
import { nightlyJobs, type Phase, phases, releaseJobs, type Step } from './step.ts';
import { nightlySteps, releaseSteps } from './steps.ts';
import {
  failedTests,
  flakyTests,
  passedFiles,
  resultLine,
  type StepResult,
  slowestFiles,
  totalsLine,
} from './summary.ts';

const tiers = {
  gate: { script: '.ci/run', description: 'Runs the checks that every change must pass.' },
  release: { script: '.ci/release', description: 'Runs every test file, one job at a time.' },
  nightly: {
    script: '.ci/nightly',
    description: 'Searches for rare bugs and for flaky or ineffective tests.',
  },
} as const;

const tier = process.argv[2] as keyof typeof tiers;
const { script, description } = tiers[tier];
const folder = join(root, '.ci/logs', tier);
const finalCheck = 'nothing-left-out';
const logLinesMax = 200;
const interruption = new AbortController();
/** This is checked only once, because running tests create temporary files in the checkout. */
const startedModified = await hasUncommittedChanges();

const cores = availableParallelism();
/** How many steps of each phase run at once. Clusters often wait, so it takes an extra one to keep the cores busy. */
const stepsAtOnce: Readonly<Record<Phase, number>> = {
  install: cores + 1,
  compute: cores,
  alone: 1,
  clients: cores,
  clusters: tier === 'gate' ? cores : cores + 1,
};

const program: Command = new Command(script)
  .description(description)
  .argument('[name...]', 'run only these jobs or steps')
  .option('--list', 'print the jobs and their steps instead of running them')
  .option('--resume', 'continue the latest run, without the steps and test files that have passed')
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2));
if (tier === 'release')
  program.option(
    '--verify',
    'check that the jobs have all passed on this commit and left out no test, without running them',
  );
if (tier === 'nightly')
  program.option('--seed <number>', 'use the seed that an earlier run printed', parseSeed);
const {
  list = false,
  resume = false,
  verify = false,
  seed = randomInt(1, 1_000_000_000),
} = program
  .parse(process.argv.slice(3), { from: 'user' })
  .opts<{ list?: boolean; resume?: boolean; verify?: boolean; seed?: number }>();
const isWholeRun = program.args.length === 0;
if (verify && (resume || !isWholeRun))
  program.error('--verify checks all jobs on the current commit. Run it without other arguments.');
if (tier === 'nightly' && resume && program.getOptionValue('seed') === undefined)
  program.error('To resume a nightly run, also pass --seed with the seed that it printed.');
const seedFlags = tier === 'nightly' ? ['--seed', seed] : [];
const resumeCommand = [script, '--resume', ...seedFlags, ...program.args].join(' ');

const selected = await selectSteps().catch((error: Error) => program.error(error.message));
if (list) for (const [job, steps] of byJob(selected)) console.log([job, ...namesOf(steps)].join('\n  '));
else process.exitCode = await main();

function parseSeed(text: string): number {
  if (!/^[1-9]\d{0,8}$/.test(text))
    throw new InvalidArgumentError('Expected an integer from 1 to 999999999.');
  return Number(text);
}

function namesOf(steps: readonly Step[]): string[] {
  return steps.map(({ name }) => name);
}

function byJob(steps: readonly Step[]): (readonly [string, readonly Step[]])[] {
  return [...releaseJobs, ...nightlyJobs]
    .map((job) => [job, steps.filter((step) => step.job === job)] as const)
    .filter(([, ofJob]) => ofJob.length > 0);
}

async function selectSteps(): Promise<readonly Step[]> {
  const steps = tier === 'nightly' ? nightlySteps(seed) : releaseSteps;
  if (!isWholeRun) return namedSteps(steps, program.args);
  if (tier !== 'gate') return steps;
  const baselines = readBaselines();
  const byBase = Map.groupBy(steps, (step) => process.env['CI_BASE'] || baselineOf(baselines, step));
  const chosen: Step[] = [];
  for (const [base, ofBase] of byBase) chosen.push(...gateSteps(ofBase, await changedFiles(base)));
  const order = namesOf(byJob(steps).flatMap(([, ofJob]) => ofJob));
  return chosen.sort((a, b) => order.indexOf(a.name) - order.indexOf(b.name));
}

/** Returns the exit code. */
async function main(): Promise<number> {
  const commit = await currentCommit();
  if (isWholeRun && !resume && !verify) rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  const installs = verify ? [] : await runJobs(commit);
  if (interruption.signal.aborted) {
    console.log(`\nThe run was interrupted. To continue it, run ${resumeCommand}`);
    return 130;
  }
  const saved = selected
    .flatMap((step) => readResult(folder, step) ?? [])
    .filter((result) => resume || result.commit === commit);
  for (const [tested, { length }] of Map.groupBy(saved, (result) => result.commit))
    if (tested !== commit) console.log(`${length} steps ran on the earlier commit ${tested}.`);
  const isWholeRelease = tier === 'release' && isWholeRun;
  const results = [...installs, ...saved, ...(isWholeRelease ? [checkNothingLeftOut(saved)] : [])];
  const hasPassed = results.every((result) => result.hasPassed);
  printSummary(results);
  return hasPassed ? 0 : 1;
}

/** Saves the results of the selected steps, and returns those of the installations. */
async function runJobs(commit: string): Promise<StepResult[]> {
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interruption.abort());
  console.log(`Testing commit ${commit}. The logs are in ${relative(root, folder)}.`);
  if (tier === 'release' && startedModified)
    console.log('The checkout has uncommitted changes, so .ci/baseline stays the same.');
  if (tier === 'nightly') console.log(`The seed is ${seed}.`);
  if (!resume) for (const { name } of selected) deleteResult(folder, name);
  const remaining = selected.filter((step) => !readResult(folder, step)?.hasPassed);
  if (resume)
    console.log(`${selected.length - remaining.length} of ${selected.length} steps have already passed.`);

  const installs = await runPhases(installSteps(remaining), commit);
  // The gate has only a few steps of each job, so it runs them together.
  for (const [job, steps] of tier === 'gate' ? [[tier, remaining] as const] : byJob(remaining)) {
    const startedMs = performance.now();
    const results = await runPhases(steps, commit);
    if (interruption.signal.aborted) break;
    // A few named steps say nothing about the rest of their job.
    if (!isWholeRun && !program.args.includes(job)) continue;
    const outcome = results.every(({ hasPassed }) => hasPassed) ? 'passed' : 'failed';
    console.log(`== ${job} ${outcome} in ${Math.round((performance.now() - startedMs) / 1000)} s`);
  }
  return installs;
}

async function runPhases(steps: readonly Step[], commit: string): Promise<StepResult[]> {
  const results: StepResult[] = [];
  const runOne = async (step: Step): Promise<void> => {
    if (interruption.signal.aborted) return;
    const earlier = readResult(folder, step);
    const isModified = earlier?.isModified === true || startedModified;
    const result = await runStep(step, folder, interruption.signal, earlier && passedFiles(earlier));
    if (interruption.signal.aborted) return;
    // After a fix and `--resume`, the result keeps the commit of the first attempt, so that the gate still covers the fix.
    const tested = earlier?.commit ?? commit;
    saveResult(folder, { ...result, commit: tested, isModified });
    const needsBaseline = tier === 'release' && step.phase !== 'install' && step.gate !== 'always';
    if (needsBaseline && result.hasPassed && !isModified) saveBaseline(step.name, tested);
    results.push(result);
    // A run that is cut off by a time limit never prints its summary.
    console.log([resultLine(result), ...failedTests(result)].join('\n'));
  };
  for (const phase of phases) {
    const ofPhase = steps.filter((step) => step.phase === phase);
    await forEachConcurrently(ofPhase, stepsAtOnce[phase], runOne);
  }
  return results;
}

function checkNothingLeftOut(results: readonly SavedResult[]): StepResult {
  const name = finalCheck;
  const problems = omissions(namesOf(selected), results);
  writeFileSync(logOf({ name }, folder), problems.join('\n'));
  return { name, hasPassed: problems.length === 0, seconds: 0, files: [] };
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
  const flaky = flakyTests(results);
  if (flaky.length > 0) console.log(`\nFlaky tests:\n${flaky.join('\n')}`);
  console.log(`\nThe steps took ${Math.round(process.uptime())} s.`);
  for (const failure of failures) console.log([resultLine(failure), ...failedTests(failure)].join('\n'));
  if (failures.some(({ name }) => name !== finalCheck))
    console.log(`To run only the steps that haven't passed, run ${resumeCommand}`);
  console.log(totalsLine(results));
}
