/**
 * Decides whether a write must read the key's other replicas first. The coordinating replica may have missed acknowledged writes and
 * touches, so it reads if the result depends on the stored value (ADR 35). It reads at most once.
 */

import { removesSeen } from '../crdt/fields.ts';
import { isExpiredState, startsLifetime } from '../crdt/typed-state.ts';
import type { ConflictPolicy } from '../layout/bucket.ts';
import { covers, emptyClock } from './clocks.ts';
import {
  type CausalContext,
  clockReaches,
  hasLiveState,
  isLive,
  isReclaimed,
  type VersionedRecord,
} from './record.ts';
import type { ClientIntent, TouchIntent, UpdateIntent, WriteIntent, WriteRules } from './write-intent.ts';

interface Contexts {
  /** The writer's context. */
  readonly reported: CausalContext;
  /** The same object, unless it has compacted epochs that this replica can't verify. See `withKnownEpochs`. */
  readonly seen: CausalContext;
}

/** What a write needs to know, from the most to the least. */
type Need =
  /** A particular write that this replica lacks. */
  | 'missing-write'
  /** The records of a quorum. */
  | 'quorum'
  /** The records of the replicas that respond. A fallback node can't do without them. */
  | 'replicas'
  /** Likewise, but a fallback node proceeds. */
  | 'best-effort'
  /** The records of a majority, but only if the write's level promises that much. */
  | 'own-level'
  | 'nothing';

/** What a write needs from its read, in addition to the records of a quorum. */
export interface ReadNeed {
  /** The writes that the client has seen. The read looks for a replica that has them. */
  readonly context: CausalContext | undefined;
  /** Set if an earlier attempt may have been applied. An update must find that attempt, because it would otherwise count twice. */
  readonly retry?: { readonly requestId: Uint8Array; readonly mustFind: boolean } | undefined;
  /** True for a delete. Above QUORUM, it also removes weaker writes, so it asks as many replicas as it writes to. */
  readonly asksWriteLevel?: boolean;
  /** True for a purge, which must also erase a value that only one replica has. */
  readonly asksAll?: boolean | undefined;
}

export type Room =
  | { readonly kind: 'made'; readonly record: VersionedRecord }
  | { readonly kind: 'must-read' | 'none' };

/** Returns false if the write can be decided from `local`. */
export function mustRead(
  local: VersionedRecord | undefined,
  intent: WriteIntent | TouchIntent | UpdateIntent,
  contexts: Contexts,
  rules: WriteRules,
): boolean {
  const { peers, needsMajority } = rules;
  switch (needOf(local, intent, contexts, rules)) {
    case 'missing-write':
      return true;
    case 'quorum':
      return peers !== 'quorum';
    case 'replicas':
      return peers === 'unread' || peers === 'unreachable';
    case 'best-effort':
      return peers === 'unread';
    case 'own-level':
      return peers === 'unread' && needsMajority === true;
    case 'nothing':
      return false;
  }
}

/** A write reads only once, so its read must satisfy every need that the write may turn out to have. */
export function readNeedOf(intent: ClientIntent): ReadNeed {
  switch (intent.kind) {
    case 'write': {
      const { value, causality, isRetry, requestId } = intent;
      return {
        context: causality.kind === 'context' ? causality.context : undefined,
        retry: isRetry && requestId ? { requestId, mustFind: false } : undefined,
        asksWriteLevel: value === undefined,
        asksAll: intent.purges,
      };
    }
    case 'touch':
    case 'update':
    case 'rewind':
      return { context: intent.context };
  }
}

/**
 * Decides whether a write that exceeds a limit can make room by dropping expired versions. That takes the records of a quorum, because one
 * replica may have missed a touch.
 */
export function makeRoom(local: VersionedRecord, peers: WriteRules['peers'], nowMicros: number): Room {
  const record = withoutDeadVersions(local, nowMicros);
  if (record === local) return { kind: 'none' };
  if (peers === 'quorum') return { kind: 'made', record };
  return { kind: peers === 'unread' ? 'must-read' : 'none' };
}

/**
 * Returns true if a write without a context replaces or checks whatever is stored. Under last-write-wins, a put replaces older values
 * by its timestamp instead.
 */
export function actsOnStored(intent: ClientIntent, policy: ConflictPolicy): boolean {
  if (intent.kind !== 'write' || intent.causality.kind !== 'blind') return false;
  const { mode } = intent.causality;
  return mode === 'reject' || (mode === 'overwrite' && (intent.value === undefined || policy === 'siblings'));
}

function needOf(
  local: VersionedRecord | undefined,
  intent: WriteIntent | TouchIntent | UpdateIntent,
  contexts: Contexts,
  rules: WriteRules,
): Need {
  if (intent.kind === 'write') return needOfWrite(local, intent, contexts, rules);
  if (intent.kind === 'update') return needOfUpdate(local, intent, contexts, rules);
  // A touch has already read a quorum.
  return clockReaches(local?.clock ?? emptyClock, contexts.seen) ? 'nothing' : 'missing-write';
}

function needOfWrite(
  local: VersionedRecord | undefined,
  intent: WriteIntent,
  { reported, seen }: Contexts,
  { bucket: { conflictPolicy }, nowMicros }: WriteRules,
): Need {
  const { value, causality, expiry } = intent;
  const known = local?.clock ?? emptyClock;
  const hasState = local?.state !== undefined;
  const hasSiblings = conflictPolicy !== 'last-write-wins';
  // The put is rejected, unless this replica has missed the CRDT's deletion.
  if (value !== undefined && hasLiveState(local, nowMicros)) return 'own-level';

  const isBehind = !clockReaches(known, seen);
  // An expiry to keep and a count to remove are only in the writes that the client has read.
  if (isBehind && (expiry.kind === 'keep' || hasState)) return 'missing-write';
  // Adding an individual dot to the clock would also cover its actor's earlier writes. Leaving it out would create a sibling.
  if (isBehind && hasSiblings && seen.dots.some((dot) => !covers(known, dot) && !covers(seen.clock, dot)))
    return 'missing-write';
  // The put would erase a CRDT that only looks expired if this replica has missed a touch.
  if (value !== undefined && isExpiredState(local?.state, nowMicros)) return 'quorum';
  if (value === undefined) {
    // A delete records a counter's total, so it needs a quorum unless it knows that the key has no counter.
    const deletesAll = causality.kind === 'blind' && causality.mode === 'overwrite';
    if (deletesAll ? local === undefined || hasState : isBehind && !hasValue(local)) return 'quorum';
  }
  // The write must not replace a counter that it lacks, and only the replicas know which writes a compacted epoch covers.
  if (isBehind || (hasSiblings && seen !== reported)) return 'replicas';
  // A purge must follow every entry, and a previous state must not come from one stale replica.
  if (intent.returnsPrevious === true) return 'replicas';
  if (intent.purges === true) return 'best-effort';
  // Timestamps can't order two backdated writes, so this replica must know about an earlier one.
  if (!hasSiblings && intent.keepsLater === true) return 'best-effort';
  const keepsExpiry =
    intent.inheritsExpiry === true ||
    expiry.kind === 'keep' ||
    (expiry.kind === 'at' && expiry.mayBeKept === true);
  return keepsExpiry || intent.isRetry === true || actsOnStored(intent, conflictPolicy)
    ? 'own-level'
    : 'nothing';
}

function needOfUpdate(
  local: VersionedRecord | undefined,
  { changes, context, isRetry }: UpdateIntent,
  { seen }: Contexts,
  { attempt, nowMicros }: WriteRules,
): Need {
  // An earlier attempt that had arrived here would have been replayed.
  if (attempt !== undefined) return 'missing-write';
  const state = local?.state;
  const isTouch = changes.length === 0;
  const removes = changes.some(removesSeen);
  // A replica can remove only the elements that it has.
  if ((removes || isTouch) && !clockReaches(local?.clock ?? emptyClock, seen)) return 'missing-write';
  if (removes && seen !== context) return 'quorum';
  if (isTouch) return 'nothing';
  // A touch of a CRDT reaches a quorum in every region (`crdtTouchLevelOf`), so any quorum can confirm the expiry.
  if (isExpiredState(state, nowMicros)) return 'quorum';
  // A fallback node can't claim the request ID.
  if (isRetry) return 'replicas';
  // The update would set the expiry, but other replicas may have a value whose expiry must apply.
  return startsLifetime(state, nowMicros) ? 'best-effort' : 'own-level';
}

function hasValue(local: VersionedRecord | undefined): boolean {
  return local?.versions.some(({ value }) => value !== undefined) === true;
}

/** If no version is live, the tombstones are dropped too. */
function withoutDeadVersions(record: VersionedRecord, nowMicros: number): VersionedRecord {
  const hasLive = record.versions.some((version) => isLive(version, nowMicros));
  const versions = record.versions.filter((version) =>
    version.value === undefined && !isReclaimed(version) ? hasLive : isLive(version, nowMicros),
  );
  return versions.length === record.versions.length ? record : { ...record, versions };
}
