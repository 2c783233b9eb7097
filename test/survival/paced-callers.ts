/**
 * Callers that share one library client, and each alternate puts and gets at a fixed pace. A caller never catches up after a slow
 * call. The rate therefore drops if calls wait, but doesn't depend on how much CPU time is left over.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';
import { Loops } from '../support/loops.ts';
import type { LibraryClient } from './library-client.ts';

const callers = 16;
const paceMs = 200;
const readsAtOnce = 100;

export const offeredPerSecond: number = (callers * 1000) / paceMs;

export class PacedCallers {
  readonly client: LibraryClient;
  succeeded = 0;
  failed = 0;
  /** The keys of the acknowledged puts. Each key is written once, with itself as the value. */
  readonly written: string[] = [];
  readonly #loops: Loops;

  constructor(client: LibraryClient) {
    this.client = client;
    this.#loops = new Loops(callers, async (caller, iteration) => {
      if (iteration === 0) await sleep((caller * paceMs) / callers);
      const name = `paced/${client.pid}/${caller}/${iteration >> 1}`;
      await Promise.all([this.#call(iteration % 2 === 0 ? 'put' : 'get', name), sleep(paceMs)]);
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#loops.stop();
  }

  /** Reads the acknowledged keys at the default level, and returns those that don't have their value. */
  async lostKeys(through: RealNode): Promise<readonly string[]> {
    const lost = new Set(this.written);
    for (let from = 0; from < this.written.length; from += readsAtOnce) {
      const names = this.written.slice(from, from + readsAtOnce);
      await Promise.all(
        names.map(async (name) => {
          const { versions } = await retryingClient(through).get({ key: { key: Buffer.from(name) } });
          const isThere = versions.some(
            ({ body }) => body?.$case === 'value' && Buffer.from(body.value.data).toString() === name,
          );
          if (isThere) lost.delete(name);
        }),
      );
    }
    return [...lost];
  }

  async #call(op: 'put' | 'get', name: string): Promise<void> {
    const key = Buffer.from(name).toString('base64');
    const response = await this.client.ask({
      op,
      bucket: '',
      key,
      ...(op === 'put' && { value: { data: key } }),
    });
    if ('error' in response) {
      this.failed++;
      return;
    }
    this.succeeded++;
    if (op === 'put') this.written.push(name);
  }
}
