/**
 * Reports expiry in one watch. Expiry writes nothing, so the watch sets a timer for each expiring state that it sends. When the
 * timer fires, the watch reads the key, because the key or its lease may have been renewed without the followed replica knowing.
 */

import { status } from '@grpc/grpc-js';
import { grouped } from '../../core/failure.ts';
import type { Env } from '../../env/env.ts';
import type { Timestamp } from '../../gen/google/protobuf/timestamp.ts';
import { GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import { ErrorDetail, ErrorReason } from '../../gen/kindred/v1/types.ts';
import { StatusError } from '../../grpc-server/status.ts';
import { type KeyTask, KeyTimers } from '../key-timers.ts';
import { unlessFailed } from './watched-reads.ts';

export interface ExpiryEventsDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  /** The number of timers in all of this node's watches. */
  readonly total: { count: number };
  readonly read: (recordKey: Uint8Array) => Promise<GetResponse>;
  /** Queues a state, and sends it only if `isCurrent` is still true when its turn comes. */
  readonly send: (recordKey: Uint8Array, state: GetResponse, isCurrent: () => boolean) => Promise<void>;
  readonly onError: (error: unknown) => void;
}

export const expiringKeysMax = 200_000;
const retryMs = 250;
/** The minimum interval between retries of failed reads. Without a quorum, every key that is due fails immediately. */
const retryIntervalMs = 1;
/** How often to reread a key that no longer expires, until the watch sends that state. */
const lastingMs = 10_000;
/** Node's timers overflow after 24 days, and the wall clock may be corrected during a long wait. */
const delayMsMax = 3_600_000;
/** A leader measures a TTL from when it stored the value, so a read at exactly the expiration time would be too early. */
const marginMs = 20;

export class ExpiryEvents {
  readonly #deps: ExpiryEventsDependencies;
  readonly #timers: KeyTimers;
  #isStopped = false;
  /** The monotonic time of the last retry that has been scheduled. */
  #retryAtMs = 0;

  constructor(dependencies: ExpiryEventsDependencies) {
    this.#deps = dependencies;
    this.#timers = new KeyTimers(dependencies.env.timers, dependencies.onError, dependencies.total);
  }

  /** Call this for every state that the watch sends. Throws StatusError if the node has too many timers. */
  sent(recordKey: Uint8Array, state: GetResponse): void {
    this.#timers.delete(recordKey);
    const delayMs = this.#delayMs(state);
    if (delayMs === undefined || this.#isStopped) return;
    if (this.#deps.total.count >= expiringKeysMax) throw tooManyKeys();
    // The copies keep the timer from holding on to a whole frame.
    const task = this.#task(new Uint8Array(recordKey), new Uint8Array(state.context), expiresAtMs(state));
    this.#timers.set(recordKey, delayMs, task);
  }

  /** Call this at a gap, after which the watch sends all keys again. */
  clear(): void {
    this.#timers.clear();
    this.#retryAtMs = 0;
  }

  stop(): void {
    this.#isStopped = true;
    this.clear();
  }

  #task(recordKey: Uint8Array, context: Uint8Array, dueMs: number): KeyTask {
    return async (isCurrent) => {
      const { env, read, send } = this.#deps;
      const current = await unlessFailed(read(recordKey));
      if (current === undefined) return this.#nextRetryMs();
      const { state, revision } = current;
      if (state !== GetResponse_State.STATE_ABSENT)
        return Math.max(retryMs, this.#delayMs(current) ?? lastingMs);
      // In a linearizable bucket, the read has committed a tombstone, which the change log delivers.
      if (revision !== undefined) return undefined;
      // The read can miss a live value that only the followed replica has.
      if (env.clock.wallMicros() / 1000 < dueMs) return retryMs;
      // The read's context could cover versions that the watch has yet to send.
      await send(recordKey, GetResponse.create({ state, context }), isCurrent);
      return undefined;
    };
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
