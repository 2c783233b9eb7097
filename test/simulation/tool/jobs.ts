/** Distributes seeds to worker processes in small batches. A worker that dies or hangs fails its current seed. */

import { type ChildProcess, fork } from 'node:child_process';
import type { RunCounts } from '../seed-result.ts';
import { seedProcessEnvironment, seedProcessFlags } from './process-options.ts';
import type { SeedOrder, SeedReport } from './seed-process.ts';

export interface JobsOptions {
  readonly first: number;
  readonly seeds: number;
  readonly jobs: number;
  /** The worker's entry point. */
  readonly program: URL;
  readonly arguments: readonly string[];
  /** A seed that takes longer than this is considered hung. */
  readonly hangMs: number;
  readonly stories: (failures: number) => boolean;
  /** Called once per seed, in order of completion. Return false to stop starting seeds. */
  readonly onReport: (report: SeedReport) => boolean;
}

/** A running campaign. */
export interface Jobs {
  /** Resolves when all workers have exited. Rejects if a worker fails to start. */
  readonly ended: Promise<void>;
  /** Stops the workers and discards the seeds in progress. */
  cancel(): void;
}

/** Small batches let the workers finish at about the same time. */
const orderMax = 8;

const nothing: RunCounts = {
  operations: 0,
  acknowledged: 0,
  unknown: 0,
  notApplied: 0,
  reads: 0,
  failedReads: 0,
  faults: 0,
  events: 0,
  restarts: 0,
  hintsDelivered: 0,
  comparisons: 0,
  keysRepaired: 0,
  collected: 0,
  keysClosed: 0,
};

export function startJobs(options: JobsOptions): Jobs {
  const { first, seeds, jobs } = options;
  const children = new Set<ChildProcess>();
  const last = first + seeds - 1;
  let next = first;
  let failures = 0;
  let isOver = false;

  function takeOrder(): SeedOrder {
    const left = last - next + 1;
    const size = isOver ? 0 : Math.min(orderMax, Math.ceil(left / (2 * jobs)));
    const taken = Array.from({ length: Math.max(0, size) }, (_, index) => next + index);
    next += taken.length;
    return { seeds: taken, stories: options.stories(failures) };
  }

  function cancel(): void {
    isOver = true;
    for (const child of children) child.kill('SIGKILL');
  }

  function report(one: SeedReport): void {
    if (one.violations.length > 0 || one.crash !== undefined) failures++;
    if (!options.onReport(one)) cancel();
  }

  /** Runs one worker until it exits. Returns the unfinished seeds of its last batch. */
  function runProcess(order: SeedOrder): Promise<readonly number[]> {
    return new Promise((resolve, reject) => {
      const child = fork(options.program, [...options.arguments], {
        execArgv: [...seedProcessFlags, ...process.execArgv],
        env: seedProcessEnvironment,
        serialization: 'advanced',
        stdio: ['ignore', 'inherit', 'pipe', 'ipc'],
      });
      children.add(child);
      let waiting = [...order.seeds];
      let stderr = '';
      let hasReported = false;
      let problem: string | undefined;
      let watch: NodeJS.Timeout | undefined;
      const poll = (): void => {
        clearTimeout(watch);
        watch = setTimeout(() => {
          problem = `timed out after ${options.hangMs / 1000} s`;
          child.kill('SIGKILL');
        }, options.hangMs);
      };
      child.stderr?.setEncoding('utf8').on('data', (text: string) => {
        stderr = (stderr + text).slice(-4000);
      });
      child.on('message', (one: SeedReport) => {
        // Reports may still arrive after cancellation.
        if (isOver) return;
        hasReported = true;
        poll();
        waiting = waiting.filter((seed) => seed !== one.seed);
        report(one);
        if (waiting.length > 0 || isOver) return;
        const more = takeOrder();
        waiting = [...more.seeds];
        // An empty batch makes the worker exit. If the parent disconnected instead, it would miss the exit.
        child.send(more);
      });
      child.once('error', reject);
      child.once('close', (code, signal) => {
        clearTimeout(watch);
        children.delete(child);
        const [seed, ...rest] = waiting;
        if (seed === undefined || isOver) return resolve([]);
        if (!hasReported && problem === undefined && signal === null)
          return reject(
            new Error(stderr.trim() || `the process exited with code ${code} before its first seed`),
          );
        const how = problem ?? `crashed its process (${signal ?? `exit code ${code}`}): ${stderr.trim()}`;
        report({
          seed,
          hash: '-',
          violations: [],
          crash: `seed ${seed} ${how}`,
          counts: nothing,
          virtualMs: 0,
          cpuMs: 0,
        });
        resolve(rest);
      });
      poll();
      child.send(order);
    });
  }

  async function work(): Promise<void> {
    for (let order = takeOrder(); order.seeds.length > 0; ) {
      const left = await runProcess(order);
      order = left.length > 0 && !isOver ? { ...order, seeds: left } : takeOrder();
    }
  }

  const ended = Promise.all(Array.from({ length: jobs }, work)).then(
    () => {},
    (error: unknown) => {
      cancel();
      throw error;
    },
  );
  return { ended, cancel };
}
