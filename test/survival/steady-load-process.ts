/**
 * The entry point of the steady-load process, which sends open-loop reads and writes at a fixed rate. The parent can update the
 * list of nodes at any time.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { plainLoad } from '../../bench/commands/load.ts';
import { seededRandom } from '../../bench/load/key-chooser.ts';
import type { LoadJob } from '../../bench/load/load-job.ts';
import { openPipelineWorker } from '../../bench/load/pipeline-worker.ts';
import { openUnaryWorker } from '../../bench/load/unary-worker.ts';
import type { Worker } from '../../bench/load/worker.ts';
import { epochMs } from '../../bench/measurement.ts';
import type { FailedCall, ResponseLog } from './response-log.ts';

export interface SteadyJob {
  readonly endpoints: readonly string[];
  readonly keys: number;
  readonly valueBytes: number;
}

export type SteadyOrder =
  | { readonly kind: 'begin'; readonly job: SteadyJob; readonly perSecond: number }
  | { readonly kind: 'endpoints'; readonly endpoints: readonly string[] }
  /** The response is a ResponseLog. */
  | { readonly kind: 'end' }
  /** The response is the number of missing keys. */
  | { readonly kind: 'read-all'; readonly job: SteadyJob };

const connectionsEach = 2;
const tickMs = 1;
const redialMs = 100;
const responseMsMax = 10_000;
const timeoutMs = 5_000;
const readAllInFlight = 256;
const readAttemptsMax = 20;

interface Connection {
  readonly endpoint: string;
  readonly worker: Worker;
  inFlight: number;
}

class SteadyLoad {
  readonly #job: SteadyJob;
  readonly #random = seededRandom(1);
  readonly #endedMs: number[] = [];
  readonly #tookMs: number[] = [];
  readonly #isWrite: number[] = [];
  readonly #failures: FailedCall[] = [];
  readonly #waiting: number[] = [];
  #endpoints: readonly string[];
  #connections: Connection[] = [];
  #next = 0;
  #inFlight = 0;
  #stopped = false;
  #redialling: Promise<void> = Promise.resolve();

  constructor(job: SteadyJob) {
    this.#job = job;
    this.#endpoints = job.endpoints;
  }

  set endpoints(endpoints: readonly string[]) {
    this.#endpoints = endpoints;
  }

  async begin(perSecond: number): Promise<void> {
    await this.#connect();
    const redial = async (): Promise<void> => {
      while (!this.#stopped) {
        await sleep(redialMs);
        await this.#connect();
      }
    };
    this.#redialling = redial();
    let dueMs = epochMs();
    const tick = (): void => {
      if (this.#stopped) return;
      const nowMs = epochMs();
      while (dueMs <= nowMs) {
        this.#waiting.push(dueMs);
        dueMs -= (1000 / perSecond) * Math.log(1 - this.#random());
      }
      this.#sendWaiting();
      setTimeout(tick, tickMs);
    };
    tick();
  }

  async end(): Promise<ResponseLog> {
    this.#stopped = true;
    await this.#redialling;
    const untilMs = epochMs() + responseMsMax;
    while (this.#inFlight > 0 && epochMs() < untilMs) await sleep(10);
    for (const { worker } of this.#connections) worker.close();
    return {
      endedMs: Float64Array.from(this.#endedMs),
      tookMs: Float32Array.from(this.#tookMs),
      isWrite: Uint8Array.from(this.#isWrite),
      failures: this.#failures,
    };
  }

  /** Connects to new members and drops former ones. */
  async #connect(): Promise<void> {
    // A connection that the server has closed has no capacity and nothing in flight.
    const isOpen = ({ worker, inFlight }: Connection): boolean => worker.free > 0 || inFlight > 0;
    this.#connections = this.#connections.filter((connection) => {
      if (isOpen(connection) && this.#endpoints.includes(connection.endpoint)) return true;
      if (connection.inFlight === 0) connection.worker.close();
      return connection.inFlight > 0;
    });
    const missing = this.#endpoints.flatMap((endpoint) => {
      const open = this.#connections.filter((connection) => connection.endpoint === endpoint).length;
      return Array.from({ length: connectionsEach - open }, () => endpoint);
    });
    await Promise.all(
      missing.map(async (endpoint) => {
        const worker = await openUnaryWorker(endpoint, jobOf(this.#job, 'kindred')).catch(() => undefined);
        if (worker !== undefined) this.#connections.push({ endpoint, worker, inFlight: 0 });
      }),
    );
  }

  #sendWaiting(): void {
    let sent = 0;
    for (const dueMs of this.#waiting) {
      const connection = this.#freeConnection();
      if (connection === undefined) break;
      this.#send(connection, dueMs);
      sent++;
    }
    this.#waiting.splice(0, sent);
  }

  #freeConnection(): Connection | undefined {
    for (let tried = 0; tried < this.#connections.length; tried++) {
      const connection = this.#connections[this.#next++ % this.#connections.length] as Connection;
      if (connection.worker.free > 0 && this.#endpoints.includes(connection.endpoint)) return connection;
    }
    return undefined;
  }

  #send(connection: Connection, dueMs: number): void {
    const isWrite = this.#random() < 0.5;
    const key = Math.floor(this.#random() * this.#job.keys);
    this.#inFlight++;
    connection.inFlight++;
    connection.worker.send(isWrite ? 'update' : 'read', key, (why) => {
      this.#inFlight--;
      connection.inFlight--;
      const atMs = epochMs();
      if (why !== undefined) {
        this.#failures.push({ atMs, why });
        return;
      }
      this.#endedMs.push(atMs);
      this.#tookMs.push(atMs - dueMs);
      this.#isWrite.push(isWrite ? 1 : 0);
    });
  }
}

/** Reads every key once at QUORUM, and returns the number of keys that could not be read. */
async function readAll(job: SteadyJob): Promise<number> {
  const workers = await Promise.all(
    job.endpoints.map((endpoint) => openPipelineWorker(endpoint, jobOf(job, 'kindred-pipeline'))),
  );
  let next = 0;
  let gone = 0;
  const read = (worker: Worker, key: number): Promise<string | undefined> =>
    new Promise((resolve) => worker.send('read', key, resolve));
  const reader = async (at: number): Promise<void> => {
    while (next < job.keys) {
      const key = next++;
      let why: string | undefined = 'not read';
      for (let attempt = 0; why !== undefined && attempt < readAttemptsMax; attempt++) {
        if (attempt > 0) await sleep(redialMs);
        why = await read(workers[(at + attempt) % workers.length] as Worker, key);
      }
      if (why !== undefined) gone++;
    }
  };
  await Promise.all(Array.from({ length: readAllInFlight }, (_, index) => reader(index)));
  for (const worker of workers) worker.close();
  return gone;
}

function jobOf({ endpoints, keys, valueBytes }: SteadyJob, target: LoadJob['target']): LoadJob {
  const arrivals = { kind: 'closed', inFlight: 1 } as const;
  return {
    ...plainLoad,
    kind: 'load',
    target,
    endpoints,
    connections: 1,
    arrivals,
    keys,
    valueBytes,
    timeoutMs,
  };
}

let load: SteadyLoad | undefined;

async function follow(order: SteadyOrder): Promise<void> {
  switch (order.kind) {
    case 'begin':
      load = new SteadyLoad(order.job);
      await load.begin(order.perSecond);
      process.send?.('begun');
      return;
    case 'endpoints':
      if (load !== undefined) load.endpoints = order.endpoints;
      return;
    case 'end':
      process.send?.(await load?.end());
      return;
    case 'read-all':
      process.send?.(await readAll(order.job));
  }
}

process.once('disconnect', () => process.exit());
process.on('message', (order: SteadyOrder) => {
  follow(order).catch((error: unknown) => {
    process.stderr.write(`${(error as Error).stack}\n`);
    process.exit(1);
  });
});
