/**
 * Times the expiry of a bucket's keys for all watches at one level. Expiry writes nothing, so each expiring state that a watch has
 * sent needs a timer. When the timer fires, the node reads the key, because the key or its lease may have been renewed without the
 * followed replica knowing. Watches that sent the same state share the timer and the read.
 */

import { status } from '@grpc/grpc-js';
import { grouped } from '../../core/failure.ts';
import type { Env } from '../../env/env.ts';
import { bytesOfName, nameOf } from '../../env/key-name.ts';
import type { Timestamp } from '../../gen/google/protobuf/timestamp.ts';
import { type GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import { ErrorDetail, ErrorReason } from '../../gen/kindred/v1/types.ts';
import { StatusError } from '../../grpc-server/status.ts';
import { KeyTimers } from '../key-timers.ts';
import { unlessFailed } from './watched-reads.ts';

export interface ExpiringKeysDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  /** What the node's watches track in all buckets. A state counts `stateCost` for its first watch, and 1 for each further watch. */
  readonly total: { cost: number };
  readonly read: (recordKey: Uint8Array) => Promise<GetResponse>;
}

export interface ExpiryListener {
  /** Not called for a linearizable key, whose expiry arrives as a change. */
  expired(state: ExpiringState): void;
  fail(error: unknown): void;
}

/** A state that watches have sent. Its bytes are kept as strings (see `nameOf`), which take less memory than arrays. */
export interface ExpiringState {
  readonly id: string;
  /** The record key. */
  readonly name: string;
  readonly context: string;
  readonly listeners: Set<ExpiryListener>;
  /** The expiration time, in Unix milliseconds. */
  readonly dueMs: number;
  /** The monotonic time at which the timer fires. It is infinite while the key is being read. */
  readAtMs: number;
  /** The monotonic time at which a read first found the key alive after its expiration time. */
  overdueSinceMs: number | undefined;
}

export const expiringKeysMax = 200_000;
export const stateCost = 10;
const retryMs = 250;
/** The longest interval between reads of a key that outlives its expiration time, as linearizable keys do after downtime. */
const overdueMsMax = 5_000;
/** The minimum interval between retries of failed reads. Without a quorum, every key that is due fails immediately. */
const retryIntervalMs = 1;
/** How often to reread a key that no longer expires, until the watch sends that state. */
const lastingMs = 10_000;
/** Node's timers overflow after 24 days, and the wall clock may be corrected during a long wait. */
const delayMsMax = 3_600_000;
/** A leader measures a TTL from when it stored the value, so a read at exactly the expiration time would be too early. */
const marginMs = 20;

export class ExpiringKeys {
  readonly #deps: ExpiringKeysDependencies;
  readonly #timers: KeyTimers;
  readonly #states = new Map<string, ExpiringState>();
  /** The monotonic time of the last retry that has been scheduled. */
  #retryAtMs = 0;

  constructor(dependencies: ExpiringKeysDependencies) {
    this.#deps = dependencies;
    this.#timers = new KeyTimers(dependencies.env.timers, (error) => {
      for (const { listeners } of this.#states.values())
        for (const listener of listeners) listener.fail(error);
    });
  }

  /** Returns `undefined` if the state never expires. Throws StatusError if the node tracks too many keys. */
  track(name: string, sent: GetResponse, listener: ExpiryListener): ExpiringState | undefined {
    const { env, total } = this.#deps;
    const delayMs = this.#delayMs(sent);
    if (delayMs === undefined) return undefined;
    const context = nameOf(sent.context);
    const dueMs = expiresAtMs(sent);
    // The expiration time of an attached key depends on when it was read, so it doesn't identify a linearizable state.
    const id = `${sent.revision === undefined ? dueMs : ''} ${name.length} ${name}${context}`;
    let state = this.#states.get(id);
    const cost = state === undefined ? stateCost : 1;
    if (total.cost + cost > expiringKeysMax * stateCost) throw tooManyKeys();
    total.cost += cost;
    if (state === undefined) {
      const readAtMs = Number.POSITIVE_INFINITY;
      state = { id, name, context, listeners: new Set(), dueMs, readAtMs, overdueSinceMs: undefined };
      this.#states.set(id, state);
    }
    state.listeners.add(listener);
    // Only ever bring the read forward, because a slow watch can send an outdated expiration time.
    if (env.clock.monotonicMs() + delayMs < state.readAtMs) this.#readLater(state, delayMs);
    return state;
  }

  release(state: ExpiringState, listener: ExpiryListener): void {
    state.listeners.delete(listener);
    this.#deps.total.cost -= state.listeners.size === 0 ? stateCost : 1;
    if (state.listeners.size === 0) this.#stopTiming(state);
  }

  #stopTiming(state: ExpiringState): void {
    if (this.#states.get(state.id) !== state) return;
    this.#states.delete(state.id);
    this.#timers.delete(state.id);
    if (this.#states.size === 0) this.#retryAtMs = 0;
  }

  #readLater(state: ExpiringState, delayMs: number): void {
    const { env, read } = this.#deps;
    state.readAtMs = env.clock.monotonicMs() + delayMs;
    this.#timers.set(state.id, delayMs, async (isCurrent) => {
      state.readAtMs = Number.POSITIVE_INFINITY;
      const current = await unlessFailed(read(new Uint8Array(bytesOfName(state.name))));
      if (!isCurrent()) return undefined;
      const nextMs = current === undefined ? this.#nextRetryMs() : this.#nextReadMs(state, current);
      if (nextMs !== undefined) state.readAtMs = env.clock.monotonicMs() + nextMs;
      else {
        this.#stopTiming(state);
        // In a linearizable bucket, the read has committed a tombstone, which the change log delivers.
        if (current?.revision === undefined)
          for (const listener of [...state.listeners]) listener.expired(state);
      }
      return nextMs;
    });
  }

  /** Returns `undefined` if the key has expired. */
  #nextReadMs(state: ExpiringState, current: GetResponse): number | undefined {
    const { clock } = this.#deps.env;
    if (current.state === GetResponse_State.STATE_ABSENT)
      // The read can miss a live value that only the followed replica has.
      return current.revision === undefined && clock.wallMicros() / 1000 < state.dueMs ? retryMs : undefined;
    const delayMs = this.#delayMs(current) ?? lastingMs;
    if (delayMs > marginMs) {
      state.overdueSinceMs = undefined;
      return Math.max(retryMs, delayMs);
    }
    state.overdueSinceMs ??= clock.monotonicMs();
    return Math.min(overdueMsMax, Math.max(retryMs, (clock.monotonicMs() - state.overdueSinceMs) / 2));
  }

  #nextRetryMs(): number {
    const nowMs = this.#deps.env.clock.monotonicMs();
    this.#retryAtMs = Math.max(nowMs + retryMs, this.#retryAtMs + retryIntervalMs);
    return this.#retryAtMs - nowMs;
  }

  /** Returns `undefined` if the key is absent or has a value that never expires. */
  #delayMs(state: GetResponse): number | undefined {
    const dueMs = expiresAtMs(state);
    if (!Number.isFinite(dueMs)) return undefined;
    // If this node's clock is behind the writer's, still wait no longer than the value's whole lifetime.
    const nowMs = Math.max(this.#deps.env.clock.wallMicros() / 1000, msOf(state.versions[0]?.writtenAt) ?? 0);
    return Math.min(delayMsMax, Math.max(0, Math.ceil(dueMs - nowMs)) + marginMs);
  }
}

/** Returns when the last sibling expires. The result is infinite if there is no such time. */
function expiresAtMs({ versions }: GetResponse): number {
  const live = versions.filter(({ body }) => body?.$case !== 'deleted');
  return Math.max(...live.map(({ expireTime }) => msOf(expireTime) ?? Number.POSITIVE_INFINITY));
}

function msOf(time: Timestamp | undefined): number | undefined {
  return time && time.seconds * 1000 + time.nanos / 1e6;
}

/** The reason is not NODE_OVERLOADED, because clients would then list the same keys over and over. */
function tooManyKeys(): StatusError {
  return new StatusError({
    code: status.RESOURCE_EXHAUSTED,
    message: `report_expiry: this node's watches have reached the limit of ${grouped(expiringKeysMax)} expiring keys; watch fewer keys, or spread the watches over more nodes`,
    detail: ErrorDetail.create({ reason: ErrorReason.ERROR_REASON_TOO_LARGE, field: 'report_expiry' }),
  });
}
