/**
 * Applies a CRDT update to the coordinating replica's record, as coordinated-write.ts does for plain values.
 *
 * A replica can remove only the elements that it has. Likewise, it can deduplicate a retry only if it has
 * seen the first attempt. The replica must therefore catch up with a quorum before it applies a retry, or a
 * removal that has no context.
 *
 * The same applies to a value that looks expired, because the replica may have missed a touch. A touch always reaches a quorum in
 * every region (`crdtTouchLevelOf`), so any quorum can confirm the expiry.
 */

import { type Change, keepsOldExtremum, liveSizeOf } from '../crdt/fields.ts';
import type { KnownUpdate } from '../crdt/known-update.ts';
import { withoutRemovedCounters } from '../crdt/removed-counters.ts';
import {
  isExpiredState,
  startsLifetime,
  type Update,
  updateOfRequest,
  updateState,
} from '../crdt/typed-state.ts';
import { coordinatingActor, counterOf, covers, type Dot, emptyClock, withDot } from './clocks.ts';
import {
  type AppliedUpdate,
  type AppliedWrite,
  decideWrite,
  isUnconfirmed,
  latestWrittenAt,
  typeMismatch,
  type WriteDecision,
  type WriteIntent,
  type WriteRules,
  withKnownEpochs,
} from './coordinated-write.ts';
import {
  type CausalContext,
  clockReaches,
  closureOf,
  contextCovers,
  contextOf,
  emptyContext,
  hasLiveState,
  isLive,
  type VersionedRecord,
} from './record.ts';

export interface UpdateIntent extends Update {
  /**
   * The changes that the client has seen. A removal affects only those changes. Without a context, a removal affects every change
   * that a quorum read finds.
   */
  readonly context: CausalContext | undefined;
  /** True if the request may have been sent before. */
  readonly isRetry: boolean;
  /** Further updates to batch into the same record write where possible. All of them satisfy `canJoin`. */
  readonly others?: readonly UpdateIntent[];
}

export interface UpdateRules extends WriteRules {
  /** The maximum total number of members and fields in a value. */
  readonly membersMax: number;
  /** Returns true if a member runs a release that would keep the counters which this one drops. See `MemberReleases`. */
  readonly hasOlderMember?: () => boolean;
  /** An earlier attempt at this request, reported by another replica. */
  readonly attempt?: Dot | undefined;
}

/** A put, delete, touch or update. */
export type ClientIntent = WriteIntent | UpdateIntent;

export function decide(
  local: VersionedRecord | undefined,
  intent: ClientIntent,
  rules: UpdateRules,
): WriteDecision {
  if (!('changes' in intent)) return decideWrite(local, intent, rules);
  const decision = decideUpdate(local, intent, rules);
  return decision.kind === 'write' && intent.others !== undefined
    ? withOthers(decision, intent.others, rules)
    : decision;
}

/**
 * Returns true if the update can be batched. Only updates that depend on nothing but the local record
 * qualify.
 */
export function canJoin({ changes, context, isRetry }: UpdateIntent): boolean {
  return !isRetry && context === undefined && changes.length > 0 && !changes.some(removesSeen);
}

function withOthers(first: AppliedWrite, others: readonly UpdateIntent[], rules: UpdateRules): AppliedWrite {
  let { record } = first;
  const made: (AppliedUpdate | undefined)[] = [
    { dot: first.dot, context: first.context, state: record.state },
  ];
  for (const other of others) {
    // The reported earlier attempt applies only to the first update.
    const next = decideUpdate(record, other, { ...rules, attempt: undefined, hasQuorum: false });
    if (next.kind === 'write') record = next.record;
    made.push(
      next.kind === 'write' ? { dot: next.dot, context: next.context, state: record.state } : undefined,
    );
  }
  return { ...first, record, made };
}

export function decideUpdate(
  local: VersionedRecord | undefined,
  intent: UpdateIntent,
  rules: UpdateRules,
): WriteDecision {
  const { context, requestId, changes } = intent;
  const state = local?.state;
  const earlier = local && requestId && earlierAttempt(local, requestId, rules);
  if (local !== undefined && earlier !== undefined) {
    if (earlier.fingerprint !== intent.fingerprint) return { kind: 'rejected', why: 'request-id-reused' };
    return { kind: 'replayed', record: local, dot: earlier.dot, context: contextOf(local) };
  }
  const { attempt } = rules;
  if (attempt !== undefined) {
    if (local === undefined || !covers(local.clock, attempt))
      return { kind: 'rejected', why: 'context-not-reached' };
    return { kind: 'replayed', record: local, dot: attempt, context: contextOf(local) };
  }
  if (local?.versions.some((version) => isLive(version, rules.nowMicros))) return typeMismatch(rules);

  const known = local?.clock ?? emptyClock;
  const removes = changes.some(removesSeen);
  const seen = withKnownEpochs(context ?? emptyContext, known);
  // The context is usable only if all of its compacted epochs are also compacted in the local clock. Otherwise this replica may be
  // missing writes from those epochs.
  const isReported = context !== undefined && seen === context;
  const isTouch = changes.length === 0;
  const lives = hasLiveState(local, rules.nowMicros);
  const startsOver = !isTouch && isExpiredState(state, rules.nowMicros);
  const needsQuorum = (removes && !isReported) || intent.isRetry || startsOver;
  const isReached = !(removes || isTouch) || clockReaches(known, seen);
  if (!isReached || (needsQuorum && rules.hasQuorum !== true))
    return { kind: 'rejected', why: 'context-not-reached' };
  // The update would set the expiry, but other replicas may have a value whose expiry must apply. Unlike starting over, this erases
  // nothing here, so a write below QUORUM can proceed if no quorum responds.
  if (!isTouch && rules.mayCatchUp === true && startsLifetime(state, rules.nowMicros))
    return { kind: 'rejected', why: 'may-be-stale' };
  // The old number would get the update's dot, so it would come back if this replica has missed its removal.
  if (isUnconfirmed(rules) && changes.some((change) => keepsOldExtremum(state?.fields ?? [], change)))
    return { kind: 'rejected', why: 'unconfirmed' };

  const actor = coordinatingActor(local?.clock, closureOf(seen), rules.own);
  const dot: Dot = { replica: actor.replica, epoch: actor.epoch, counter: counterOf(known, actor) + 1 };
  const writtenAt = rules.tick(latestWrittenAt(seen, local));
  const hasSeen = (change: Dot): boolean => context === undefined || contextCovers(seen, change);
  // Drop old removed counters only before adding new ones, so that the latest removals have time to reach all replicas.
  const isClearing = state !== undefined && !isTouch && (!lives || removes);
  const start =
    isClearing && rules.hasOlderMember?.() !== true
      ? { ...state, fields: withoutRemovedCounters(state.fields, rules.membersMax) }
      : state;
  const next = updateState(start, intent, { dot, writtenAt, hasSeen }, rules.nowMicros);
  const size = liveSizeOf(next.fields);
  const grows = size > (startsOver ? 0 : liveSizeOf(state?.fields ?? []));
  // Removals are always allowed.
  if (size > rules.membersMax && grows) return { kind: 'rejected', why: 'too-many-members' };
  // Any remaining plain versions are tombstones or have expired. A last-write-wins bucket must keep them, or the old value could
  // reappear.
  const versions = rules.bucket.conflictPolicy === 'last-write-wins' ? (local?.versions ?? []) : [];
  const record = { clock: withDot(known, dot), versions, state: next };
  const isRemoval = !grows && changes.length > 0 && changes.every(takesAway);
  return { kind: 'write', record, dot, context: contextOf(record), isRemoval };
}

/** Looks up the request in the record, then in this replica's request memory. */
function earlierAttempt(
  record: VersionedRecord,
  requestId: Uint8Array,
  { requests }: WriteRules,
): { readonly dot: Dot; readonly fingerprint: number } | undefined {
  const update: KnownUpdate | undefined = updateOfRequest(record.state, requestId);
  if (update !== undefined) {
    const { replica, epoch, counter, fingerprint } = update;
    return { dot: { replica, epoch, counter }, fingerprint };
  }
  return requests?.memory.attemptSeen(requests.recordKey, requestId, record);
}

/**
 * Returns true if the change removes only what the client has seen. A removal from a once-set doesn't
 * qualify, because it is unconditional.
 */
function removesSeen(change: Change): boolean {
  switch (change.type) {
    case 'remove':
      return true;
    case 'flag':
      return !change.change;
    case 'set':
      return change.change.remove.length > 0;
    default:
      return false;
  }
}

function takesAway(change: Change): boolean {
  return removesSeen(change) && !(change.type === 'set' && change.change.add.length > 0);
}
