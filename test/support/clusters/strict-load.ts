import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, type ClientOptions } from '../../../clients/typescript/src/index.ts';
import { forEachConcurrently } from '../../../src/env/async.ts';
import { Loops } from '../loops.ts';
import { until } from './until.ts';

const scanEvery = 4;

interface LoadOptions extends Pick<ClientOptions, 'tls'> {
  /** A linearizable bucket to use in addition to `default`. Every second write to it is a transaction. */
  readonly linearizable?: string;
  /** The pause after each key, which leaves CPU time for the node that is restarting. */
  readonly pauseMs?: number;
}

/**
 * An application that writes new keys, reads them back and scans them, and that stops at its first failed call. It has the
 * client's default retries. Only its timeout allows for a busy machine.
 */
export class StrictLoad {
  readonly #written: ReadonlyMap<string, string[]>;
  readonly #loops: Loops;
  #client: Client;

  constructor(endpoints: readonly string[], { linearizable, tls, pauseMs = 100 }: LoadOptions = {}) {
    const buckets = linearizable === undefined ? ['default'] : ['default', linearizable];
    this.#client = clientOf(endpoints, { tls });
    this.#written = new Map(buckets.map((bucket) => [bucket, []]));
    this.#loops = new Loops(buckets.length, async (loop, count) => {
      const [bucket, key] = [buckets[loop] as string, `load-${count}`];
      if (bucket === linearizable && count % 2 === 1)
        assert((await this.#client.transaction(bucket).put(key, key).put('latest', key).commit()).applied);
      else await this.#client.put(bucket, key, key);
      await this.#check(bucket, key);
      await this.#check(bucket, `load-${count >> 1}`);
      if (count % scanEvery === 0)
        assert.equal((await Array.fromAsync(this.#client.scan(bucket, { prefix: key }))).length, 1);
      this.#written.get(bucket)?.push(key);
      await sleep(pauseMs);
    });
  }

  get keyCount(): number {
    return [...this.#written.values()].flat().length;
  }

  /** Gives the application new endpoints or new credentials. */
  async redeploy(endpoints: readonly string[], token?: string, tls?: ClientOptions['tls']): Promise<void> {
    using _previous = this.#client;
    this.#client = clientOf(endpoints, { token, tls });
    await this.progress();
  }

  /** Waits for a few more keys in every bucket. Rejects if any call has failed. */
  async progress(): Promise<void> {
    const goals = [...this.#written.values()].map((keys) => ({ keys, goal: keys.length + scanEvery }));
    await until(async () => !this.#loops.isRunning || goals.every(({ keys, goal }) => keys.length >= goal));
    await this.assertNoFailure();
  }

  async assertNoFailure(): Promise<void> {
    if (!this.#loops.isRunning) await this.#loops.stop();
  }

  /** Stops the load, and reads every key that it has written. */
  async finish(): Promise<void> {
    await this.progress();
    await this.#loops.stop();
    for (const [bucket, keys] of this.#written)
      await forEachConcurrently(keys, 16, (key) => this.#check(bucket, key));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    using _client = this.#client;
    await this.#loops.stop();
  }

  async #check(bucket: string, key: string): Promise<void> {
    // A put that was resent to another node may have left identical siblings.
    const result = await this.#client.get(bucket, key, { onConflict: 'PICK_LATEST' });
    assert.equal(result.state === 'found' ? Buffer.from(result.value.data).toString() : result.state, key);
  }
}

function clientOf(endpoints: readonly string[], options: ClientOptions): Client {
  return new Client(endpoints, { timeoutMs: 30_000, ...options });
}
