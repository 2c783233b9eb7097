/** Preloads a cluster, measures its peak throughput and applies a steady load. A separate process keeps the latencies accurate. */

import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { fill, plainLoad } from '../../bench/commands/load.ts';
import { startDriver } from '../../bench/load/driver.ts';
import { keyName } from '../../bench/load/request-template.ts';
import { epochMs } from '../../bench/measurement.ts';
import { endWithThisProcess } from '../../bench/targets/child-processes.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { untilInSync } from './replica-comparison.ts';
import type { ResponseLog } from './response-log.ts';
import type { SteadyJob, SteadyOrder } from './steady-load-process.ts';

const program = fileURLToPath(new URL('steady-load-process.ts', import.meta.url));
const connections = 12;
const inFlight = 16;
/** Newly started nodes need a JIT warm-up. */
const warmUpMs = 3_000;
const sampledKeys = 2_000;
const levelWithinMs = 900_000;

export interface SteadyLoadOptions {
  readonly keys: number;
  readonly valueBytes: number;
}

export class SteadyLoad {
  readonly #options: SteadyLoadOptions;
  readonly #process: ChildProcess;

  constructor(options: SteadyLoadOptions) {
    this.#options = options;
    this.#process = fork(program, {
      serialization: 'advanced',
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    });
    endWithThisProcess(this.#process);
  }

  /**
   * Writes every key once and waits until the replicas are in sync. A busy node may miss some writes, and their repair would
   * distort later measurements.
   */
  async fill(nodes: readonly RealNode[]): Promise<void> {
    const { keys, valueBytes } = this.#options;
    await fill({ endpoints: endpointsOf(nodes) }, { target: 'kindred', ...this.#options });
    const step = Math.max(1, Math.floor(keys / sampledKeys));
    const sample = Array.from({ length: Math.floor(keys / step) }, (_, index) =>
      Buffer.from(keyName(valueBytes, index * step)),
    );
    await untilInSync(nodes, sample, levelWithinMs);
  }

  /** Returns the peak operations per second, with equal numbers of reads and writes. */
  async peak(nodes: readonly RealNode[], windowMs: number): Promise<number> {
    const driver = await startDriver({
      ...plainLoad,
      ...this.#options,
      kind: 'load',
      target: 'kindred',
      endpoints: endpointsOf(nodes),
      connections,
      mix: { shares: { read: 0.5, update: 0.5 }, distribution: 'uniform' },
      arrivals: { kind: 'closed', inFlight },
    });
    const fromMs = epochMs() + warmUpMs;
    const { operations } = await driver.run({ fromMs, untilMs: fromMs + windowMs });
    return (1000 * operations) / windowMs;
  }

  async begin(nodes: readonly RealNode[], perSecond: number): Promise<void> {
    await this.#ask({ kind: 'begin', job: this.#jobFor(nodes), perSecond });
  }

  /** Updates the clients' list of nodes. */
  follow(nodes: readonly RealNode[]): void {
    this.#process.send({ kind: 'endpoints', endpoints: endpointsOf(nodes) } satisfies SteadyOrder);
  }

  async end(): Promise<ResponseLog> {
    return (await this.#ask({ kind: 'end' })) as ResponseLog;
  }

  /** Reads every preloaded key at QUORUM, and returns the number of missing keys. */
  async countGone(nodes: readonly RealNode[]): Promise<number> {
    return (await this.#ask({ kind: 'read-all', job: this.#jobFor(nodes) })) as number;
  }

  [Symbol.dispose](): void {
    this.#process.kill('SIGKILL');
  }

  #jobFor(nodes: readonly RealNode[]): SteadyJob {
    return { ...this.#options, endpoints: endpointsOf(nodes) };
  }

  async #ask(order: SteadyOrder): Promise<unknown> {
    const ended = new AbortController();
    const gone = once(this.#process, 'exit', { signal: ended.signal }).then(() => {
      throw new Error('the load process has exited');
    });
    this.#process.send(order);
    try {
      const [response] = await Promise.race([once(this.#process, 'message', { signal: ended.signal }), gone]);
      return response;
    } finally {
      ended.abort();
      gone.catch(() => {});
    }
  }
}

function endpointsOf(nodes: readonly RealNode[]): readonly string[] {
  return nodes.map(({ address }) => address);
}
