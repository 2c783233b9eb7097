/** Runs one row once: prepares the keys, checks the responses, applies the load and samples the servers' CPU time. */

import { Durability } from '../src/gen/kindred/v1/types.ts';
import { fill } from './commands/load.ts';
import { startDriver } from './load/driver.ts';
import type { LoadJob } from './load/load-job.ts';
import type { UnaryClients } from './load/unary-call.ts';
import { BusyError, runH2load, type Worker } from './load/unary-driver.ts';
import { epochMs, type Measurement, measurementOf, type Samples, type Window } from './measurement.ts';
import { cpuPerSecond } from './profiling/cpu-time.ts';
import type { PipelineRow, Row, UnaryRow } from './report/rows.ts';
import type { Cluster } from './targets/cluster.ts';

export interface MeasureDependencies {
  readonly clients: UnaryClients;
  /** The directory for h2load's files. */
  readonly directory: string;
}

export interface MeasureOptions {
  /** The time under load before the window, for opening connections and JIT compilation. */
  readonly warmUpMs: number;
  readonly windowMs: number;
  /** The total number of connections across all nodes. */
  readonly lanes: number;
  /** Calls in flight on each connection. */
  readonly streams: number;
  readonly unaryDriver: 'h2load' | 'grpc-js';
}

/** Rejects if a server has exited or the responses are not OK. */
export async function measure(
  row: Row,
  cluster: Cluster,
  dependencies: MeasureDependencies,
  options: MeasureOptions,
): Promise<Measurement> {
  const [samples, cpu] = await loadOnce(row, cluster, dependencies, options, attemptsMax);
  for (const server of cluster.processes) server.assertRunning();
  return measurementOf(samples, cpu, options.windowMs);
}

/** If the machine is too busy, the measurement is retried with more time. */
const attemptsMax = 4;

async function loadOnce(
  row: Row,
  cluster: Cluster,
  dependencies: MeasureDependencies,
  options: MeasureOptions,
  attemptsLeft: number,
): Promise<[Samples, number[] | undefined]> {
  const load =
    row.kind === 'unary'
      ? await prepareUnary(row, cluster, dependencies, options)
      : await preparePipeline(row, cluster);
  const fromMs = epochMs() + options.warmUpMs;
  const window = { fromMs, untilMs: fromMs + options.windowMs };
  try {
    return await Promise.all([load(window), cpuPerSecond(cluster, window)]);
  } catch (error) {
    if (!(error instanceof BusyError) || attemptsLeft === 1) throw error;
    const longer = { ...options, warmUpMs: options.warmUpMs * 2 };
    return loadOnce(row, cluster, dependencies, longer, attemptsLeft - 1);
  }
}

type Load = (window: Window) => Promise<Samples>;

async function prepareUnary(
  row: UnaryRow,
  cluster: Cluster,
  { clients, directory }: MeasureDependencies,
  options: MeasureOptions,
): Promise<Load> {
  const endpoints = row.through === 'all' ? cluster.endpoints : cluster.endpoints.slice(0, 1);
  const workers = await Promise.all(
    Array.from({ length: options.lanes }, async (_, index): Promise<Worker> => {
      const endpoint = endpoints[index % endpoints.length] as string;
      if (row.prepare !== undefined) await clients.call(endpoint, row.prepare(index));
      const request = row.request(index);
      const response = await clients.call(endpoint, request);
      return { endpoint, request, responseBytes: response.length };
    }),
  );
  const { streams } = options;
  if (options.unaryDriver === 'h2load')
    return (window) => runH2load({ lanes: workers, streams, window }, { directory });
  const sent = workers.map(({ endpoint, request }) => ({ endpoint, ...request }));
  const driver = await startDriver({ kind: 'unary', lanes: sent, streams });
  return (window) => driver.run(window);
}

/** The value sizes whose pipeline keys have already been written to each cluster. */
const filled = new WeakMap<Cluster, Set<number>>();

async function preparePipeline(row: PipelineRow, cluster: Cluster): Promise<Load> {
  const { level, valueBytes, keys, inFlight, operation } = row;
  const job: LoadJob = {
    kind: 'load',
    target: 'kindred-pipeline',
    endpoints: cluster.endpoints,
    connections: cluster.endpoints.length,
    arrivals: { kind: 'closed', inFlight },
    mix: { shares: operation === 'put' ? { update: 1 } : { read: 1 }, distribution: 'uniform' },
    keys,
    valueBytes,
    readLevel: level,
    writeLevel: level,
    durability: Durability.DURABILITY_SYNC_QUORUM,
  };
  const sizes = filled.get(cluster) ?? new Set();
  filled.set(cluster, sizes);
  if (!sizes.has(valueBytes)) {
    await fill(cluster, { target: 'kindred', keys, valueBytes });
    sizes.add(valueBytes);
  }
  const driver = await startDriver(job);
  return (window) => driver.run(window);
}
