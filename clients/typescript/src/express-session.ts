/** A session store for express-session, which must be installed. */

import { callbackify } from 'node:util';
import { type Session, type SessionData, Store } from 'express-session';
import { checkAdapterOptions } from './adapter-options.ts';
import type { Client } from './client.ts';
import { InvalidArgument, KindredError } from './error.ts';
import type { KeyState } from './found-key.ts';
import { bucketOf } from './group.ts';
import type { Resolver } from './resolver.ts';
import { deletion, type UpdateFunction } from './update.ts';
import { Value } from './value.ts';
import { compareWritten, type ValueVersion, type Version } from './version.ts';

/** Options for a {@link KindredStore}. */
export interface KindredStoreOptions {
  /** The client to use. The store doesn't close it. */
  readonly client: Client;
  /** The bucket, which must keep siblings or be linearizable. Default: `default`. */
  readonly bucket?: string | undefined;
  /** The prefix of every key. `clear` deletes all keys with this prefix. Default: `session/`. */
  readonly prefix?: string | undefined;
  /** How long to keep an unused session whose cookie has no expiration time, in milliseconds. Default: one day. */
  readonly ttlMs?: number | undefined;
}

type Callback<Result> = (error: unknown, result?: Result) => void;

/**
 * Stores each session as a JSON value that expires with its cookie. If requests change a session concurrently, the last one wins.
 * Destroying a session wins over every request that loaded it.
 */
export class KindredStore extends Store {
  readonly #client: Client;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #ttlMs: number;
  /** The sessions that were read from the store. Saving one of them must not re-create it after it has been destroyed. */
  readonly #loaded = new WeakSet<SessionData>();
  #isBucketChecked = false;

  constructor(options: KindredStoreOptions) {
    super();
    checkAdapterOptions(options, ['ttlMs']);
    const { client, bucket = 'default', prefix = 'session/', ttlMs = 24 * 60 * 60 * 1000 } = options;
    if (!(Number.isFinite(ttlMs) && ttlMs > 0)) {
      throw new InvalidArgument('ttlMs', 'must be a positive number of milliseconds').toError(false);
    }
    this.#client = client;
    this.#bucket = bucket;
    this.#prefix = prefix;
    this.#ttlMs = ttlMs;
  }

  override createSession(...args: Parameters<Store['createSession']>): Session & SessionData {
    const session = super.createSession(...args);
    this.#loaded.add(session);
    return session;
  }

  override get(id: string, callback: Callback<SessionData | null>): void {
    finish(callback, async () => {
      const found = await this.#client.get(this.#bucket, this.#prefix + id, everyVersion);
      return sessionOf(found) ?? null;
    });
  }

  override set(id: string, session: SessionData, callback?: Callback<void>): void {
    finish(callback, async () => {
      // Serialize before the first await, because the request can continue to change the session.
      const text = JSON.stringify(session);
      await this.#update(id, this.#ttlMsOf(session), async (current) => {
        await this.#checkBucket();
        if (current === undefined && this.#loaded.has(session)) return undefined;
        const metadata = { generation: String(generationOf(current) + 1) };
        return new Value(text, { contentType: 'application/json', metadata });
      });
    });
  }

  override touch(id: string, session: SessionData, callback?: Callback<void>): void {
    finish(callback, async () => {
      const ttlMs = this.#ttlMsOf(session);
      if (ttlMs <= 0) return await this.#destroy(id);
      try {
        await this.#client.touch(this.#bucket, this.#prefix + id, { ttlMs });
      } catch (error) {
        if (!(error instanceof KindredError && error.reason === 'CONFLICT')) throw error;
        await this.#update(id, ttlMs, (current) => current ?? deletion);
      }
    });
  }

  override destroy(id: string, callback?: Callback<void>): void {
    finish(callback, () => this.#destroy(id));
  }

  /** Returns all sessions by ID. This scans the bucket. */
  override all(callback: Callback<Record<string, SessionData>>): void {
    finish(callback, async () => {
      const sessions = new Map<string, SessionData>();
      const rows = this.#client.scanValues(this.#bucket, { ...everyVersion, prefix: this.#prefix });
      for await (const { text, state } of rows) {
        const session = sessionOf(state);
        if (session !== undefined) sessions.set(text.slice(this.#prefix.length), session);
      }
      return Object.fromEntries(sessions);
    });
  }

  /** Counts the sessions. This scans the bucket. */
  override length(callback: Callback<number>): void {
    finish(callback, async () => {
      let count = 0;
      // `client.count` would include destroyed sessions that still have a sibling.
      const options = { ...everyVersion, omitData: true, prefix: this.#prefix };
      for await (const { state } of this.#client.scanValues(this.#bucket, options)) {
        if (winnerOf(versionsOf(state)) !== undefined) count += 1;
      }
      return count;
    });
  }

  /** Destroys all sessions. */
  override clear(callback?: Callback<void>): void {
    finish(callback, async () => {
      // A range deletion would skip the sessions that requests touch while it runs.
      let ids: string[] = [];
      const destroyAll = (): Promise<unknown> => Promise.all(ids.map((id) => this.#destroy(id)));
      for await (const { text } of this.#client.scan(this.#bucket, { prefix: this.#prefix })) {
        if (ids.push(text.slice(this.#prefix.length)) < concurrencyMax) continue;
        await destroyAll();
        ids = [];
      }
      await destroyAll();
    });
  }

  /**
   * Rejects a last-write-wins bucket, in which a touch can overwrite a concurrent logout or save. Call this only after a read has
   * shown that the bucket exists, so that `ensureBucket` just compares the conflict policy.
   */
  async #checkBucket(): Promise<void> {
    if (this.#isBucketChecked) return;
    try {
      await this.#client.ensureBucket(bucketOf(this.#bucket), { conflictPolicy: 'LAST_WRITE_WINS' });
    } catch (error) {
      if (!(error instanceof KindredError && error.detail?.field === 'conflictPolicy')) throw error;
      this.#isBucketChecked = true;
      return;
    }
    throw new InvalidArgument(
      'bucket',
      `"${this.#bucket}" is a last-write-wins bucket, which can lose a logout; use a bucket that keeps siblings or is linearizable`,
    ).toError(true);
  }

  #destroy(id: string): Promise<void> {
    return this.#update(id, 0, () => deletion);
  }

  /** Changes a session, or deletes it if its cookie has already expired. */
  async #update(id: string, ttlMs: number, change: UpdateFunction): Promise<void> {
    const key = this.#prefix + id;
    if (ttlMs > 0) await this.#client.update(this.#bucket, key, change, { resolver, ttlMs });
    else await this.#client.update(this.#bucket, key, () => deletion, { resolver });
  }

  #ttlMsOf({ cookie }: SessionData): number {
    return cookie?.expires ? new Date(cookie.expires).getTime() - Date.now() : this.#ttlMs;
  }
}

const concurrencyMax = 32;

/** Read options that override the client's defaults, which could hide a deletion. */
const everyVersion = { onConflict: 'RETURN_ALL', omitData: false } as const;

const resolver: Resolver = (versions) => winnerOf(versions)?.value;

/**
 * Picks the sibling that represents the session, or nothing if the session was destroyed. A touch rewrites the old value with a new
 * timestamp, so the generation takes precedence over the timestamp. Otherwise, a touch could undo a concurrent save.
 */
function winnerOf(versions: readonly Version[]): ValueVersion | undefined {
  // An expired value also appears as a deletion, but it has an expiration time.
  if (versions.some(({ kind, expireTime }) => kind === 'deleted' && expireTime === undefined))
    return undefined;
  return versions
    .filter((version) => version.kind === 'value')
    .sort((a, b) => generationOf(a.value) - generationOf(b.value) || compareWritten(a, b))
    .at(-1);
}

/** Returns how many times the session has been saved. */
function generationOf(value: Value | undefined): number {
  return Number(value?.metadata['generation'] ?? 0);
}

function versionsOf(found: KeyState): readonly Version[] {
  return found.state === 'conflict' ? found.versions : found.state === 'found' ? [found.version] : [];
}

function sessionOf(found: KeyState): SessionData | undefined {
  const winner = winnerOf(versionsOf(found));
  if (winner === undefined) return undefined;
  const session = winner.value.json<SessionData>();
  // A touch doesn't update the stored cookie. Saving the session with that outdated expiration time would destroy it.
  if (session.cookie?.expires && winner.expireTime) session.cookie.expires = winner.expireTime;
  return session;
}

/** Passes the result of `work` to the callback. Without a callback, a failure is reported as a process warning. */
function finish<Result>(callback: Callback<Result> | undefined, work: () => Promise<Result>): void {
  callbackify(work)(callback ?? warn);
}

function warn(error: unknown): void {
  if (error) process.emitWarning(`could not write a session: ${String(error)}`, 'KindredWarning');
}
