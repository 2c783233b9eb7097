/**
 * Decides when a tombstone can be removed. If it's removed too early, an old value in some replica, message or hint comes back to
 * life. Dynamo (section 4.7) leaves this problem open, and riak_kv and Cassandra rely on clocks and operators. Expired values read
 * as deletions and follow the same rules.
 *
 * Each of these states implies the ones before it, except that a record can be confirmed before it is aged:
 * - perishable: every version, and any CRDT state, is deleted or has an expiry. Only such records are collected.
 * - aged: dead for longer than the grace period. This says nothing about other replicas.
 * - confirmed: this node has synced with every other replica since the record arrived. Listings omit records that are aged and
 *   confirmed, so replicas that have collected the record don't get it back from those that haven't.
 * - collectable: a further grace period of running time has passed (peer-exchanges.ts), so no older message or hint is in flight,
 *   and the other stores are fenced. Reads report the key as absent.
 * - deletable: a little more time has passed, so all replicas report the key as absent before any of them removes it.
 *
 * Write timestamps come from the hybrid clock, and expiration times from the wall clock. If the wall clock was once ahead, the
 * hybrid clock stays ahead, so it can never show that a value has expired. Fields that end in `Ms` use running time, the store's
 * total uptime.
 */

import type { Actor } from '../../core/causality/clocks.ts';
import type { VersionedRecord } from '../../core/causality/record.ts';
import type { Death } from '../../core/crdt/typed-state.ts';
import type { Bucket } from '../../core/layout/bucket.ts';

/** A tombstone's arrival time, which comes from the index, and the cutoff times, which come from the exchange log. */
export interface TombstoneTimes {
  /** When the record's current state arrived on this node. If unknown, the record is treated as having just arrived. */
  readonly arrivedAtMs: number | undefined;
  /** Records that arrived before this time are on every other replica. `undefined` if some replica has never synced. */
  readonly confirmedBeforeMs: number | undefined;
  /**
   * Records that arrived before this time have been on every other replica for a grace period, and the fences for those replicas
   * are durable.
   */
  readonly collectableBeforeMs: number | undefined;
  /**
   * Records that arrived before this time have been collectable long enough for the other replicas to start reporting their keys as
   * absent.
   */
  readonly deletableBeforeMs: number | undefined;
}

export interface TombstoneRules {
  readonly graceMs: number;
  /** The hybrid clock. */
  readonly nowMicros: number;
  readonly clusterMicros: number;
  /** The cluster's time, ignoring recent forward jumps (steady-clock.ts). */
  readonly steadyMicros: number;
  /** This store's running time. */
  readonly nowMs: number;
}

const microsPerMs = 1_000;

/** Whether the record has been dead for longer than the grace period. */
export function isAged(death: Death, { graceMs, nowMicros, clusterMicros }: TombstoneRules): boolean {
  const graceMicros = graceMs * microsPerMs;
  if (nowMicros - death.deadSinceMicros <= graceMicros) return false;
  return death.expiresAtMicros === 0 || clusterMicros - death.expiresAtMicros > graceMicros;
}

/**
 * Whether the record never needs to be sent again, because it is aged and every other replica either has it or has collected it.
 */
export function isSettled(death: Death, times: TombstoneTimes, rules: TombstoneRules): boolean {
  return isAged(death, rules) && isBefore(times.arrivedAtMs, times.confirmedBeforeMs);
}

/** Whether reads may report the key as absent, because no older version exists or can still arrive. */
export function isCollectable(death: Death, times: TombstoneTimes, rules: TombstoneRules): boolean {
  return hasPassed(death, times, times.collectableBeforeMs, rules);
}

/** Whether the record may be removed, because the other replicas have had time to start reporting the key as absent. */
export function isDeletable(death: Death, times: TombstoneTimes, rules: TombstoneRules): boolean {
  return hasPassed(death, times, times.deletableBeforeMs, rules);
}

/**
 * Returns true if it is certain that no collected tombstone supersedes the record. Every collected tombstone was written at or
 * before `diedMicros`. Under last-write-wins, it's enough that all versions were written after that time. Under other policies, a
 * fast clock could make an old version look new, so each version's dot must also satisfy `isNeverCollected`. That callback returns
 * true if a tombstone that covers the dot is never collected.
 */
export function outlivesCollected(
  { clock, versions, state }: VersionedRecord,
  diedMicros: number,
  conflictPolicy: Bucket['conflictPolicy'],
  isNeverCollected: (coordinatingReplica: Actor) => boolean,
): boolean {
  const areNewer = versions.every(
    ({ writtenAt, dot }) =>
      writtenAt > diedMicros && (conflictPolicy === 'last-write-wins' || isNeverCollected(dot)),
  );
  if (state === undefined) return areNewer;
  // A CRDT's elements have no timestamps, so use the time of the key's first update as a lower bound for all of them.
  const { isFirst, setAt } = state.expiry;
  return areNewer && isFirst && setAt > diedMicros && clock.every(isNeverCollected);
}

/**
 * Whether a record that this store has held for `ageMs` has expired even if all wall clocks are wrong, so that its values may be dropped.
 * See `hasPassed` for why that takes two checks.
 */
export function hasLivedOut(death: Death, ageMs: number, { steadyMicros }: TombstoneRules): boolean {
  const { expiresAtMicros, writtenAtMicros } = death;
  return expiresAtMicros <= steadyMicros && ageMs * microsPerMs >= expiresAtMicros - writtenAtMicros;
}

function hasPassed(
  death: Death,
  times: TombstoneTimes,
  beforeMs: number | undefined,
  rules: TombstoneRules,
): boolean {
  if (!isAged(death, rules) || !isBefore(times.arrivedAtMs, beforeMs)) return false;
  // The wall clock may be wrong by years, so this store's running time must also show that the record has expired. That check alone
  // isn't enough, because `ttlMicros` may underestimate the TTL. The record must therefore also have expired on the steady clock,
  // which ignores recent forward jumps.
  if (death.expiresAtMicros > rules.steadyMicros) return false;
  const livedMs = rules.nowMs - (times.arrivedAtMs as number);
  return livedMs >= death.ttlMicros / microsPerMs + rules.graceMs;
}

/** Uses a strict comparison, because an exchange may miss a record that arrives in the same millisecond as the exchange starts. */
function isBefore(arrivedAtMs: number | undefined, beforeMs: number | undefined): boolean {
  return arrivedAtMs !== undefined && beforeMs !== undefined && arrivedAtMs < beforeMs;
}
