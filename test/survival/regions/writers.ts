/**
 * Clients in each region that write the same keys: puts and deletes with contexts, counters and sets. They also write some keys only
 * once, so that no later write can hide a lost one. They run in a worker thread, because the WAN proxies need this event loop.
 */

import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import type { RealCluster } from '../../support/clusters/real-cluster.ts';
import type { Write } from './journal.ts';
import { endpointsOf } from './key-states.ts';

export interface WritersPlan {
  readonly endpoints: Readonly<Record<string, readonly string[]>>;
  readonly seed: number;
}

export type WritersCommand =
  /** Writes each key until the write is acknowledged. */
  | { readonly kind: 'put' | 'delete'; readonly region: string; readonly keys: readonly string[] }
  /** Starts the load on this many keys of each kind. */
  | { readonly kind: 'start'; readonly regions: readonly string[]; readonly keys: number }
  /** Stops the load, and waits for the writes in flight. */
  | { readonly kind: 'stop' }
  /** Only returns the writes that have ended. */
  | { readonly kind: 'collect' };

export class Writers {
  /** All writes that had ended when the last command returned. */
  journal: readonly Write[] = [];
  readonly #worker: Worker;
  #failure: unknown;

  constructor(cluster: RealCluster, seed: number) {
    const endpoints = { eu: endpointsOf(cluster, 'eu'), us: endpointsOf(cluster, 'us') };
    const workerData: WritersPlan = { endpoints, seed };
    this.#worker = new Worker(new URL('./writers-thread.ts', import.meta.url), { workerData, execArgv: [] });
    this.#worker.on('error', (error) => {
      this.#failure = error;
    });
  }

  /** Returns the writes that have ended since the previous command. */
  async send(command: WritersCommand): Promise<readonly Write[]> {
    if (this.#failure !== undefined) throw this.#failure;
    this.#worker.postMessage(command);
    const [writes] = (await once(this.#worker, 'message')) as [readonly Write[]];
    this.journal = this.journal.concat(writes);
    return writes;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#worker.terminate();
  }
}
