/** Calls one key through the typed client with default options, and records what the caller sees. */

import type { Bucket } from '../../clients/typescript/src/bucket.ts';
import type { Client } from '../../clients/typescript/src/client.ts';
import type { KindredError } from '../../clients/typescript/src/error.ts';
import type { MapCall, MapRequest } from '../checkers/behaves-like-a-map.ts';
import { defaultTtlMs } from './workload-buckets.ts';

export interface TypedKeyDependencies {
  /** Chooses the client for the next call. */
  readonly client: () => Client;
  readonly nowMs: () => number;
}

export type KeyType = 'value' | 'counter' | 'set';

interface Stored {
  readonly name: string;
  readonly payload: string;
}

export class TypedKey {
  readonly bucket: string;
  readonly key: string;
  readonly calls: MapCall[] = [];
  /** Every value and set member of this key contains this text, so that it can be found on a disk. */
  readonly payload: string;
  readonly #type: KeyType;
  readonly #deps: TypedKeyDependencies;
  #writes = 0;

  constructor(bucket: string, key: string, type: KeyType, dependencies: TypedKeyDependencies) {
    this.bucket = bucket;
    this.key = key;
    this.payload = `the payload of ${key}`.padEnd(300, '.');
    this.#type = type;
    this.#deps = dependencies;
  }

  get(): Promise<void> {
    return this.#record({ kind: 'get' }, async () => {
      const { bucket, key } = this;
      switch (this.#type) {
        case 'value':
          return (await this.#typed().get(key))?.name;
        case 'counter':
          return Number(await this.#deps.client().counter(bucket, key).value()) || undefined;
        case 'set':
          return (await this.#deps.client().set(bucket, key).values()).size || undefined;
      }
    });
  }

  /** Reads a plain value with a scan. No key is a prefix of another. */
  scan(): Promise<void> {
    return this.#record({ kind: 'get', via: 'scan' }, async () => {
      const entries = await Array.fromAsync(this.#typed().list(this.key));
      return entries.map(({ value }) => value.name).join() || undefined;
    });
  }

  count(): Promise<void> {
    return this.#record({ kind: 'get', via: 'count' }, async () => {
      const count = await this.#deps.client().count(this.bucket, { prefix: this.key });
      return count === 1 || count || undefined;
    });
  }

  /**
   * Keeps a copy of a plain value with a watch while `during` runs. The copy must be current when the watch has synced, and at most
   * `lagMs` old at the end. Each event must show a state that the key had during the watch.
   */
  async watch(during: () => Promise<void>, lagMs: number): Promise<void> {
    const request = { kind: 'get', via: 'watch' } as const;
    const startMs = this.#deps.nowMs();
    const controller = new AbortController();
    const started = Promise.withResolvers<void>();
    let copy: string | undefined;
    let isSynced = false;
    const observe = (sinceMs: number): void =>
      this.#push(request, sinceMs, { outcome: 'done', result: copy });
    const watching = endingOf(async () => {
      const options = { reportExpiry: true, signal: controller.signal };
      for await (const event of this.#typed().watchKey(this.key, options)) {
        if (event.kind === 'error') throw event.error;
        const before = copy;
        if (event.kind === 'change') copy = event.value?.name;
        else isSynced = event.kind === 'synced';
        if (event.kind === 'gap') copy = undefined;
        // A watch that switches replicas can replay older values, but it must not invent a deletion.
        if (event.kind === 'synced' || (isSynced && before !== undefined && copy === undefined))
          observe(startMs);
        if (isSynced) started.resolve();
      }
    }).finally(() => {
      isSynced = false;
    });
    if (await Promise.race([started.promise.then(() => true), watching.then(() => false)])) await during();
    const endMs = this.#deps.nowMs();
    if (isSynced) observe(Math.max(startMs, endMs - lagMs));
    else this.#push(request, startMs, { outcome: 'not-applied', result: 'not synced' });
    controller.abort();
    await watching;
  }

  put(ttlMs?: number): Promise<void> {
    const stored = this.#nextValue();
    return this.#record({ kind: 'put', value: stored.name, ttlMs: ttlMs ?? this.#defaultTtlMs }, async () => {
      await this.#typed().put(this.key, stored, { ttlMs });
    });
  }

  delete(): Promise<void> {
    return this.#record({ kind: 'delete' }, async () => {
      await this.#typed().delete(this.key);
    });
  }

  touch(ttlMs: number): Promise<void> {
    const expiry = Number.isFinite(ttlMs) ? { ttlMs } : ({ never: true } as const);
    return this.#record({ kind: 'touch', ttlMs }, () => this.#typed().touch(this.key, expiry));
  }

  /** Records the read and the write as separate calls. `between` runs after the first read. */
  async update(between?: () => Promise<void>): Promise<void> {
    const stored = this.#nextValue();
    let request: MapRequest = { kind: 'get' };
    let startMs = this.#deps.nowMs();
    const ending = await endingOf(async () => {
      await this.#typed().update(this.key, async (current) => {
        this.#push({ kind: 'get' }, startMs, { outcome: 'done', result: current?.name });
        if (request.kind === 'get') await between?.();
        const value = stored.name;
        request = current ? { kind: 'replace', value } : { kind: 'put', value, ttlMs: this.#defaultTtlMs };
        startMs = this.#deps.nowMs();
        return stored;
      });
    });
    this.#push(request, startMs, ending);
  }

  /** Increments the counter, or adds a new member to the set. The result is one replica's view, so it isn't recorded. */
  add(ttlMs: number): Promise<void> {
    const { bucket, key } = this;
    const client = this.#deps.client();
    return this.#record({ kind: 'add', amount: 1, ttlMs, isMember: this.#type === 'set' }, async () => {
      if (this.#type === 'counter') await client.counter(bucket, key, { ttlMs }).add();
      else await client.set(bucket, key, { ttlMs }).add(JSON.stringify(this.#nextValue()));
    });
  }

  /** Removes a member that the set never had. */
  removeNothing(): Promise<void> {
    return this.#record({ kind: 'add', amount: 0, ttlMs: this.#defaultTtlMs }, async () => {
      await this.#deps.client().set(this.bucket, this.key).delete('nothing');
    });
  }

  get #defaultTtlMs(): number {
    return defaultTtlMs(this.bucket) ?? Number.POSITIVE_INFINITY;
  }

  #typed(): Bucket<Stored> {
    return this.#deps.client().bucket(this.bucket);
  }

  #nextValue(): Stored {
    return { name: `v${++this.#writes}`, payload: this.payload };
  }

  async #record(request: MapRequest, call: () => Promise<unknown>): Promise<void> {
    const startMs = this.#deps.nowMs();
    this.#push(request, startMs, await endingOf(call));
  }

  #push(request: MapRequest, startMs: number, ending: Ending): void {
    this.calls.push({ ...request, ...ending, startMs, endMs: this.#deps.nowMs() });
  }
}

type Ending = Pick<MapCall, 'outcome' | 'result'>;

async function endingOf(call: () => Promise<unknown>): Promise<Ending> {
  try {
    return { outcome: 'done', result: (await call()) as MapCall['result'] };
  } catch (error) {
    // Each release has its own error classes.
    const { name, code, reason, outcome, message: result } = error as KindredError;
    if (outcome === undefined || code === 'INTERNAL' || code === 'INVALID_ARGUMENT') throw error;
    if (name === 'ConflictError' || reason === 'CONFLICT') return { outcome: 'conflict', result };
    return { outcome: outcome === 'NONE' || outcome === 'NOT_APPLIED' ? 'not-applied' : 'unknown', result };
  }
}
