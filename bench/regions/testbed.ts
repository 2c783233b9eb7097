/**
 * A filled multi-region cluster with clients in `eu`. The WAN proxies run in this process, so the clients run in others: one Go
 * program sends the gets and another sends the puts, both with default options.
 */

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Wan } from '../../src/dev/wan.ts';
import {
  RealCluster,
  type RealClusterOptions,
  type RealNode,
} from '../../test/support/clusters/real-cluster.ts';
import { root } from '../../tools/command.ts';
import { fill } from '../commands/load.ts';
import { totalCpuMicros } from '../profiling/server-usage.ts';
import type { CommandLine } from '../real-clients/install.ts';
import { drawKeys, type Job, LoadProgram } from '../real-clients/load-program.ts';
import { whole } from '../report/format.ts';
import { median } from '../report/median.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { serverOf } from '../targets/cluster-kindred.ts';
import { type RegionsOptions, roundTripMs, valueBytes } from './options.ts';
import { type Operation, type Phase, pooled } from './targets.ts';

/** What every measurement needs. */
export interface Setup {
  readonly session: Session;
  readonly options: RegionsOptions;
  /** Starts the Go load program. */
  readonly client: CommandLine;
}

export interface Shape {
  readonly name: string;
  readonly regions: Readonly<Record<string, number>>;
  readonly buckets: readonly object[];
  /** The bucket to fill and to measure. */
  readonly bucket: string;
  readonly isLinearizable: boolean;
}

const quantiles = 1_000;
const windowSeconds = 3;
const lagPollMs = 250;
const catchUpMsMax = 900_000;
/** `drawKeys` draws twice this many keys for each second. A job draws only what it needs, because drawing stalls the proxies. */
const callsPerDrawnSecond = 50_000;

export class Testbed {
  readonly nodes: RealCluster;
  readonly wan: Wan;
  /** All nodes, with the endpoints of `eu`. */
  readonly cluster: Cluster;
  readonly options: RegionsOptions;
  readonly #shape: Shape;
  readonly #programs: Readonly<Record<Operation, LoadProgram>>;
  /** The rate of gets, and also the rate of puts. */
  #perSecond = 0;

  private constructor(nodes: RealCluster, { options, client }: Setup, shape: Shape) {
    this.nodes = nodes;
    this.wan = nodes.wan;
    this.cluster = clusterOf(nodes.nodesIn('eu'), nodes.nodes);
    this.options = options;
    this.#shape = shape;
    const program = (): LoadProgram => new LoadProgram(client, 'kindred', this.cluster);
    this.#programs = { get: program(), put: program() };
  }

  static async start(setup: Setup, shape: Shape): Promise<Testbed> {
    notify(`starting and filling the ${shape.name} cluster`);
    const { regions, buckets } = shape;
    const nodes = await RealCluster.start({
      ...nodeOptions(setup.session, shape.name),
      regions,
      buckets,
    });
    const testbed = new Testbed(nodes, setup, shape);
    try {
      await testbed.#prepare();
    } catch (error) {
      await testbed[Symbol.asyncDispose]();
      throw error;
    }
    return testbed;
  }

  get putsPerSecond(): number {
    return this.#perSecond;
  }

  /** The bytes that have crossed the WAN in both directions, including heartbeats and HTTP/2 framing. */
  get wanBytes(): number {
    return this.wan.link('eu', 'us').bytes + this.wan.link('us', 'eu').bytes;
  }

  /** Sends the load at its fixed rate. */
  async run(seconds: number, putBucket: string = this.#shape.bucket): Promise<Phase> {
    const perSecond = this.#perSecond;
    const send = (operation: Operation, bucket: string): ReturnType<LoadProgram['run']> => {
      const job = this.#job(operation, (seconds * perSecond) / callsPerDrawnSecond);
      return this.#programs[operation].run({ ...job, bucket, seconds, perSecond, quantiles }, 0);
    };
    const [get, put] = await Promise.all([send('get', this.#shape.bucket), send('put', putBucket)]);
    for (const server of this.cluster.processes) server.assertRunning();
    const failures = get.failures + put.failures;
    const firstError = get.firstError || put.firstError;
    if (failures > 0) notify(`  ${failures} calls failed; the first: ${firstError}`);
    const latenciesMs = { get: get.quantilesMs ?? [], put: put.quantilesMs ?? [] };
    return { latenciesMs, failures, puts: Math.ceil(seconds * perSecond) };
  }

  /** Sends the load until `work` ends, in short windows. */
  async runUntil<Value>(work: Promise<Value>): Promise<[Value, Phase]> {
    let hasEnded = false;
    const end = (): void => {
      hasEnded = true;
    };
    work.then(end, end);
    const windows: Phase[] = [];
    while (!hasEnded) windows.push(await this.run(windowSeconds));
    return [await work, pooled(windows)];
  }

  /** Runs one phase with this round trip. The first moments are discarded, because the nodes adapt their timeouts. */
  async phase(rttMs: number, putBucket?: string, seconds: number = this.options.seconds): Promise<Phase> {
    this.wan.setRoundTrip(rttMs);
    await this.run(this.options.seconds / 5, putBucket);
    const phase = await this.run(seconds, putBucket);
    this.wan.setRoundTrip(roundTripMs);
    return phase;
  }

  /** Returns the largest lag that any node reports. */
  async lagSeconds(): Promise<number> {
    const lags = await Promise.all(
      this.nodes.nodes.map(async ({ id, topology }) => {
        const { regionStatus } = await topology.getTopology({}, { signal: AbortSignal.timeout(30_000) });
        if (regionStatus === undefined) throw new Error(`${id} reports no region status`);
        return regionStatus.lags.map(({ lag }) =>
          lag === undefined ? Number.POSITIVE_INFINITY : Number(lag.seconds) + lag.nanos / 1e9,
        );
      }),
    );
    return Math.max(...lags.flat());
  }

  /** Waits until every node has proven that it holds all writes made before this call. Returns the wait in seconds. */
  async caughtUp(): Promise<number> {
    const startMs = performance.now();
    for (;;) {
      const waitedMs = performance.now() - startMs;
      const lagSeconds = await this.lagSeconds();
      if (lagSeconds * 1000 < waitedMs) return waitedMs / 1000;
      if (waitedMs > catchUpMsMax)
        throw new Error(`the lag is still ${lagSeconds.toFixed(0)} s after ${catchUpMsMax / 1000} s`);
      await sleep(lagPollMs);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const program of Object.values(this.#programs)) program[Symbol.dispose]();
    await this.nodes[Symbol.asyncDispose]();
  }

  /** Fills the bucket, and derives the rate from the peak throughput without delay. The first peak run only warms up. */
  async #prepare(): Promise<void> {
    const { keys, seconds, rounds, loadPercent } = this.options;
    const { name, bucket, isLinearizable } = this.#shape;
    await fill(this.cluster, {
      target: 'kindred',
      keys,
      valueBytes,
      bucket,
      acceptsAnyLevel: !isLinearizable,
    });
    const peaks: number[] = [];
    for (let round = 0; round <= rounds; round++) {
      const job = { ...this.#job('put', seconds), bucket, seconds, callers: 64, putPercent: 50 };
      peaks.push((await this.#programs.put.run(job)).perSecond);
    }
    const peak = median(peaks.slice(1));
    this.#perSecond = Math.max(1, Math.round((peak * loadPercent) / 100 / 2));
    await this.caughtUp();
    const [cpuBefore, startMs] = [totalCpuMicros(this.cluster), performance.now()];
    await this.run(seconds);
    const cores = (totalCpuMicros(this.cluster) - cpuBefore) / 1000 / (performance.now() - startMs);
    say(
      `${name}: ${whole(keys)} keys, peak ${whole(peak)} calls/s; ${whole(this.#perSecond)} gets and as many puts ` +
        `per second keep ${cores.toFixed(2)} cores busy in the nodes`,
    );
    this.wan.setRoundTrip(roundTripMs);
  }

  #job(operation: Operation, drawnSeconds: number): Omit<Job, 'bucket' | 'seconds'> {
    const directory = join(this.nodes.directory, operation);
    mkdirSync(directory, { recursive: true });
    const keysPath = drawKeys(directory, 'uniform', { keys: this.options.keys, seconds: drawnSeconds });
    const putPercent = operation === 'put' ? 100 : 0;
    return { keysPath, putPercent, valueBytes, filledValueBytes: valueBytes, callers: 0, perSecond: 0 };
  }
}

/** Runs the nodes as users do, with their data in the session's directory. */
export function nodeOptions(session: Session, name: string): RealClusterOptions {
  const directory = join(session.directory, name);
  mkdirSync(directory, { recursive: true });
  return {
    directory,
    engine: session.engine,
    program: join(root, 'bin/kindred.js'),
    readyWithinMs: 300_000,
    productDefaults: true,
  };
}

export function clusterOf(called: readonly RealNode[], all: readonly RealNode[]): Cluster {
  return {
    endpoints: called.map(({ host, ports }) => `${host}:${ports.client}`),
    processes: all.map(serverOf),
  };
}
