/**
 * Sends load through Cassandra's Java driver, because the built-in generator doesn't speak CQL. All loads share one process,
 * because a cold JVM is several times slower.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { cassandraClassPath, java } from '../targets/cassandra-jars.ts';
import { endWithThisProcess } from '../targets/child-processes.ts';
import type { ClusterDriver } from '../targets/cluster.ts';
import type { Driver } from './driver.ts';
import { keyChooser } from './key-chooser.ts';
import type { LoadJob, LoadSamples } from './load-job.ts';

/** The results that the process reports. Its CPU time covers only the window. */
interface CassandraFigures {
  readonly operations: number;
  readonly p50Ms: number;
  readonly p90Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
  readonly cpuMicros: number;
  readonly failures: Readonly<Record<string, number>>;
}

const heap = '512m';
/** The size of the sample that the process draws from if keys aren't uniform. */
const sampleKeys = 500_000;

const levels: Readonly<Partial<Record<ConsistencyLevel, string>>> = {
  [ConsistencyLevel.CONSISTENCY_LEVEL_ONE]: 'ONE',
  [ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM]: 'QUORUM',
  [ConsistencyLevel.CONSISTENCY_LEVEL_ALL]: 'ALL',
};

/** Resolves when every node sees all nodes as up and normal (UN) and the table exists. */
export async function startCassandraDriver(options: {
  readonly endpoints: readonly string[];
  readonly jmxPorts: readonly number[];
  readonly logbackPath: string;
}): Promise<ClusterDriver> {
  const { endpoints, jmxPorts, logbackPath } = options;
  const child = spawn(
    java(),
    [
      `-Xmx${heap}`,
      `-Dlogback.configurationFile=${logbackPath}`,
      ...['-cp', cassandraClassPath, 'io.kindred.bench.cassandra.LoadProcess'],
      endpoints.join(','),
      jmxPorts.join(','),
    ],
    { stdio: ['pipe', 'pipe', 'inherit'] },
  );
  endWithThisProcess(child);
  const process = new LoadProcess(child);
  await process.line();
  return process;
}

class LoadProcess implements ClusterDriver {
  readonly #child: ChildProcess;
  readonly #lines: AsyncIterator<string>;
  #ended = false;

  constructor(child: ChildProcess) {
    this.#child = child;
    child.once('exit', () => {
      this.#ended = true;
    });
    child.once('error', () => {
      this.#ended = true;
    });
    // Ignore failed writes to a process that has exited, because `line` reports the exit.
    child.stdin?.on('error', () => {});
    this.#lines = createInterface({ input: child.stdout as NodeJS.ReadableStream })[Symbol.asyncIterator]();
  }

  async open(job: LoadJob): Promise<Driver<LoadSamples>> {
    await this.#response(openLine(job));
    return {
      run: async (window) => {
        const line = window === undefined ? 'once' : `run ${window.fromMs} ${window.untilMs}`;
        return samplesOf(job, JSON.parse(await this.#response(line)) as CassandraFigures);
      },
    };
  }

  async stop(): Promise<void> {
    if (this.#ended) return;
    const exit = once(this.#child, 'exit');
    this.#child.kill('SIGKILL');
    await exit;
  }

  /** Returns the next line of output. Rejects if the process has exited, in which case the reason is on stderr. */
  async line(): Promise<string> {
    const { done, value } = await this.#lines.next();
    if (done === true) throw new Error('the Cassandra load process has exited');
    return value;
  }

  #response(line: string): Promise<string> {
    this.#child.stdin?.write(`${line}\n`);
    return this.line();
  }
}

function openLine({ mix, readLevel, writeLevel, arrivals, connections, keys, valueBytes }: LoadJob): string {
  const { read = 0, update = 0 } = mix.shares;
  if (arrivals.kind === 'open' || read + update !== 1)
    throw new Error('the Cassandra driver supports only a closed loop of puts and gets');
  const putShare = arrivals.kind === 'each-once' ? 1 : update;
  const [getLevel, putLevel] = [levels[readLevel], levels[writeLevel]];
  if (getLevel === undefined || putLevel === undefined)
    throw new Error('the Cassandra driver supports only the levels ONE, QUORUM and ALL');
  const inFlight = arrivals.inFlight * connections;
  const chooser = keyChooser(mix.distribution, keys, Math.random);
  const sample = Array.from({ length: mix.distribution === 'uniform' ? 0 : sampleKeys }, () =>
    chooser.next(),
  );
  return ['open', putShare, getLevel, putLevel, connections, inFlight, keys, valueBytes, ...sample].join(' ');
}

function samplesOf({ mix }: LoadJob, figures: CassandraFigures): LoadSamples {
  const { operations, p50Ms, p90Ms, p99Ms, p999Ms, maxMs, cpuMicros, failures } = figures;
  const kind = mix.shares.read === undefined ? 'update' : 'read';
  return {
    operations,
    failures: Object.values(failures).reduce((sum, count) => sum + count, 0),
    firstFailure: Object.keys(failures)[0],
    ...{ p50Ms, p90Ms, p99Ms, p999Ms, maxMs },
    byKind: Object.keys(mix.shares).length > 1 ? {} : { [kind]: { operations, p50Ms, p99Ms } },
    failuresByCode: failures,
    // A closed loop never sheds operations.
    shed: 0,
    sendLagP99Ms: 0,
    generatorCpuMicros: operations === 0 ? 0 : cpuMicros / operations,
  };
}
