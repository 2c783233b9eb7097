/**
 * The load generator. With open-loop arrivals, latency is measured from each operation's scheduled start. A stall in the server or
 * in this process therefore counts against every operation that it delays, which avoids coordinated omission.
 */

import { LatencyHistogram } from '../../src/load/load-run.ts';
import { kindChooser, type OperationKind } from '../commands/ycsb.ts';
import { epochMs, type Window } from '../measurement.ts';
import { type KeyChooser, keyChooser, seededRandom, shuffled } from './key-chooser.ts';
import { type LoadJob, type LoadSamples, txnOperations } from './load-job.ts';
import { openPipelineWorker } from './pipeline-worker.ts';
import { openUnaryWorker } from './unary-worker.ts';
import type { Worker } from './worker.ts';

/** Responses that arrive more than this long after the load ends count as failures. */
const responseMsMax = 15_000;
/** The limit on operations waiting for a connection. Further operations are shed. */
const waitingMax = 500_000;
const tickMs = 1;
const restMs = 10;
const seed = 20_071_014;

/** Opens the connections. The returned function runs until the window has ended and all responses have arrived. */
export async function prepareLoad(
  job: LoadJob,
): Promise<(window: Window | undefined) => Promise<LoadSamples>> {
  const workers = await Promise.all(
    Array.from({ length: job.connections }, (_, index) => {
      const endpoint = job.endpoints[index % job.endpoints.length] as string;
      return openWorker(endpoint, job);
    }),
  );
  return async (window) => {
    const from = window ?? { fromMs: epochMs(), untilMs: Number.POSITIVE_INFINITY };
    const generator = new LoadGenerator(job, workers, from);
    try {
      return await generator.run();
    } finally {
      for (const worker of workers) worker.close();
    }
  };
}

function openWorker(endpoint: string, job: LoadJob): Promise<Worker> {
  switch (job.target) {
    case 'kindred-pipeline':
      return openPipelineWorker(endpoint, job);
    case 'kindred':
    case 'etcd':
    case 'etcd-txn':
    case 'no-op':
    case 'bare':
      return openUnaryWorker(endpoint, job);
  }
}

interface Due {
  readonly kind: OperationKind;
  readonly key: number;
  readonly dueMs: number;
}

class LoadGenerator {
  readonly #job: LoadJob;
  readonly #workers: readonly Worker[];
  readonly #window: Window;
  readonly #random: () => number;
  readonly #nextKind: () => OperationKind;
  readonly #keys: KeyChooser;
  readonly #perCall: number;
  readonly #all = new LatencyHistogram();
  readonly #byKind = new Map<OperationKind, LatencyHistogram>();
  readonly #sendLag = new LatencyHistogram();
  readonly #failures: Record<string, number> = {};
  readonly #messages: Record<string, string> = {};
  #operations = 0;
  #shed = 0;
  #inFlight = 0;
  #sending = true;
  #nextNewKey: number;
  /** Inserts that completed before an earlier insert did. */
  readonly #insertedEarly = new Set<number>();
  #insertedUpTo: number;
  #nextWorker = 0;
  #waiting: Due[] = [];
  #waitingFrom = 0;
  #idle: () => void = () => {};
  #cpuBefore = process.cpuUsage();

  constructor(job: LoadJob, workers: readonly Worker[], window: Window) {
    this.#job = job;
    this.#workers = workers;
    this.#window = window;
    this.#random = seededRandom(job.seed ?? seed);
    this.#nextKind = kindChooser(job.mix, this.#random);
    this.#keys = keyChooser(job.mix.distribution, job.keys, this.#random);
    this.#perCall = job.target === 'etcd-txn' ? txnOperations : 1;
    this.#nextNewKey = job.arrivals.kind === 'each-once' ? (job.arrivals.from ?? 0) : job.keys;
    this.#insertedUpTo = job.keys;
  }

  async run(): Promise<LoadSamples> {
    const { fromMs, untilMs } = this.#window;
    const untilIdle = new Promise<void>((resolve) => {
      this.#idle = resolve;
    });
    at(fromMs, () => {
      this.#cpuBefore = process.cpuUsage();
    });
    let cpu = process.cpuUsage(this.#cpuBefore);
    at(untilMs, () => {
      this.#sending = false;
      cpu = process.cpuUsage(this.#cpuBefore);
      if (this.#inFlight === 0 && this.#waiting.length === this.#waitingFrom) this.#idle();
    });
    if (this.#job.arrivals.kind === 'open') this.#arrive(this.#job.arrivals.perSecond);
    else {
      for (const worker of this.#workers) {
        for (let index = 0; index < this.#job.arrivals.inFlight; index++) this.#again(worker);
      }
    }
    let giveUp: NodeJS.Timeout | undefined;
    at(untilMs, () => {
      giveUp = setTimeout(() => this.#idle(), responseMsMax);
    });
    await untilIdle;
    clearTimeout(giveUp);
    if (this.#inFlight > 0) this.#failures['no answer'] = this.#inFlight;
    if (untilMs === Number.POSITIVE_INFINITY) cpu = process.cpuUsage(this.#cpuBefore);
    return this.#samples(cpu.user + cpu.system);
  }

  /** Starts open-loop operations at random times with the given average rate. */
  #arrive(perSecond: number): void {
    const gapMs = (1000 * this.#perCall) / perSecond;
    let dueMs = epochMs();
    const tick = (): void => {
      const nowMs = epochMs();
      while (dueMs <= nowMs) {
        if (dueMs >= this.#window.untilMs) return;
        this.#due({ ...this.#draw(), dueMs });
        dueMs -= gapMs * Math.log(1 - this.#random());
      }
      setTimeout(tick, tickMs);
    };
    tick();
  }

  #due(operation: Due): void {
    const worker = this.#waiting.length > this.#waitingFrom ? undefined : this.#freeWorker();
    if (worker !== undefined) {
      if (this.#counts(operation.dueMs)) this.#sendLag.add(epochMs() - operation.dueMs);
      this.#send(worker, operation);
      return;
    }
    const { arrivals } = this.#job;
    const full = this.#waiting.length - this.#waitingFrom >= waitingMax;
    if (full || (arrivals.kind === 'open' && arrivals.whenFull === 'shed')) {
      if (this.#counts(operation.dueMs)) this.#shed++;
    } else this.#waiting.push(operation);
  }

  #freeWorker(): Worker | undefined {
    for (let tried = 0; tried < this.#workers.length; tried++) {
      const worker = this.#workers[this.#nextWorker] as Worker;
      this.#nextWorker = (this.#nextWorker + 1) % this.#workers.length;
      if (worker.free > 0) return worker;
    }
    return undefined;
  }

  /** Starts the next closed-loop operation on this worker. */
  #again(worker: Worker): void {
    if (!this.#sending) return;
    if (this.#job.arrivals.kind === 'each-once') {
      const next = this.#nextNewKey;
      if (next >= this.#job.keys) {
        this.#sending = false;
        return;
      }
      this.#nextNewKey += this.#perCall;
      const { from = 0 } = this.#job.arrivals;
      // Sorted keys would be unrealistically cheap to store. An etcd transaction always writes consecutive keys.
      const key = this.#perCall > 1 ? next : from + shuffled(next - from, this.#job.keys - from);
      this.#send(worker, { kind: 'update', key, dueMs: epochMs() });
    } else this.#send(worker, { ...this.#draw(), dueMs: epochMs() });
  }

  #draw(): { readonly kind: OperationKind; readonly key: number } {
    const kind = this.#nextKind();
    return { kind, key: kind === 'insert' ? this.#nextNewKey++ : this.#keys.next() };
  }

  #send(worker: Worker, operation: Due): void {
    this.#inFlight++;
    worker.send(operation.kind, operation.key, (failure, message) => {
      this.#inFlight--;
      if (failure !== undefined && message !== undefined) this.#messages[failure] ??= message;
      this.#responded(operation, failure);
      // After a failure, a closed loop backs off so that it doesn't flood the node. An open loop keeps its rate.
      if (failure === undefined || this.#job.arrivals.kind === 'open') this.#goOn(worker);
      else setTimeout(() => this.#goOn(worker), restMs);
    });
  }

  #goOn(worker: Worker): void {
    if (this.#job.arrivals.kind !== 'open') {
      // A closed connection would fail forever.
      if (worker.free > 0) this.#again(worker);
    } else {
      while (this.#waitingFrom < this.#waiting.length && worker.free > 0) {
        this.#send(worker, this.#waiting[this.#waitingFrom++] as Due);
      }
      if (this.#waitingFrom > 10_000) {
        this.#waiting = this.#waiting.slice(this.#waitingFrom);
        this.#waitingFrom = 0;
      }
    }
    if (this.#inFlight === 0 && !this.#sending) this.#idle();
  }

  /** A key becomes readable once it and all earlier keys have been inserted. */
  #inserted(key: number): void {
    this.#insertedEarly.add(key);
    while (this.#insertedEarly.delete(this.#insertedUpTo)) {
      this.#insertedUpTo++;
      this.#keys.added();
    }
  }

  #responded({ kind, key, dueMs }: Due, failure: string | undefined): void {
    const nowMs = epochMs();
    const tookMs = nowMs - dueMs;
    // Include failed inserts, or no later key would ever be read. Reads of that key also fail, and both failures are counted.
    if (kind === 'insert') this.#inserted(key);
    if (failure !== undefined) {
      this.#failures[failure] = (this.#failures[failure] ?? 0) + 1;
      return;
    }
    // An open loop counts operations by scheduled start, which includes those that a stall delayed past the window.
    if (!this.#counts(this.#job.arrivals.kind === 'open' ? dueMs : nowMs)) return;
    this.#operations += this.#perCall;
    this.#all.add(tookMs);
    let histogram = this.#byKind.get(kind);
    if (histogram === undefined) {
      histogram = new LatencyHistogram();
      this.#byKind.set(kind, histogram);
    }
    histogram.add(tookMs);
  }

  #counts(atMs: number): boolean {
    return atMs >= this.#window.fromMs && atMs < this.#window.untilMs;
  }

  #samples(cpuMicros: number): LoadSamples {
    const failures = Object.values(this.#failures).reduce((sum, count) => sum + count, 0);
    const [firstFailure] = Object.keys(this.#failures);
    return {
      operations: this.#operations,
      failures,
      firstFailure,
      p50Ms: this.#all.quantileMs(0.5),
      p90Ms: this.#all.quantileMs(0.9),
      p99Ms: this.#all.quantileMs(0.99),
      p999Ms: this.#all.quantileMs(0.999),
      maxMs: this.#all.maxMs,
      byKind: Object.fromEntries(
        [...this.#byKind].map(([kind, latencies]) => [
          kind,
          {
            operations: latencies.count * this.#perCall,
            p50Ms: latencies.quantileMs(0.5),
            p99Ms: latencies.quantileMs(0.99),
          },
        ]),
      ),
      failuresByCode: this.#failures,
      messagesByCode: this.#messages,
      shed: this.#shed,
      sendLagP99Ms: this.#sendLag.quantileMs(0.99),
      generatorCpuMicros: this.#operations === 0 ? 0 : cpuMicros / this.#operations,
    };
  }
}

/** Calls `then` at the given time, or never if the time is infinite. */
function at(atMs: number, then: () => void): void {
  if (atMs !== Number.POSITIVE_INFINITY) setTimeout(then, Math.max(0, atMs - epochMs()));
}
