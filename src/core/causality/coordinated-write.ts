/**
 * Applies a write to the coordinating replica's record. All rules for contexts, blind writes, retries and sibling limits live here.
 */

import { assert } from '../assert.ts';
import { deleteValue } from '../crdt/typed-state.ts';
import { touchesHistory, withEntry } from '../history/add-entry.ts';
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
import { withKeptExpiry } from './kept-expiry.ts';
import { mustRead } from './read-first.ts';
import {
  addVersion,
  type CausalContext,
  changedAt,
  closureOf,
  contextAfterWrite,
  contextCovers,
  contextOf,
  distinctVersions,
  emptyContext,
  hasLiveState,
  isLive,
  isReclaimed,
  lastTouchOf,
  mayHaveValue,
  type Version,
  type VersionedRecord,
  versionOfRequest,
  withState,
} from './record.ts';
import { contextBytesMax, contextLength, encodedLength } from './record-codec.ts';
import { hasSeenRequest } from './request-memory.ts';
import type { Causality, WriteDecision, WriteIntent, WriteRules } from './write-intent.ts';

export function decideWrite(
  local: VersionedRecord | undefined,
  intent: WriteIntent,
  rules: WriteRules,
): WriteDecision {
  const { value, causality, requestId } = intent;
  const lastWriteWins = rules.bucket.conflictPolicy === 'last-write-wins';
  const held = local?.versions ?? [];
  const replayed = local && requestId && replay(local, requestId, intent, rules);
  if ((lastWriteWins || replayed === undefined) && mustAskForAttempt(intent, rules))
    return { kind: 'rejected', why: 'must-read' };
  if (replayed !== undefined) return replayed;
  const known = local?.clock ?? emptyClock;
  const reported = seenBy(causality, local, rules);
  const seen = withKnownEpochs(reported, known);
  if (mustRead(local, intent, { reported, seen }, rules)) return { kind: 'rejected', why: 'must-read' };

  const isTyped = hasLiveState(local, rules.nowMicros);
  if (
    causality.kind === 'blind' &&
    causality.mode === 'reject' &&
    (isTyped || held.some((version) => isLive(version, rules.nowMicros)))
  ) {
    return { kind: 'rejected', why: 'key-exists' };
  }
  if (isTyped && value !== undefined) return { kind: 'rejected', why: 'type-mismatch' };
  const hasSeen = (dot: Dot): boolean => contextCovers(seen, dot);
  const superseded = held.filter((version) => hasSeenRequest(version, held, rules.requests, hasSeen));
  // A write that doesn't increase the number of siblings is always accepted, so that conflicts can be resolved.
  if (!lastWriteWins && held.length - superseded.length + 1 > rules.bucket.siblingsMax) {
    // Count siblings as readers see them: all attempts at one request count as one sibling.
    const kept = held.filter((version) => !superseded.includes(version));
    const siblings = distinctVersions({ versions: kept }).length + 1;
    if (siblings > rules.bucket.siblingsMax && siblings > distinctVersions({ versions: held }).length)
      return { kind: 'rejected', why: 'too-many-siblings' };
  }

  const dot = nextDot(local, seen, rules.own);
  const isDatedBack = lastWriteWins && intent.keepsLater === true;
  const writtenAt = isDatedBack
    ? backdated(seen, held, intent, rules)
    : rules.tick(latestWrittenAt(seen, local));
  if (writtenAt > (intent.startByMicros ?? writtenAt)) return { kind: 'rejected', why: 'late' };
  const { expiry } = intent;
  const own: Version = {
    dot,
    clock: seen.clock,
    value,
    writtenAt,
    expiresAt: expiry.kind === 'never' ? undefined : expiry.micros,
    requestId,
    expirySum: expiry.kind === 'never' ? undefined : intent.expirySum,
    touch: undefined,
    keptSince: undefined,
    lastTouch: lastTouchOf(local),
  };
  const version = withKeptExpiry(own, intent, local, seen, rules);
  if (typeof version === 'string') return { kind: 'rejected', why: version };
  const record = addVersion(local, version, superseded, rules.bucket.conflictPolicy);
  const state =
    local?.state &&
    deleteValue(local.state, hasSeen, writtenAt, {
      actor: dot,
      seenAt: seen.writtenAt,
      nowMicros: rules.nowMicros,
    });
  const written = withState(record, state);
  return {
    kind: 'write',
    record: touchesHistory(local, intent, rules.bucket)
      ? withWrite(local, written, { version, isDatedBack }, intent, rules)
      : written,
    dot,
    context: contextAfterWrite(reported, dot, writtenAt),
    isRemoval: value === undefined && state !== undefined,
  };
}

function withWrite(
  local: VersionedRecord | undefined,
  written: VersionedRecord,
  { version, isDatedBack }: { readonly version: Version; readonly isDatedBack: boolean },
  { author, purges }: WriteIntent,
  { bucket, nowMicros, first, callId, tick, recordBytesMax = Number.POSITIVE_INFINITY }: WriteRules,
): VersionedRecord {
  const madeAt = isDatedBack ? tick(latestWrittenAt(emptyContext, local)) : version.writtenAt;
  const followsGap = hasLiveState(local, nowMicros);
  const write = { version, madeAt, author, purges, first, callId, followsGap };
  const limits = { bucket, nowMicros, roomBytes: recordBytesMax - encodedLength(written) };
  return { ...written, history: withEntry(local ?? { versions: [] }, written.versions, write, limits) };
}

/**
 * Returns true if the write isn't marked as a retry, but another attempt at it may have been applied. Only a start deadline keeps a
 * first attempt ahead of its retries.
 */
export function mayBeUnmarkedRetry({ requestId, isRetry, startByMicros }: WriteIntent): boolean {
  return requestId !== undefined && isRetry !== true && startByMicros === undefined;
}

/**
 * Under last-write-wins, a possible retry asks the other replicas even if this one has its first attempt, because they may have outranked
 * that attempt. Any other write keeps its single round trip, unless this replica's history lacks some of the key's writes.
 */
function mustAskForAttempt(
  intent: WriteIntent,
  { bucket, peers, needsMajority, requests }: WriteRules,
): boolean {
  if (peers !== 'unread' || needsMajority !== true || intent.keepsLater === true) return false;
  if (!mayBeUnmarkedRetry(intent)) return intent.isRetry === true;
  const isUnmarked = intent.isRetry === undefined;
  const lacksWrites = (): boolean => requests?.memory.lacksWrites(requests.recordKey) === true;
  // With siblings, a merge drops a duplicate if any replica's history has the first attempt.
  return bucket.conflictPolicy === 'last-write-wins'
    ? isUnmarked || lacksWrites()
    : isUnmarked && lacksWrites();
}

/** Returns the decision for a request ID that has been used before. */
function replay(
  local: VersionedRecord,
  requestId: Uint8Array,
  intent: WriteIntent,
  { requests, attempt }: WriteRules,
): WriteDecision | undefined {
  const { value, causality } = intent;
  const sent = causality.kind === 'context' ? causality.context : emptyContext;
  const earlier = versionOfRequest(local, requestId);
  const remembered = requests?.memory.attemptSeen(requests.recordKey, requestId, local);
  if (earlier !== undefined) {
    const hadOtherValue =
      isReclaimed(earlier) &&
      remembered !== undefined &&
      remembered.fingerprint !== requests?.memory.fingerprint(value);
    if (!mayHaveValue(earlier, value) || hadOtherValue || hasOtherExpiry(earlier, intent))
      return { kind: 'rejected', why: 'request-id-reused' };
    // The stored version's clock omits compacted epochs, so copy those epochs from the retry's context.
    const seen = { clock: joinClocks(earlier.clock, sent.clock), dots: [], writtenAt: earlier.writtenAt };
    const context = contextAfterWrite(seen, earlier.dot, earlier.writtenAt);
    return { kind: 'replayed', record: local, dot: earlier.dot, context };
  }
  const superseded = remembered ?? (attempt && covers(local.clock, attempt.dot) ? attempt : undefined);
  if (superseded === undefined) return undefined;
  const { dot, fingerprint } = superseded;
  if (fingerprint !== undefined && fingerprint !== requests?.memory.fingerprint(value))
    return { kind: 'rejected', why: 'request-id-reused' };
  const context = contextAfterWrite(sent, dot, (remembered ?? contextOf(local)).writtenAt);
  return { kind: 'replayed', record: local, dot, context };
}

/** A put's expiry option stops mattering once its version has been touched or replaced. */
function hasOtherExpiry(stored: Version, { expiry, expirySum }: WriteIntent): boolean {
  if (stored.touch !== undefined) return false;
  if (stored.expirySum !== undefined) return stored.expirySum !== expirySum;
  return stored.expiresAt === undefined && expiry.kind === 'at' && expirySum !== defaultExpirySum;
}

/** The `expirySum` of a request without an expiry option. The bucket's default TTL may change between its attempts. */
export const defaultExpirySum = 0;

export function nextDot(local: VersionedRecord | undefined, seen: CausalContext, own: OwnReplica): Dot {
  const actor = coordinatingActor(local?.clock, closureOf(seen), own);
  // Counters are contiguous: an actor is reused only if this record covers all its writes, and a new epoch starts at 1.
  const counter = counterOf(local?.clock ?? emptyClock, actor) + 1;
  assert(counter < 2 ** 53 - 1, 'the current epoch of a live store is never compacted');
  return { replica: actor.replica, epoch: actor.epoch, counter };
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
  let latest = Math.max(seen.writtenAt, local?.state?.changedAt ?? 0, lastTouchOf(local)?.writtenAt ?? 0);
  for (const version of local?.versions ?? []) latest = Math.max(latest, changedAt(version));
  return latest;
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
