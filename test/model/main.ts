/**
 * `npm run model` executes random runs of a model in parallel. `--help` lists the flags.
 *
 * Run i uses the seed `--seed` + i. The first violation prints its seed and trace, and exits with code 1. With `--bug`, a planted
 * bug replaces one rule, and the command fails if no run finds it.
 */

import { parseArgs } from 'node:util';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';
import { measureBugs } from './measure-bugs.ts';
import { type Model, models } from './models.ts';

interface Share {
  readonly model: string;
  readonly seed: number;
  readonly runs: number;
  /** Each worker takes every `jobs`-th run, so that seeds are processed roughly in order. */
  readonly jobs: number;
  readonly first: number;
  readonly bug: string | undefined;
}

type Report =
  | { readonly kind: 'progress'; readonly runs: number }
  | { readonly kind: 'violation'; readonly run: number }
  | { readonly kind: 'done' };

const runsPerReport = 1000;

if (isMainThread) process.exitCode = await main();
else work(workerData as Share, (report) => parentPort?.postMessage(report));

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      model: { type: 'string', default: 'record' },
      runs: { type: 'string' },
      seed: { type: 'string', default: '1' },
      jobs: { type: 'string', default: '2' },
      bug: { type: 'string' },
      trace: { type: 'boolean', default: false },
      measure: { type: 'boolean', default: false },
      help: { type: 'boolean', short: 'h', default: false },
    },
  });
  if (values.help) {
    console.log(help());
    return 0;
  }
  const { bug } = values;
  const model = models[values.model];
  if (model === undefined) {
    console.error(`unknown model ${values.model}. Valid models: ${Object.keys(models).join(', ')}`);
    return 2;
  }
  if (bug !== undefined && !model.bugs.includes(bug)) {
    console.error(`unknown planted bug ${bug}. Valid bugs:\n  ${model.bugs.join('\n  ')}`);
    return 2;
  }
  const runs = wholeNumber('runs', values.runs ?? String(model.runs));
  const [seed, jobs] = [wholeNumber('seed', values.seed), wholeNumber('jobs', values.jobs)];
  if (values.trace) {
    model.play(seed, bug, console.log);
    return 0;
  }
  if (values.measure) return measureBugs(model, bug === undefined ? model.bugs : [bug], seed, runs) ? 0 : 1;
  return campaign({ model: values.model, seed, runs, jobs, bug });
}

async function campaign(plan: Omit<Share, 'first'>): Promise<number> {
  const { model, seed, runs, bug } = plan;
  const startedAt = performance.now();
  const failedRun = await runAll(plan);
  const seconds = (performance.now() - startedAt) / 1000;
  if (failedRun === undefined) {
    const rate = Math.round(runs / seconds);
    console.log(
      `${runs.toLocaleString('en')} runs in ${seconds.toFixed(1)} s (${rate.toLocaleString('en')} per second): no violation`,
    );
    return bug === undefined ? 0 : 1;
  }
  const failedSeed = seed + failedRun;
  console.log(`run ${failedRun + 1} violates a guarantee. Seed ${failedSeed}:\n`);
  modelOf(model).play(failedSeed, bug, (line) => console.log(`  ${line}`));
  const which = model === 'record' ? '' : ` --model ${model}`;
  const again = bug === undefined ? '' : ` --bug ${bug}`;
  console.log(`\nTo reproduce: npm run model --${which} --seed ${failedSeed} --runs 1${again}`);
  return bug === undefined ? 1 : 0;
}

/** Returns the number of the first run with a violation. */
async function runAll(plan: Omit<Share, 'first'>): Promise<number | undefined> {
  const startedAt = performance.now();
  let done = 0;
  let shownAt = startedAt;
  let failedRun: number | undefined;
  const workers: Worker[] = [];
  const ends: Promise<void>[] = [];
  for (let first = 0; first < plan.jobs; first++) {
    const share: Share = { ...plan, first };
    const worker = new Worker(new URL(import.meta.url), { workerData: share });
    workers.push(worker);
    ends.push(
      new Promise((resolve, reject) => {
        worker.on('error', reject);
        worker.on('exit', () => resolve());
        worker.on('message', (report: Report) => {
          if (report.kind === 'violation') {
            if (failedRun === undefined || report.run < failedRun) failedRun = report.run;
            for (const other of workers) void other.terminate();
          }
          if (report.kind !== 'progress') return;
          done += report.runs;
          const now = performance.now();
          if (now - shownAt < 5000) return;
          shownAt = now;
          const rate = Math.round(done / ((now - startedAt) / 1000));
          console.error(
            `${done.toLocaleString('en')} of ${plan.runs.toLocaleString('en')} runs, ${rate.toLocaleString('en')} a second`,
          );
        });
      }),
    );
  }
  await Promise.all(ends);
  return failedRun;
}

function work({ model, seed, runs, jobs, first, bug }: Share, notify: (report: Report) => void): void {
  const { play } = modelOf(model);
  let untold = 0;
  for (let run = first; run < runs; run += jobs) {
    if (play(seed + run, bug) !== undefined) {
      notify({ kind: 'violation', run });
      return;
    }
    if (++untold === runsPerReport) {
      notify({ kind: 'progress', runs: untold });
      untold = 0;
    }
  }
  notify({ kind: 'done' });
}

/** The name must already be validated. */
function modelOf(name: string): Model {
  return models[name] as Model;
}

function help(): string {
  const lines = Object.entries(models).map(
    ([name, { about, runs, bugs }]) =>
      `${name}: ${about}; ${runs.toLocaleString('en')} runs\n  bugs: ${bugs.join('\n        ')}`,
  );
  return `Executes random runs of a model until one violates a guarantee.

npm run model -- [flags]
  --model NAME  record (default), history, growing, consensus, regions or watch
  --runs N      the number of runs
  --seed N      the seed of the first run (default 1)
  --jobs N      the number of cores to use (default 2)
  --bug NAME    plants a bug, and fails if no run finds it
  --trace       executes only the run of --seed, and prints its events
  --measure     reports how many runs it takes to find each bug (or only --bug), on one core

${lines.join('\n\n')}`;
}

function wholeNumber(name: string, text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 1) {
    console.error(`--${name} must be a positive integer, got ${text}`);
    process.exit(2);
  }
  return value;
}
