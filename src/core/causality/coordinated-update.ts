/** Applies a CRDT update to the coordinating replica's record, as coordinated-write.ts does for plain values. */

import { type Change, exists, isCounter, liveSizeOf, removesSeen } from '../crdt/fields.ts';
import { withoutRemovedCounters } from '../crdt/removed-counters.ts';
import { isExpiredState, updateState } from '../crdt/typed-state.ts';
import { matchesSum } from '../request-sum.ts';
import { covers, type Dot, emptyClock, withDot } from './clocks.ts';
import { decideTouch } from './coordinated-touch.ts';
import { decideWrite, latestWrittenAt, nextDot, withKnownEpochs } from './coordinated-write.ts';
import { reasonToRead } from './read-first.ts';
import {
  contextCovers,
  contextOf,
  emptyContext,
  hasLiveState,
  isLive,
  type VersionedRecord,
} from './record.ts';
import { type FoundAttempt, findAttempt } from './request-memory.ts';
import type {
  AppliedUpdate,
  AppliedWrite,
  ClientIntent,
  UpdateIntent,
  UpdateRules,
  WriteDecision,
  WriteIntent,
  WriteRules,
} from './write-intent.ts';

export function decide(
  local: VersionedRecord | undefined,
  intent: ClientIntent,
  rules: UpdateRules,
): WriteDecision {
  if ('causality' in intent)
    return unlessCounterRemains(decideWrite(local, intent, rules), local, intent, rules);
  if ('condition' in intent) return decideTouch(local, intent, rules);
  const decision = decideUpdate(local, intent, rules);
  return decision.kind === 'write' && intent.others !== undefined
    ? withOthers(decision, intent.others, rules)
    : decision;
}

/**
 * A counter that has changed since a delete's context was read keeps its whole count. The delete therefore fails, unless its caller has
 * asked to keep later writes. A counter that was added since the read just survives, like any other concurrent write.
 *
 * A delete that leaves a counter and removes nothing also fails. Releases up to 0.7.0 drop a counter's first dots when they change it,
 * after which it looks like a new one.
 */
function unlessCounterRemains(
  decision: WriteDecision,
  local: VersionedRecord | undefined,
  { causality, keepsLater }: WriteIntent,
  { nowMicros }: WriteRules,
): WriteDecision {
  if (
    decision.kind !== 'write' ||
    decision.isRemoval !== true ||
    causality.kind !== 'context' ||
    keepsLater === true ||
    local === undefined
  )
    return decision;
  const { record } = decision;
  const counters = record.state?.fields.filter((field) => exists(field) && isCounter(field)) ?? [];
  if (counters.length === 0 || !hasLiveState(record, nowMicros)) return decision;
  const seen = withKnownEpochs(causality.context, local.clock);
  const wasRead = counters.some(({ dots }) => dots.some((dot) => contextCovers(seen, dot)));
  return wasRead || removesNothing(local, record, nowMicros)
    ? { kind: 'rejected', why: 'conflict' }
    : decision;
}

/** The fields and versions that a delete doesn't affect keep their identity. */
function removesNothing(before: VersionedRecord, after: VersionedRecord, nowMicros: number): boolean {
  const kept = new Set(after.state?.fields);
  return (
    (before.state?.fields ?? []).every((field) => !exists(field) || kept.has(field)) &&
    before.versions.every((version) => !isLive(version, nowMicros) || after.versions.includes(version))
  );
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
  // The read and the reported earlier attempt apply only to the first update.
  const peers = rules.peers === 'quorum' ? 'asked' : rules.peers;
  for (const other of others) {
    const next = decideUpdate(record, other, { ...rules, attempt: undefined, peers });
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
    const sum = { body: intent.fingerprint, otherBody: intent.otherFingerprint };
    if (!matchesSum(earlier.fingerprint ?? sum.body, sum))
      return { kind: 'rejected', why: 'request-id-reused' };
    return { kind: 'replayed', record: local, dot: earlier.dot, context: contextOf(local) };
  }
  const known = local?.clock ?? emptyClock;
  const reported = context ?? emptyContext;
  const seen = withKnownEpochs(reported, known);
  const why = reasonToRead(local, intent, { reported, seen }, rules);
  if (why !== undefined) return { kind: 'rejected', why };
  if (local?.versions.some((version) => isLive(version, rules.nowMicros)))
    return { kind: 'rejected', why: 'type-mismatch' };

  const removes = changes.some(removesSeen);
  const isTouch = changes.length === 0;
  const lives = hasLiveState(local, rules.nowMicros);
  const startsOver = !isTouch && isExpiredState(state, rules.nowMicros);
  const dot = nextDot(local, seen, rules.own);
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

/** Looks up the request in the record, in this replica's request memory, and in what the other replicas have reported. */
function earlierAttempt(
  record: VersionedRecord,
  requestId: Uint8Array,
  { requests, attempt }: WriteRules,
): FoundAttempt | undefined {
  const reported = attempt && covers(record.clock, attempt.dot) ? attempt : undefined;
  return findAttempt(record, requestId, requests) ?? reported;
}

function takesAway(change: Change): boolean {
  return removesSeen(change) && !(change.type === 'set' && change.change.add.length > 0);
}
