/** Applies a CRDT update to the coordinating replica's record, as coordinated-write.ts does for plain values. */

import { type Change, liveSizeOf, removesSeen } from '../crdt/fields.ts';
import { withoutRemovedCounters } from '../crdt/removed-counters.ts';
import { mapFields, stateAt, updateState } from '../crdt/typed-state.ts';
import { withoutVersions } from '../history/add-entry.ts';
import { matchesSum } from '../request-sum.ts';
import {
  type Actor,
  allWrites,
  compareActors,
  counterOf,
  covers,
  type Dot,
  emptyClock,
  withDot,
} from './clocks.ts';
import { latestWrittenAt, nextDot, withKnownEpochs } from './coordinated-write.ts';
import { mustRead } from './read-first.ts';
import {
  contextCovers,
  contextOf,
  emptyContext,
  isLive,
  type VersionedRecord,
  withHistory,
} from './record.ts';
import { type FoundAttempt, findAttempt } from './request-memory.ts';
import type {
  AppliedUpdate,
  RewindIntent,
  UpdateIntent,
  UpdateRules,
  WriteDecision,
  WriteRules,
} from './write-intent.ts';

/** Returns true if the update can share the read of a batch, which searches for no context. */
export function canJoin({ changes, context }: UpdateIntent | RewindIntent): boolean {
  return context === undefined && changes.length > 0;
}

/** Applies the rest of a batch to the result of its first update. */
export function withOthers(
  first: WriteDecision,
  { others }: UpdateIntent,
  rules: UpdateRules,
): WriteDecision {
  if (first.kind !== 'write' || others === undefined) return first;
  let { record } = first;
  const made: (AppliedUpdate | undefined)[] = [
    { dot: first.dot, context: first.context, state: record.state },
  ];
  for (const other of others) {
    const next = decideUpdate(record, other, rules);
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
  if (mustRead(local, intent, { reported, seen }, rules)) return { kind: 'rejected', why: 'must-read' };
  if (local?.versions.some((version) => isLive(version, rules.nowMicros)))
    return { kind: 'rejected', why: 'type-mismatch' };

  const removes = changes.some(removesSeen);
  const isTouch = changes.length === 0;
  const before = stateAt(state, rules.nowMicros);
  // The value has expired or been deleted since the touch read it.
  if (isTouch && before === undefined) return { kind: 'rejected', why: 'conflict' };
  const dot = nextDot(local, seen, rules.own);
  const writtenAt = rules.tick(latestWrittenAt(seen, local));
  const hasSeen = (change: Dot): boolean => context === undefined || contextCovers(seen, change);
  const mayForget = (actor: Actor): boolean =>
    compareActors(actor, dot) === 0 || counterOf(known, actor) === allWrites;
  const start =
    state !== undefined && (before === undefined || removes)
      ? mapFields(state, ({ fields }) => withoutRemovedCounters(fields, rules.membersMax, mayForget))
      : state;
  const isNamed = rules.isUpgraded === true || state?.lifetimes !== undefined;
  const named = isNamed ? { hasQuorum: rules.peers === 'quorum', mayForget } : undefined;
  const next = updateState(start, intent, { dot, writtenAt, hasSeen }, rules.nowMicros, named);
  const size = liveSizeOf((stateAt(next, rules.nowMicros) ?? next).fields);
  const grows = size > liveSizeOf(before?.fields ?? []);
  // Removals are always allowed.
  if (size > rules.membersMax && grows) return { kind: 'rejected', why: 'too-many-members' };
  // Any remaining plain versions are tombstones or have expired. A last-write-wins bucket must keep them, or the old value could
  // reappear.
  const versions = rules.bucket.conflictPolicy === 'last-write-wins' ? (local?.versions ?? []) : [];
  const history = local?.history && (versions.length > 0 ? local.history : withoutVersions(local, writtenAt));
  const record = withHistory({ clock: withDot(known, dot), versions, state: next }, history);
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
