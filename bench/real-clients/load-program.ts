/** Runs one client library in its own process, and measures its jobs together with the servers' CPU time and memory. */

import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { keyChooser } from '../load/key-chooser.ts';
import { keyName } from '../load/request-template.ts';
import { loadIntoPageCache } from '../profiling/page-cache.ts';
import { peak, totalCpuMicros, untilIdle, withMemory } from '../profiling/server-usage.ts';
import { median } from '../report/median.ts';
import { notify } from '../session.ts';
import { endWithThisProcess } from '../targets/child-processes.ts';
import type { Cluster } from '../targets/cluster.ts';
import type { CommandLine } from './install.ts';
import type { ClientJob, ClientResult, Timeline } from './typescript/main.ts';

/** Only the Go program supports direct routing, a shared pipeline, stubs and Cassandra. */
export type StoreName =
  | 'kindred'
  | 'kindred-routed'
  | 'kindred-unrouted'
  | 'kindred-unary'
  | 'kindred-pipeline'
  | 'kindred-stub'
  | 'etcd-stub'
  | 'etcd'
  | 'cassandra';

export interface Job extends Omit<ClientJob, 'keyPrefix'> {
  /** The size of the values that the bucket was filled with, which selects the keys. Defaults to `storedValueBytes`. */
  readonly filledValueBytes?: number;
  /** Times the calls of `perSecond` from when they start. Otherwise, the timer's delay would make two stores look more alike. */
  readonly timesFromStart?: boolean;
}

/** The result of one job. Server CPU and memory are NaN without /proc. */
export interface Figures {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** The CPU time of all nodes per call, including the background work that follows the job. */
  readonly serverMicros: number;
  readonly clientMicros: number;
  /** The peak anonymous memory of the largest node during the job. */
  readonly nodeMiB: number;
  /** Like `nodeMiB`, but includes the resident pages of mapped files. */
  readonly residentMiB: number;
  readonly failures: number;
  readonly firstError: string;
  /** See `ClientJob.quantiles`. */
  readonly quantilesMs?: readonly number[];
}

/** The size of the values that the stores are filled with. */
export const storedValueBytes = 100;
/** More than any client reaches, so that a job doesn't repeat its sequence of keys. */
const callsPerSecondMax = 100_000;
/** etcd's clients have no default deadline. */
const overtimeMsMax = 120_000;
const warmUpJobsMax = 5;
const warmUpGainMin = 1.05;

export class LoadProgram {
  readonly #name: string;
  readonly #cluster: Cluster;
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  readonly #closed: Promise<unknown>;
  #errors = '';

  constructor([program, ...args]: CommandLine, store: StoreName, cluster: Cluster) {
    this.#name = [program, ...args, store].join(' ');
    this.#cluster = cluster;
    const child = spawn(program, [...args, store, cluster.endpoints.join(',')]);
    endWithThisProcess(child);
    const record = (text: unknown): void => {
      this.#errors = `${this.#errors}${text}`.slice(-2_000);
    };
    child.stderr.on('data', record);
    child.stdin.on('error', record);
    child.on('error', record);
    this.#child = child;
    this.#closed = new Promise((resolve) => child.once('close', resolve));
    this.#lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  }

  /**
   * Runs the job, and then waits until the servers are nearly idle, so that deferred work such as compaction is charged to this job
   * and doesn't slow down the next one. Rejects if the program or a server exits, or if the job hangs. Failed calls are reported in
   * the result.
   */
  async run(job: Job, idleSecondsMax = 3): Promise<Figures & Pick<ClientResult, 'calls' | 'requests'>> {
    const cluster = this.#cluster;
    if (cluster.cachedDirectory !== undefined) await loadIntoPageCache(cluster.cachedDirectory);
    const cpuBefore = totalCpuMicros(cluster);
    const [result, samples] = await withMemory(cluster, this.#send(job));
    await untilIdle(cluster, idleSecondsMax);
    const { calls, seconds, cpuMicros, endedMs: _, ...rest } = result;
    return {
      ...rest,
      calls,
      perSecond: calls / seconds,
      serverMicros: (totalCpuMicros(cluster) - cpuBefore) / calls,
      clientMicros: cpuMicros / calls,
      nodeMiB: peak(samples.flat(), 'anonymousMiB'),
      residentMiB: peak(samples.flat(), 'residentMiB'),
    };
  }

  /** Runs a job that has `operations`, without measuring the servers. */
  timeline(job: Job): Promise<Timeline> {
    return this.#send(job);
  }

  /** Repeats an unmeasured job of gets and puts until its rate stops rising. A slow machine needs longer to compile the hot code. */
  async warmUp(directory: string, load: UniformLoad): Promise<void> {
    for (let jobs = 0, before = 0; jobs < warmUpJobsMax; jobs++) {
      const { perSecond, failures, firstError } = await this.run(uniformJob(directory, load));
      if (failures > 0)
        notify(`${this.#name}: ${failures} calls failed during the warm-up; the first: ${firstError}`);
      if (perSecond < before * warmUpGainMin) return;
      before = perSecond;
    }
  }

  [Symbol.dispose](): void {
    this.#child.kill('SIGKILL');
  }

  async #send(job: Job): Promise<ClientResult> {
    const keyPrefix = keyName(job.filledValueBytes ?? storedValueBytes, 0).slice(0, -8);
    const timer = setTimeout(
      () => {
        this.#errors += `\nits calls did not return within ${overtimeMsMax / 1000} s`;
        this.#child.kill('SIGKILL');
      },
      job.seconds * 1000 + overtimeMsMax,
    );
    this.#child.stdin.write(`${JSON.stringify({ ...job, keyPrefix })}\n`);
    const line = await this.#lines.next();
    clearTimeout(timer);
    if (line.done !== true) return JSON.parse(line.value);
    await this.#closed;
    for (const server of this.#cluster.processes) server.assertRunning();
    throw new Error(`the load program stopped: ${this.#name}\n${this.#errors}`);
  }
}

/** Writes a new random sequence of key numbers, and returns its path. Every language therefore uses the same distributions. */
export function drawKeys(
  directory: string,
  distribution: 'uniform' | 'zipfian',
  { keys, seconds }: { readonly keys: number; readonly seconds: number },
): string {
  const chooser = keyChooser(distribution, keys, Math.random);
  const numbers = Buffer.alloc(4 * Math.ceil(seconds * callsPerSecondMax));
  for (let at = 0; at < numbers.length; at += 4) numbers.writeUInt32LE(chooser.next(), at);
  const path = join(directory, `keys-${keys}`);
  writeFileSync(path, numbers);
  return path;
}

export interface UniformLoad extends Pick<Job, 'bucket' | 'seconds'> {
  readonly keys: number;
  /** Defaults to 50. */
  readonly putPercent?: number;
}

/** Returns a job for 64 callers, with a new sequence of uniformly chosen keys. */
export function uniformJob(directory: string, load: UniformLoad): Job {
  const { bucket, seconds, putPercent = 50 } = load;
  const keysPath = drawKeys(directory, 'uniform', load);
  return { bucket, seconds, putPercent, keysPath, callers: 64, perSecond: 0, valueBytes: storedValueBytes };
}

/** Takes the maximum of the memory and the median of each other figure, and adds up the failures. */
export function medianFigures(rounds: readonly Figures[]): Figures {
  const of = (name: Exclude<keyof Figures, 'firstError' | 'quantilesMs'>): number =>
    median(rounds.map((each) => each[name]));
  return {
    perSecond: of('perSecond'),
    p50Ms: of('p50Ms'),
    p99Ms: of('p99Ms'),
    serverMicros: of('serverMicros'),
    clientMicros: of('clientMicros'),
    nodeMiB: Math.max(...rounds.map(({ nodeMiB }) => nodeMiB)),
    residentMiB: Math.max(...rounds.map(({ residentMiB }) => residentMiB)),
    failures: rounds.reduce((sum, { failures }) => sum + failures, 0),
    firstError: rounds.find(({ failures }) => failures > 0)?.firstError ?? '',
  };
}
