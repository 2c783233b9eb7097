/** A storage adapter for Keyv 5 and 6. */

import { EventEmitter } from 'node:events';
import { checkAdapterOptions } from './adapter-options.ts';
import { type Bucket, lastValue } from './bucket.ts';
import type { Client } from './client.ts';
import { textCodec } from './codec.ts';
import { clearPrefix } from './delete-prefix.ts';

/** Options for a {@link KeyvKindred}. */
export interface KeyvKindredOptions {
  /** The client to use. The adapter doesn't close it. */
  readonly client: Client;
  /** The bucket, which can have any conflict policy. Default: `default`. */
  readonly bucket?: string | undefined;
  /** The prefix of every key. Default: `keyv/`. */
  readonly prefix?: string | undefined;
}

/**
 * Stores Keyv's entries in a bucket, with Keyv's TTLs. The latest of several concurrent values wins. Keyv stores its namespace in
 * the adapter, so create one adapter for each Keyv instance.
 */
export class KeyvKindred extends EventEmitter {
  /** Keyv 5 provides `iterator` only for the dialects on its own list, so this adapter uses the name of a similar store. */
  readonly opts: { readonly dialect: string; readonly url: string } = { dialect: 'etcd', url: '' };
  /** Keyv sets this field. */
  namespace: string | undefined;
  readonly #entries: Bucket<string>;
  readonly #prefix: string;

  constructor(options: KeyvKindredOptions) {
    super();
    checkAdapterOptions(options);
    const { client, bucket = 'default', prefix = 'keyv/' } = options;
    this.#entries = client.bucket<string>(bucket, {
      codec: textCodec,
      resolver: lastValue,
    });
    this.#prefix = prefix;
  }

  // Keyv's interface lets the caller choose the result type, although an adapter always returns the serialized entry.
  async get<Entry = string>(key: string): Promise<Entry | undefined> {
    return (await this.#entries.get(this.#keyOf(key))) as Entry | undefined;
  }

  async getMany<Entry = string>(keys: readonly string[]): Promise<(Entry | undefined)[]> {
    return (await this.#entries.getMany(keys.map((key) => this.#keyOf(key)))) as (Entry | undefined)[];
  }

  async set(key: string, value: string, ttlMs?: number): Promise<void> {
    if (ttlMs !== undefined && ttlMs < 0) await this.#entries.delete(this.#keyOf(key));
    else await this.#entries.put(this.#keyOf(key), value, { ttlMs: ttlMs === 0 ? undefined : ttlMs });
  }

  /** Deletes an entry, and reports whether it existed just before. Concurrent calls can both return true. */
  async delete(key: string): Promise<boolean> {
    const existed = await this.#entries.has(this.#keyOf(key));
    // Delete in either case, because a read at a weak consistency level can miss the entry.
    await this.#entries.delete(this.#keyOf(key));
    return existed;
  }

  /** Deletes the entries of this namespace. */
  async clear(): Promise<void> {
    await clearPrefix(this.#entries, this.#keyOf(''));
  }

  /** Yields the key and the serialized entry of everything in this namespace. */
  async *iterator<Entry = string>(): AsyncGenerator<[string, Awaited<Entry>], void> {
    const prefix = this.#keyOf('');
    for await (const { key, value } of this.#entries.list(prefix)) {
      yield [key.slice(prefix.length), value as Awaited<Entry>];
    }
  }

  /** The namespace is escaped, so that the keys of one namespace never start with the prefix of another. */
  #keyOf(key: string): string {
    return `${this.#prefix}${encodeURIComponent(this.namespace ?? '')}/${key}`;
  }
}
