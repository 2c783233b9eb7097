/**
 * How a leader learns the state of a key, changes it, and commits it to a majority of the acceptors.
 *
 * The leader's steps are generators that yield requests to the acceptors and resume with the responses. They
 * wait for nothing else, so the code between two `yield`s runs without interruption. Both the server and the
 * model (`test/model/consensus`) run these generators.
 */

import {
  type AcceptorGroups,
  allAcceptors,
  isMajority,
  meetsMajorities,
} from '../../core/cluster-map/acceptor-groups.ts';
import { roundOf } from '../../core/cluster-map/stamp.ts';
import { idLength } from '../../core/linearizable/applied-requests.ts';
import { expires, keepsAge } from '../../core/linearizable/expiry.ts';
import { absentSince, type LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import type { HistoryLookup } from '../../core/linearizable/request-history.ts';
import type { Leadership, LedKey } from './leadership.ts';

/** A request that is sent to all acceptors at once, starting with the local store. */
export type AcceptorsCall =
  /** Reads the key from a quorum. */
  | { readonly kind: 'read' }
  /** Confirms with a quorum of acceptors that they have not promised a higher ballot than this leader's. */
  | { readonly kind: 'confirm' }
  /** Fetches the key's version number from every acceptor. */
  | { readonly kind: 'compare' }
  /**
   * Looks up a request ID in every acceptor's history, and stops early once `isEnough` is true. If some acceptors don't respond,
   * the call still returns the other responses.
   */
  | {
      readonly kind: 'recall';
      readonly id: Uint8Array;
      readonly isEnough: (shown: readonly ShownState[]) => boolean;
      /** True if the call should give up on a slow acceptor as quickly as a quorum read does. */
      readonly isBrief?: boolean;
    }
  | {
      readonly kind: 'write';
      readonly record: LinearizableRecord;
      /** Set if this write repairs a corrupt record. The acceptor must have reported the corruption before `record` was created. */
      readonly mends: ReportedCorruption | undefined;
      /** A lower bound on the age of the record's value. The leader's own store may know a greater one. */
      readonly ageMs?: number | undefined;
    }
  | { readonly kind: 'remove'; readonly record: LinearizableRecord }
  | { readonly kind: 'raise-floor'; readonly floor: number }
  /** Sends nothing. Waits until a write of the key with at least this version number has finished. */
  | { readonly kind: 'wait'; readonly stamp: number };

/** Identifies a corrupt record by its acceptor and its corruption ID. See `HeldRecord`. */
export interface ReportedCorruption {
  readonly acceptor: number;
  readonly corruptionId: number;
}

/**
 * One step of a leader's work. The generator resumes with the acceptors' states as soon as `hasEnough` is
 * true. If the call times out or the leader's term ends, it resumes with `undefined`. The states include
 * records only if the call requested them.
 */
export type Asking<Result> = Generator<AcceptorsCall, Result, readonly ShownState[] | undefined>;

/**
 * Returns true if enough acceptors have responded. `has` reports whether an acceptor completed the request. For `confirm`, an
 * acceptor with a corrupt record also counts.
 */
export function hasEnough(
  kind: Exclude<AcceptorsCall['kind'], 'wait'>,
  groups: AcceptorGroups,
  has: (acceptor: number) => boolean,
): boolean {
  switch (kind) {
    case 'read':
    case 'confirm':
      return meetsMajorities(groups, has);
    case 'write':
    case 'raise-floor':
      return isMajority(groups, has);
    case 'compare':
    case 'recall':
    case 'remove':
      return allAcceptors(groups).every(has);
  }
}

/** The state of a key as reported by one acceptor. */
export interface ShownState {
  readonly acceptor: number;
  /** The record's version number, or 0 if there is no record. */
  readonly stamp: number;
  /** The partition's revision floor. See `absentSince`. */
  readonly floor: number;
  /** Undefined if there is no record, or if only the version number was requested. */
  readonly record: LinearizableRecord | undefined;
  /** Set only in a response to `recall`. */
  readonly history?: HistoryLookup | undefined;
  /** In a response to `read` or `recall`, a lower bound on the age of an expiring value. */
  readonly ageMs?: number | undefined;
  /** What the acceptor's journal entries say about the key, if the query asked for that. */
  readonly listings?: readonly { readonly origin: number; readonly stamp: number }[] | undefined;
}

export interface NewestState {
  readonly stamp: number;
  readonly floor: number;
  /** True if a majority holds the record with version number `stamp`. That record is committed, so any node may return it. */
  readonly isCommitted: boolean;
}

export function newestOf(groups: AcceptorGroups, shown: readonly ShownState[]): NewestState {
  let stamp = 0;
  for (const state of shown) if (state.stamp > stamp) stamp = state.stamp;
  const holds = (acceptor: number): boolean =>
    shown.some((state) => state.acceptor === acceptor && state.stamp === stamp);
  return { stamp, floor: floorOf(shown), isCommitted: isMajority(groups, holds) };
}

/** Returns the state with this version number, or `undefined` if no response includes the full record. */
export function stateOf(
  { stamp, floor }: Pick<NewestState, 'stamp' | 'floor'>,
  shown: readonly ShownState[],
): LinearizableRecord | undefined {
  if (stamp === 0) return absentSince(floor);
  return shown.find((state) => state.stamp === stamp && state.record !== undefined)?.record;
}

export function floorOf(shown: readonly ShownState[]): number {
  let greatest = 0;
  for (const { floor } of shown) if (floor > greatest) greatest = floor;
  return greatest;
}

/** Ignores the acceptors that hold another value or have missed a renewal. */
export function greatestAgeMs(asked: LinearizableRecord, shown: readonly ShownState[]): number {
  const holders = shown.filter(({ record }) => record !== undefined && keepsAge(record, asked));
  return Math.max(0, ...holders.map(({ ageMs = 0 }) => ageMs));
}

/** Returns the newest state of the key, or `undefined` if too few acceptors responded. */
export function* latestState({ groups }: Leadership, key: LedKey): Asking<LinearizableRecord | undefined> {
  if (key.latest !== undefined) return key.latest;
  const shown = yield { kind: 'read' };
  // Anything that this leader wrote during the read is newer than the responses.
  if (shown === undefined || key.latest !== undefined) return shown && key.latest;
  const newest = newestOf(groups, shown);
  key.latest = stateOf(newest, shown);
  if (key.latest !== undefined && expires(key.latest))
    key.read = { record: key.latest, ageMs: greatestAgeMs(key.latest, shown) };
  // A key without a record is in its initial state, which doesn't need to be stored.
  if (newest.isCommitted || newest.stamp === 0) key.committed = newest.stamp;
  return key.latest;
}

/**
 * Handles a condition whose `revision` differs from the revision floor that the leader found for a key without a record. An acceptor
 * that misses the removal of a tombstone has a lower floor than the others, so the client may have read `revision` from another majority.
 *
 * If an acceptor has exactly that floor, the key gets a tombstone with the greater of the two floors. Either the condition is then true,
 * or the client's next read returns a revision that matches. Any other revision doesn't belong to this key, and changes nothing.
 */
export function* reconcileFloors(lead: Leadership, key: LedKey, revision: number): Asking<void> {
  // A record's revision must not exceed its version number.
  if (roundOf(revision) > lead.round) return;
  const isKnown = (shown: readonly ShownState[]): boolean => shown.some(({ floor }) => floor === revision);
  // Unlike `compare`, this call succeeds while an acceptor is down. Only the floors in its responses matter.
  const shown = yield { kind: 'recall', id: new Uint8Array(idLength), isEnough: isKnown, isBrief: true };
  if (shown === undefined || !isKnown(shown) || key.latest?.stamp !== 0) return;
  key.latest = { ...absentSince(Math.max(revision, key.latest.revision)), stamp: lead.nextStamp() };
}

/** Makes a record the newest state of the key and sends it to all acceptors. Returns true once a majority has stored it. */
export function* writeRecord(
  key: LedKey,
  record: LinearizableRecord,
  mends?: ReportedCorruption,
): Asking<boolean> {
  key.latest = record;
  key.writing = record;
  const isSameValue =
    key.read !== undefined && record.intent === undefined && keepsAge(key.read.record, record);
  const responses = yield { kind: 'write', record, mends, ageMs: isSameValue ? key.read?.ageMs : undefined };
  if (key.writing === record) key.writing = undefined;
  if (responses === undefined) return false;
  if (record.stamp > key.committed) key.committed = record.stamp;
  return true;
}

/**
 * Ensures that a state is committed before a client sees it, because a later leader might not find an uncommitted state. Returns
 * `undefined` if the outcome is unknown. Returns `written` if the key had to be rewritten. A successful rewrite also proves that
 * this node was still the leader at some point during this call.
 *
 * The rewritten record gets a version number from the current ballot. If it kept its old number, a record written in any ballot
 * between the old and the current one could still supersede it.
 */
export function* settle(
  lead: Leadership,
  key: LedKey,
  state: LinearizableRecord,
): Asking<'held' | 'written' | undefined> {
  let how: 'held' | 'written' = 'held';
  while (key.committed < state.stamp) {
    if (key.writing !== undefined && key.writing.stamp >= state.stamp) {
      if ((yield { kind: 'wait', stamp: state.stamp }) === undefined) return undefined;
    } else {
      const latest = key.latest ?? state;
      if (!(yield* writeRecord(key, { ...latest, stamp: lead.nextStamp() }))) return undefined;
      how = 'written';
    }
  }
  return how;
}
