/**
 * Applies a write to the coordinating replica's record. All rules for contexts, blind writes, retries and sibling limits live here.
 */

import { assert } from '../assert.ts';
import { deleteValue, isExpiredState, type TypedState } from '../crdt/typed-state.ts';
import type { BlindWrite, Bucket } from '../layout/bucket.ts';
import {
  coordinatingActor,
  counterOf,
  covers,
  type Dot,
  emptyClock,
  isClosed,
  joinClocks,
  type OwnReplica,
  type VectorClock,
} from './clocks.ts';
import { hasClosed } from './closed-epochs.ts';
import {
  addVersion,
  type CausalContext,
  clockReaches,
  closureOf,
  contextAfterWrite,
  contextCovers,
  contextOf,
  distinctVersions,
  emptyContext,
  hasLiveState,
  isLive,
  sameBody,
  type Version,
  type VersionedRecord,
  versionOfRequest,
  withState,
} from './record.ts';
import { contextBytesMax, contextLength } from './record-codec.ts';
import { hasSeenRequest, type KeyRequests } from './request-memory.ts';

export type Causality =
  | {
      readonly kind: 'context';
      readonly context: CausalContext;
      /**
       * If true, the write is rejected when this replica has a version that the context doesn't cover. A touch sets this flag so
       * that it never rewrites a stale value. In a last-write-wins bucket, the write is also backdated (see `copiedAt`).
       */
      readonly exact: boolean;
    }
  | { readonly kind: 'blind'; readonly mode: BlindWrite };

/** `keep` uses the latest expiry among the versions that the write supersedes. */
export type Expiry =
  | { readonly kind: 'at'; readonly micros: number }
  | { readonly kind: 'never' }
  | { readonly kind: 'keep' };

export interface WriteIntent {
  /** The encoded value, or undefined for a delete. */
  readonly value: Uint8Array | undefined;
  readonly causality: Causality;
  readonly expiry: Expiry;
  readonly requestId: Uint8Array | undefined;
  /** In a last-write-wins bucket, backdates the write to just after the context's timestamp, so that any newer write wins. */
  readonly keepsLater?: boolean;
  /** The upper bound on the version's timestamp. See `start-window.ts`. */
  readonly startByMicros?: number | undefined;
}

/** One update in a batched record write. */
export interface AppliedUpdate {
  readonly dot: Dot;
  readonly context: CausalContext;
  /** The state right after this update. */
  readonly state: TypedState | undefined;
}

export interface AppliedWrite {
  readonly kind: 'write';
  readonly record: VersionedRecord;
  readonly dot: Dot;
  /** Covers this write and the versions that it superseded, but not siblings that the writer never read. */
  readonly context: CausalContext;
  /**
   * The results of this update and `UpdateIntent.others`, in order. An entry is undefined if that update couldn't be batched and
   * must be applied separately.
   */
  readonly made?: readonly (AppliedUpdate | undefined)[];
  /**
   * True if the write only removes data from a CRDT. Such a write is exempt from the record size limit, even if the metadata that
   * it adds makes the record larger.
   */
  readonly isRemoval?: boolean;
}

export type WriteDecision =
  | AppliedWrite
  /** A retry of a known request. Nothing is written, but the record is replicated again to meet the retry's consistency level. */
  | {
      readonly kind: 'replayed';
      readonly record: VersionedRecord;
      readonly dot: Dot;
      readonly context: CausalContext;
    }
  | {
      readonly kind: 'rejected';
      /**
       * `context-not-reached` means that this replica must catch up before it can apply the write. There are two causes:
       * - An epoch is compacted in the context but not in the local clock, and the other replicas haven't been read yet.
       * - The context has an individual dot whose version hasn't arrived here. Adding that dot to the clock would also cover the
       *   actor's earlier writes. Leaving it out would turn the version into a sibling of the write that was meant to supersede it.
       *
       * `may-be-stale` means that this replica must try to catch up before it creates a CRDT or backdates a write.
       *
       * `unconfirmed` means that the result depends on a value that an acknowledged write may have replaced. The replica must catch
       * up if the write's level requires a majority. It can't catch up twice, so the other two reasons take precedence.
       */
      readonly why:
        | 'key-exists'
        | 'too-many-siblings'
        | 'conflict'
        | 'type-mismatch'
        | 'too-many-members'
        | 'request-id-reused'
        | 'late'
        | 'context-not-reached'
        | 'may-be-stale'
        | 'unconfirmed';
    };

export interface WriteRules {
  readonly bucket: Pick<Bucket, 'conflictPolicy' | 'siblingsMax'>;
  readonly own: OwnReplica;
  readonly nowMicros: number;
  readonly requests?: KeyRequests | undefined;
  /**
   * Determines what happens when an epoch is compacted in the context but not in the local clock. If true, the replica must catch
   * up first. If false, the writer is assumed to have seen all the writes that this replica has from that epoch.
   */
  readonly needsClosed?: boolean;
  /** True if this replica has just read the key from a quorum of replicas and merged their records. */
  readonly hasQuorum?: boolean;
  /** True if this node is a replica of the key and hasn't tried to read the other replicas yet. */
  readonly mayCatchUp?: boolean;
  /** True if keys in this cluster may hold CRDTs. */
  readonly hasStates?: boolean;
  /** True if the local record was deleted or expired more than a grace period ago, and every replica has received it. */
  readonly isSettled?: boolean;
  /** See `HybridClock.tick`. Called at most once, and only for a write that is accepted or late. */
  tick(after: number): number;
}

export function decideWrite(
  local: VersionedRecord | undefined,
  intent: WriteIntent,
  rules: WriteRules,
): WriteDecision {
  const { value, causality, requestId } = intent;
  const lastWriteWins = rules.bucket.conflictPolicy === 'last-write-wins';
  const held = local?.versions ?? [];
  if (local !== undefined && requestId !== undefined) {
    const earlier = versionOfRequest(local, requestId);
    if (earlier !== undefined) {
      if (!sameBody(earlier.value, value)) return { kind: 'rejected', why: 'request-id-reused' };
      // The stored version's clock omits compacted epochs, so copy those epochs from the retry's context.
      const sent = causality.kind === 'context' ? causality.context.clock : emptyClock;
      const seen = { clock: joinClocks(earlier.clock, sent), dots: [], writtenAt: earlier.writtenAt };
      const context = contextAfterWrite(seen, earlier.dot, earlier.writtenAt);
      return { kind: 'replayed', record: local, dot: earlier.dot, context };
    }
    const superseded = rules.requests?.memory.attemptSeen(rules.requests.recordKey, requestId, local);
    if (rules.requests !== undefined && superseded !== undefined) {
      if (superseded.fingerprint !== rules.requests.memory.fingerprint(value))
        return { kind: 'rejected', why: 'request-id-reused' };
      const seen = causality.kind === 'context' ? causality.context : emptyContext;
      const context = contextAfterWrite(seen, superseded.dot, superseded.writtenAt);
      return { kind: 'replayed', record: local, dot: superseded.dot, context };
    }
  }

  const isTyped = hasLiveState(local, rules.nowMicros);
  if (
    causality.kind === 'blind' &&
    causality.mode === 'reject' &&
    (isTyped || held.some((version) => isLive(version, rules.nowMicros)))
  ) {
    return { kind: 'rejected', why: 'key-exists' };
  }
  if (isTyped && value !== undefined) return typeMismatch(rules);
  // The put would erase a CRDT that only looks expired if this replica has missed a touch.
  if (value !== undefined && rules.hasQuorum !== true && isExpiredState(local?.state, rules.nowMicros))
    return { kind: 'rejected', why: 'context-not-reached' };
  const known = local?.clock ?? emptyClock;
  const reported = seenBy(causality, local, rules);
  const seen = hasClosed(reported.clock) ? withKnownEpochs(reported, known) : reported;
  const isBehind =
    (seen !== reported && rules.needsClosed === true) ||
    seen.dots.some((single) => !covers(known, single) && !covers(seen.clock, single));
  // In a last-write-wins bucket, timestamps alone decide which version survives, so the replica doesn't need to catch up.
  if (isBehind && !lastWriteWins) return { kind: 'rejected', why: 'context-not-reached' };
  if (causality.kind === 'context' && intent.expiry.kind === 'keep' && !clockReaches(known, seen)) {
    // The write must inherit its expiry from the versions that it supersedes, and this replica may not have them all yet.
    return { kind: 'rejected', why: 'context-not-reached' };
  }
  if ((value === undefined || causality.kind === 'context') && mustCatchUp(local, seen, intent, rules))
    return { kind: 'rejected', why: 'context-not-reached' };
  const isDatedBack = lastWriteWins && intent.keepsLater === true;
  // Timestamps can't order two backdated writes, so this replica must know about an earlier one.
  if (isDatedBack && isUnconfirmed(rules)) return { kind: 'rejected', why: 'may-be-stale' };
  if (intent.expiry.kind === 'keep' && causality.kind === 'blind' && isUnconfirmed(rules))
    return { kind: 'rejected', why: 'unconfirmed' };
  const hasSeen = (dot: Dot): boolean => contextCovers(seen, dot);
  const superseded = held.filter((version) => hasSeenRequest(version, held, rules.requests, hasSeen));
  if (causality.kind === 'context' && causality.exact && superseded.length < held.length) {
    return { kind: 'rejected', why: 'conflict' };
  }
  // A write that doesn't increase the number of siblings is always accepted, so that conflicts can be resolved.
  if (!lastWriteWins && held.length - superseded.length + 1 > rules.bucket.siblingsMax) {
    // Count siblings as readers see them: all attempts at one request count as one sibling.
    const kept = held.filter((version) => !superseded.includes(version));
    const siblings = distinctVersions({ versions: kept }).length + 1;
    if (siblings > rules.bucket.siblingsMax && siblings > distinctVersions({ versions: held }).length)
      return { kind: 'rejected', why: 'too-many-siblings' };
  }

  const actor = coordinatingActor(local?.clock, closureOf(seen), rules.own);
  // Counters are contiguous: an actor is reused only if this record covers all its writes, and a new epoch starts at 1.
  const counter = counterOf(known, actor) + 1;
  assert(counter < 2 ** 53 - 1, 'the current epoch of a live store is never compacted');
  const dot: Dot = { replica: actor.replica, epoch: actor.epoch, counter };
  const latest = latestWrittenAt(seen, local);
  let writtenAt = isDatedBack ? backdated(seen, held, intent, rules) : rules.tick(latest);
  if (writtenAt > (intent.startByMicros ?? writtenAt)) return { kind: 'rejected', why: 'late' };
  if (lastWriteWins && causality.kind === 'context' && causality.exact)
    writtenAt = copiedAt(latest, writtenAt);
  const version: Version = {
    dot,
    clock: seen.clock,
    value,
    writtenAt,
    expiresAt: expiresAt(intent, lastWriteWins ? held : superseded, rules.nowMicros),
    requestId,
  };
  const record = addVersion(local, version, superseded, rules.bucket.conflictPolicy);
  const state =
    local?.state &&
    deleteValue(local.state, hasSeen, writtenAt, {
      actor,
      seenAt: seen.writtenAt,
      nowMicros: rules.nowMicros,
    });
  return {
    kind: 'write',
    record: withState(record, state),
    dot,
    context: contextAfterWrite(reported, dot, writtenAt),
    isRemoval: value === undefined && state !== undefined,
  };
}

/** Returns true if this replica may have missed acknowledged writes, and can still read the other replicas. */
export function isUnconfirmed({ mayCatchUp, hasQuorum }: WriteRules): boolean {
  return mayCatchUp === true && hasQuorum !== true;
}

/** Rejects a write that doesn't fit the local value, unless this replica may have missed the deletion of that value. */
export function typeMismatch(rules: WriteRules): WriteDecision {
  return { kind: 'rejected', why: isUnconfirmed(rules) ? 'unconfirmed' : 'type-mismatch' };
}

/** A timestamp of this age precedes the writes that are still in flight. */
const touchAgeMicros = 60 * 1_000_000;
/** The time that adds one microsecond to a touch's timestamp. A minute of steps fits in a millisecond. */
const touchStepMicros = 100_000;

/**
 * Returns the timestamp of a touch under last-write-wins. A touch copies the value that it has read, so it must lose to a concurrent
 * put or delete. It must still win over earlier touches that it has missed. The timestamp therefore trails the hybrid clock by a minute.
 * In the value's first minute, it advances within the millisecond of the value's own timestamp instead.
 */
function copiedAt(latest: number, hybridMicros: number): number {
  const start = latest - (latest % 1_000);
  const stepped = start + Math.floor((hybridMicros - start) / touchStepMicros);
  return Math.min(hybridMicros, Math.max(latest + 1, stepped, hybridMicros - touchAgeMicros));
}

const emptyContextAgeMicros = 10 * 60 * 1_000_000;

/**
 * Returns the timestamp of a write with `keepsLater`. An empty context has no timestamp to follow. A value that was dated 1970 would
 * lose to a tombstone that reads no longer report, and its TTL would look so long that it would never be collected.
 *
 * A version that was written since the read may be backdated too, so the timestamp also stays below that version's.
 */
function backdated(
  seen: CausalContext,
  [last]: readonly Version[],
  { value }: WriteIntent,
  { nowMicros }: WriteRules,
): number {
  const isFirstValue = value !== undefined && seen.writtenAt === 0;
  const writtenAt = isFirstValue ? Math.max(1, nowMicros - emptyContextAgeMicros) : seen.writtenAt + 1;
  if (last === undefined || last.writtenAt <= seen.writtenAt) return writtenAt;
  return isFirstValue && !isLive(last, nowMicros) ? writtenAt : Math.min(writtenAt, last.writtenAt - 1);
}

/**
 * Returns true if this replica must catch up first because the key may hold a counter. This applies to two kinds of write:
 * - A delete records the counter's total. If this replica doesn't have the key, it must read the total from a quorum.
 * - A put with a context must not replace a counter, so this replica reads from the other replicas once. Any data that is still
 *   missing after that read becomes a sibling when it arrives.
 */
function mustCatchUp(
  local: VersionedRecord | undefined,
  seen: CausalContext,
  { value, causality }: WriteIntent,
  { needsClosed, hasStates, hasQuorum }: WriteRules,
): boolean {
  const hasState = local?.state !== undefined;
  if (!hasState && hasStates !== true) return false;
  const isOfAll = causality.kind === 'blind' && causality.mode === 'overwrite';
  const isBehind =
    isOfAll && hasStates === true
      ? local === undefined || hasState
      : !clockReaches(local?.clock ?? emptyClock, seen);
  if (!isBehind) return false;
  const mayHaveCounter = value === undefined && (hasState || !hasValue(local));
  return mayHaveCounter ? hasQuorum !== true || (hasState && !isOfAll) : hasState || needsClosed === true;
}

function hasValue(local: VersionedRecord | undefined): boolean {
  return local?.versions.some(({ value }) => value !== undefined) === true;
}

/**
 * Returns the context that the write uses. This is the client's context if there is one. A blind overwrite
 * uses the context of the local record.
 */
function seenBy(causality: Causality, local: VersionedRecord | undefined, rules: WriteRules): CausalContext {
  if (causality.kind === 'context') return withSettled(causality.context, local, rules);
  switch (causality.mode) {
    case 'overwrite':
    case 'reject': // no live value exists, so supersede the tombstones
      return contextOf(local);
    case 'add-sibling':
      return emptyContext;
  }
}

/**
 * Adds a settled tombstone to the context. Reads stop reporting a tombstone before it is removed, so the writer may have had no way to
 * see it. It would become a sibling of the write, or win over a backdated one.
 */
export function withSettled(
  seen: CausalContext,
  local: VersionedRecord | undefined,
  { isSettled }: Pick<WriteRules, 'isSettled'>,
): CausalContext {
  if (isSettled !== true) return seen;
  const { clock, writtenAt } = contextOf(local);
  return { ...seen, clock: joinClocks(seen.clock, clock), writtenAt: Math.max(seen.writtenAt, writtenAt) };
}

/**
 * Removes from the context any compacted entry that the local clock doesn't cover, and substitutes the local clock's entries for
 * the same epochs. Otherwise a client could forge a compacted entry and hide future writes.
 */
export function withKnownEpochs(seen: CausalContext, known: VectorClock): CausalContext {
  if (!hasClosed(seen.clock)) return seen;
  const isKnown = (entry: Dot): boolean => !isClosed(entry) || covers(known, entry);
  if (seen.clock.every(isKnown)) return seen;
  const unknown = seen.clock.filter((entry) => !isKnown(entry));
  const here = known.filter((entry) => covers(unknown, entry));
  return { ...seen, clock: joinClocks(seen.clock.filter(isKnown), here) };
}

export function latestWrittenAt(seen: CausalContext, local: VersionedRecord | undefined): number {
  let latest = Math.max(seen.writtenAt, local?.state?.changedAt ?? 0);
  for (const { writtenAt } of local?.versions ?? []) if (writtenAt > latest) latest = writtenAt;
  return latest;
}

function expiresAt(
  intent: WriteIntent,
  superseded: readonly Version[],
  nowMicros: number,
): number | undefined {
  switch (intent.expiry.kind) {
    case 'never':
      return undefined;
    case 'at':
      return intent.expiry.micros;
    case 'keep': {
      let latest: number | undefined;
      for (const version of superseded) {
        // Don't inherit the expiry of an expired version, because the new value would expire immediately.
        if (!isLive(version, nowMicros)) continue;
        if (version.expiresAt === undefined) return undefined;
        if (latest === undefined || version.expiresAt > latest) latest = version.expiresAt;
      }
      return latest;
    }
  }
}

/**
 * Returns the record without its expired versions, so that they make room for a write that would exceed a limit. If no version is
 * live, the tombstones are dropped too. This can't undo a touch that the replica has missed, because a touch creates a new version.
 */
export function withoutDeadVersions(record: VersionedRecord, nowMicros: number): VersionedRecord {
  const hasLive = record.versions.some((version) => isLive(version, nowMicros));
  const versions = record.versions.filter((version) =>
    version.value === undefined ? hasLive : isLive(version, nowMicros),
  );
  return versions.length === record.versions.length ? record : { ...record, versions };
}

/**
 * Returns the size limit that the record exceeds, if any. A write that doesn't grow the record is always
 * accepted, because merges can push a record over the limit, and clients must still be able to resolve its
 * siblings. `bytesBefore` is 0 for a new key.
 */
export function exceedsBounds(
  record: VersionedRecord,
  bytes: number,
  bytesBefore: number,
  recordBytesMax: number,
): 'record-too-large' | 'context-too-large' | undefined {
  if (bytes <= bytesBefore) return undefined;
  if (bytes > recordBytesMax) return 'record-too-large';
  return contextLength(contextOf(record)) > contextBytesMax ? 'context-too-large' : undefined;
}
