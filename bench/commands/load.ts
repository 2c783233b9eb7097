/** Runs the built-in load generator against a cluster, and samples the servers' CPU time. */

import { ConsistencyLevel, Durability } from '../../src/gen/kindred/v1/types.ts';
import { type Driver, startDriver } from '../load/driver.ts';
import { prepareLoad } from '../load/load-generator.ts';
import { type LoadJob, type LoadSamples, txnOperations } from '../load/load-job.ts';
import { epochMs, type Measurement, measurementOf } from '../measurement.ts';
import { cpuPerSecond } from '../profiling/cpu-time.ts';
import type { Cluster } from '../targets/cluster.ts';

export type LoadSpec = Omit<LoadJob, 'kind' | 'endpoints'>;

export interface LoadTimes {
  readonly warmUpMs: number;
  readonly windowMs: number;
}

export type LoadFigures = LoadSamples & Measurement;

/** The base for other loads: etcd's guarantees, 100-byte values and uniformly chosen keys. */
export const plainLoad: Omit<LoadSpec, 'target' | 'arrivals' | 'connections'> = {
  mix: { shares: { read: 1 }, distribution: 'uniform' },
  keys: 10_000,
  valueBytes: 100,
  readLevel: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM,
  writeLevel: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM,
  durability: Durability.DURABILITY_SYNC_QUORUM,
};

/** Rejects if a server has exited. Failed operations are reported in the result. */
export async function load(cluster: Cluster, spec: LoadSpec, times: LoadTimes): Promise<LoadFigures> {
  const [figures] = await loadTogether(cluster, [spec], times);
  return figures as LoadFigures;
}

/**
 * Runs several loads in one window. The window opens when all generators are ready, because each needs a second of CPU to start.
 */
export async function loadTogether(
  cluster: Cluster,
  specs: readonly LoadSpec[],
  times: LoadTimes,
): Promise<readonly LoadFigures[]> {
  const drivers: Driver<LoadSamples>[] = [];
  for (const spec of specs) drivers.push(await openDriver(cluster, spec));
  return await measured(cluster, drivers, times);
}

/** Like `load`, but the generator runs in this process. It stays compiled, and so suits many short windows. */
export async function loadFromHere(cluster: Cluster, spec: LoadSpec, times: LoadTimes): Promise<LoadFigures> {
  const run = await prepareLoad({ ...spec, kind: 'load', endpoints: cluster.endpoints });
  const [figures] = await measured(cluster, [{ run }], times);
  return figures as LoadFigures;
}

async function measured(
  cluster: Cluster,
  drivers: readonly Driver<LoadSamples>[],
  times: LoadTimes,
): Promise<readonly LoadFigures[]> {
  const fromMs = epochMs() + times.warmUpMs;
  const window = { fromMs, untilMs: fromMs + times.windowMs };
  const cpu = cpuPerSecond(cluster, window);
  const samples = await Promise.all(drivers.map((driver) => driver.run(window)));
  const cpuNow = await cpu;
  for (const server of cluster.processes) server.assertRunning();
  return samples.map((each) => measurementOf(each, cpuNow, times.windowMs));
}

function openDriver(cluster: Pick<Cluster, 'endpoints'>, spec: LoadSpec): Promise<Driver<LoadSamples>> {
  return startDriver({ ...spec, kind: 'load', endpoints: cluster.endpoints });
}

export interface FillSpec extends Pick<LoadSpec, 'target' | 'keys' | 'valueBytes' | 'bucket'> {
  /** Set this if `bucket` is not linearizable, so that the writes can skip fsync and reach every replica. */
  readonly acceptsAnyLevel?: boolean;
  /** Receives the number of keys written so far, after each million. */
  readonly onProgress?: (keys: number) => void;
}

/** Writes every key once, using the system's cheapest method. Throws if a write keeps failing. */
export async function fill(cluster: Pick<Cluster, 'endpoints'>, spec: FillSpec): Promise<void> {
  // A failed write repeats only its own range.
  for (let from = 0; from < spec.keys; from += fillRangeKeys) {
    const keys = Math.min(spec.keys, from + fillRangeKeys);
    await fillRange(cluster, { ...spec, keys }, from);
    spec.onProgress?.(keys);
  }
}

async function fillRange(cluster: Pick<Cluster, 'endpoints'>, spec: FillSpec, from: number): Promise<void> {
  const { target, keys, valueBytes, bucket } = spec;
  // etcd limits requests to 1.5 MiB.
  const fitsTxn = valueBytes * txnOperations <= 2 ** 20;
  const cheapest = { kindred: 'kindred-pipeline', etcd: fitsTxn ? 'etcd-txn' : 'etcd' } as const;
  // A cold leader would stall under more calls, and the measurement would start with scattered leaders.
  let inFlight = Math.min(inFlightOf(target, valueBytes), bucket === 'linearizable' ? 48 : Infinity);
  for (let attempt = 1; ; attempt++) {
    const driver = await openDriver(cluster, {
      ...plainLoad,
      connections: cluster.endpoints.length,
      target: target === 'kindred' || target === 'etcd' ? cheapest[target] : target,
      keys,
      valueBytes,
      // Write to all replicas, so that a read at ONE finds the key on any node. Skip fsync, because a crashed run is discarded.
      writeLevel: ConsistencyLevel.CONSISTENCY_LEVEL_ALL,
      durability: Durability.DURABILITY_BUFFERED,
      ...(bucket !== undefined && { bucket }),
      // Linearizable buckets accept no other level.
      ...(bucket !== undefined &&
        spec.acceptsAnyLevel !== true && {
          writeLevel: plainLoad.writeLevel,
          durability: plainLoad.durability,
        }),
      arrivals: { kind: 'each-once', inFlight, from },
    });
    const { operations, failuresByCode } = await driver.run(undefined);
    if (operations >= keys - from) return;
    if (attempt === fillAttemptsMax) {
      throw new Error(
        `${target}: ${keys - from - operations} of ${keys - from} initial puts of ${valueBytes} bytes failed: ${JSON.stringify(failuresByCode)}`,
      );
    }
    // A very busy machine can't handle this much concurrency.
    inFlight = Math.max(1, Math.floor(inFlight / 4));
  }
}

const fillAttemptsMax = 4;
const fillRangeKeys = 1_000_000;

/** Returns enough concurrency to saturate the server without filling its memory with values. */
function inFlightOf(target: LoadJob['target'], valueBytes: number): number {
  const most = target.startsWith('etcd') ? 8 : 512;
  return Math.max(4, Math.min(most, Math.floor(2 ** 21 / valueBytes)));
}
