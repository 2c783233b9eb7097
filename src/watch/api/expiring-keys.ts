/**
 * Times the expiry of a bucket's keys for all watches at one level. Expiry writes nothing, so each expiring state that a watch has
 * sent needs a timer. When the timer fires, the node reads the key, because the key or its lease may have been renewed without the
 * followed replica knowing. Watches that sent the same state share the timer and the read.
 *
 * A key that is attached to a lease waits for the lease's timer instead, which all its keys share. While the lease's replicas show that
 * it is being renewed, that timer needs no leader.
 */

import { status } from '@grpc/grpc-js';
import type { ClusterTime } from '../../core/causality/cluster-time.ts';
import { grouped } from '../../core/failure.ts';
import type { Lease, LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import type { Env } from '../../env/env.ts';
import { bytesOfName, nameOf } from '../../env/key-name.ts';
import type { Timestamp } from '../../gen/google/protobuf/timestamp.ts';
import { type GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import { ErrorDetail, ErrorReason } from '../../gen/kindred/v1/types.ts';
import { StatusError } from '../../grpc-server/status.ts';
import { type KeyTask, KeyTimers } from '../key-timers.ts';
import { unlessFailed } from './watched-reads.ts';

export interface ExpiringKeysDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly clusterTime: ClusterTime;
  /** What the node's watches track in all buckets. A state counts `stateCost` for its first watch, and 1 for each further watch. */
  readonly total: { cost: number };
  readonly read: (recordKey: Uint8Array) => Promise<GetResponse>;
  /** Returns a committed state of a linearizable key, which may be stale. See `CommittedReads`. */
  readonly peek: (recordKey: Uint8Array) => Promise<LinearizableRecord | undefined>;
}

export interface ExpiryListener {
  /** Not called for a linearizable key, whose expiry arrives as a change. */
  expired(state: ExpiringState): void;
  fail(error: unknown): void;
}

interface Timed {
  readonly id: string;
  /** The record key. */
  readonly name: string;
  /** The monotonic time at which the timer fires. It is infinite while the key is being read, or waits for its lease. */
  readAtMs: number;
  /** The monotonic time at which a read first found the key alive after its expiration time. */
  overdueSinceMs: number | undefined;
}

/** A state that watches have sent. Its bytes are kept as strings (see `nameOf`), which take less memory than arrays. */
export interface ExpiringState extends Timed {
  readonly context: string;
  /** Set for a linearizable key. */
  readonly revision: number | undefined;
  readonly listeners: Set<ExpiryListener>;
  /** The expiration time, in Unix milliseconds. */
  readonly dueMs: number;
  /** The lease that the key waits for. It is `none` if the key itself must be read, because it has no lease or its lease has ended. */
  lease: TimedLease | 'unknown' | 'none';
}

interface TimedLease extends Timed {
  readonly revision: number;
  readonly attached: Set<ExpiringState>;
  /** The last known expiration time, in Unix milliseconds. */
  dueMs: number;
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
const unscheduled = { readAtMs: Number.POSITIVE_INFINITY, overdueSinceMs: undefined };

export class ExpiringKeys {
  readonly #deps: ExpiringKeysDependencies;
  readonly #timers: KeyTimers;
  readonly #states = new Map<string, ExpiringState>();
  readonly #leases = new Map<string, TimedLease>();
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
    const { revision } = sent;
    const dueMs = expiresAtMs(sent);
    const delayMs = this.#delayMs(dueMs, writtenAtMs(sent));
    if (delayMs === undefined) return undefined;
    const context = nameOf(sent.context);
    // The expiration time of an attached key depends on when it was read, so it doesn't identify a linearizable state.
    const id = `${revision === undefined ? dueMs : ''} ${name.length} ${name}${context}`;
    let state = this.#states.get(id);
    const cost = state === undefined ? stateCost : 1;
    if (total.cost + cost > expiringKeysMax * stateCost) throw tooManyKeys();
    total.cost += cost;
    if (state === undefined) {
      const lease = revision === undefined ? 'none' : 'unknown';
      state = { id, name, context, revision, listeners: new Set(), dueMs, lease, ...unscheduled };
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
    const { lease } = state;
    if (typeof lease === 'object' && lease.attached.delete(state) && lease.attached.size === 0)
      this.#forgetLease(lease);
    if (this.#states.size === 0) this.#retryAtMs = 0;
  }

  #forgetLease({ id }: TimedLease): void {
    this.#leases.delete(id);
    this.#timers.delete(id);
  }

  #schedule(timed: Timed, delayMs: number, task: KeyTask): void {
    const { clock } = this.#deps.env;
    timed.readAtMs = clock.monotonicMs() + delayMs;
    this.#timers.set(timed.id, delayMs, async (isCurrent) => {
      timed.readAtMs = Number.POSITIVE_INFINITY;
      const nextMs = await task(isCurrent);
      if (nextMs !== undefined && isCurrent()) timed.readAtMs = clock.monotonicMs() + nextMs;
      return nextMs;
    });
  }

  #readLater(state: ExpiringState, delayMs: number): void {
    this.#schedule(state, delayMs, async (isCurrent) => {
      const { read, peek } = this.#deps;
      if (state.lease === 'unknown') {
        const stored = await unlessFailed(peek(recordKeyOf(state)));
        if (!isCurrent()) return undefined;
        if (stored !== undefined && stored.revision === state.revision)
          state.lease = stored.lease === undefined ? 'none' : this.#timedLease(stored.lease, state.dueMs);
      }
      if (typeof state.lease === 'object') {
        this.#attach(state, state.lease);
        return undefined;
      }
      const current = await unlessFailed(read(recordKeyOf(state)));
      if (!isCurrent()) return undefined;
      const nextMs = current === undefined ? this.#nextRetryMs() : this.#nextReadMs(state, current);
      if (nextMs !== undefined) return nextMs;
      this.#stopTiming(state);
      // In a linearizable bucket, the read has committed a tombstone, which the change log delivers.
      if (current?.revision === undefined)
        for (const listener of [...state.listeners]) listener.expired(state);
      return undefined;
    });
  }

  #timedLease({ recordKey, revision }: Lease, dueMs: number): TimedLease {
    const name = nameOf(recordKey);
    const id = `lease ${revision} ${name}`;
    let lease = this.#leases.get(id);
    if (lease === undefined) {
      lease = { id, name, revision, attached: new Set(), dueMs, ...unscheduled };
      this.#leases.set(id, lease);
      this.#checkLater(lease, 0);
    }
    return lease;
  }

  /** The key is due, so its lease must be checked soon. The lease's timer may be far off if a touch has shortened the TTL. */
  #attach(state: ExpiringState, lease: TimedLease): void {
    lease.attached.add(state);
    const waitMs = lease.readAtMs - this.#deps.env.clock.monotonicMs();
    if (!Number.isFinite(waitMs) || waitMs <= retryMs) return;
    // Any renewal that is newer than the key's state is good enough for that check.
    lease.dueMs = Math.min(lease.dueMs, state.dueMs);
    this.#checkLater(lease, retryMs);
  }

  #checkLater(lease: TimedLease, delayMs: number): void {
    this.#schedule(lease, delayMs, async (isCurrent) => {
      const { read, peek } = this.#deps;
      const stored = await unlessFailed(peek(recordKeyOf(lease)));
      if (!isCurrent()) return undefined;
      const renewedMs = stored && this.#renewedDelayMs(lease, stored);
      if (renewedMs !== undefined) return renewedMs;
      const current = await unlessFailed(read(recordKeyOf(lease)));
      if (!isCurrent()) return undefined;
      if (current === undefined) return this.#nextRetryMs();
      if (current.revision === lease.revision && current.state !== GetResponse_State.STATE_ABSENT) {
        lease.dueMs = expiresAtMs(current);
        return this.#aliveDelayMs(lease, this.#delayMs(lease.dueMs, writtenAtMs(current)));
      }
      this.#forgetLease(lease);
      for (const state of lease.attached) {
        state.lease = 'none';
        this.#readLater(state, 0);
      }
      return undefined;
    });
  }

  /**
   * Returns the delay until the next check if `stored` shows a new renewal. Each renewal counts only once, because a replica keeps an
   * expired value until its leader is asked, and this node's clock may be behind.
   */
  #renewedDelayMs(lease: TimedLease, stored: LinearizableRecord): number | undefined {
    const dueMs = (stored.expiresAt ?? 0) / 1000;
    if (stored.revision !== lease.revision || dueMs < lease.dueMs + marginMs) return undefined;
    const delayMs = this.#delayMs(dueMs, stored.writtenAt / 1000) ?? 0;
    if (delayMs <= marginMs) return undefined;
    lease.dueMs = dueMs;
    return this.#aliveDelayMs(lease, delayMs);
  }

  /** Returns `undefined` if the key has expired. */
  #nextReadMs(state: ExpiringState, current: GetResponse): number | undefined {
    const { clusterTime } = this.#deps;
    if (current.state === GetResponse_State.STATE_ABSENT)
      // The read can miss a live value that only the followed replica has.
      return current.revision === undefined && clusterTime.nowMicros() / 1000 < state.dueMs
        ? retryMs
        : undefined;
    return this.#aliveDelayMs(state, this.#delayMs(expiresAtMs(current), writtenAtMs(current)));
  }

  /** Returns the delay until the next read of a live key that is due in `delayMs`. */
  #aliveDelayMs(timed: Timed, delayMs = lastingMs): number {
    const { clock } = this.#deps.env;
    if (delayMs > marginMs) {
      timed.overdueSinceMs = undefined;
      return Math.max(retryMs, delayMs);
    }
    timed.overdueSinceMs ??= clock.monotonicMs();
    return Math.min(overdueMsMax, Math.max(retryMs, clock.monotonicMs() - timed.overdueSinceMs));
  }

  #nextRetryMs(): number {
    const nowMs = this.#deps.env.clock.monotonicMs();
    this.#retryAtMs = Math.max(nowMs + retryMs, this.#retryAtMs + retryIntervalMs);
    return this.#retryAtMs - nowMs;
  }

  /** Returns `undefined` if the key is absent or has a value that never expires. */
  #delayMs(dueMs: number, writtenMs: number): number | undefined {
    if (!Number.isFinite(dueMs)) return undefined;
    // If the time is behind the writer's, still wait no longer than the value's whole lifetime.
    const nowMs = Math.max(this.#deps.clusterTime.nowMicros() / 1000, writtenMs);
    return Math.min(delayMsMax, Math.max(0, Math.ceil(dueMs - nowMs)) + marginMs);
  }
}

/** Returns when the last sibling expires. The result is infinite if there is no such time. */
function expiresAtMs({ versions }: GetResponse): number {
  const live = versions.filter(({ body }) => body?.$case !== 'deleted');
  return Math.max(...live.map(({ expireTime }) => msOf(expireTime) ?? Number.POSITIVE_INFINITY));
}

function writtenAtMs({ versions }: GetResponse): number {
  return msOf(versions[0]?.writtenAt) ?? 0;
}

function recordKeyOf({ name }: Timed): Uint8Array {
  return new Uint8Array(bytesOfName(name));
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
