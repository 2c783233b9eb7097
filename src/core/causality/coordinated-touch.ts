/**
 * Applies a touch to the coordinating replica's record. The version keeps its dot, value and timestamp, so a touch can neither undo a
 * write nor create a sibling (ADR 35).
 */

import { covers, type Dot, emptyClock, sameDot, withDot } from './clocks.ts';
import { latestWrittenAt, nextDot, withKnownEpochs } from './coordinated-write.ts';
import { mustRead } from './read-first.ts';
import {
  type CausalContext,
  contextAfterWrite,
  contextCovers,
  contextOf,
  distinctVersions,
  emptyContext,
  hasLiveState,
  isLive,
  lastTouchOf,
  type Version,
  type VersionedRecord,
} from './record.ts';
import { type FoundAttempt, hasSeenRequest, touchFingerprint, touchOfRequest } from './request-memory.ts';
import type { TouchIntent, WriteDecision, WriteRules } from './write-intent.ts';

/** `conflict` means that the key no longer has exactly one value, or that the caller's context doesn't cover that value. */
export function decideTouch(
  local: VersionedRecord | undefined,
  intent: TouchIntent,
  rules: WriteRules,
): WriteDecision {
  const { requestId, expiresAt, condition } = intent;
  const replayed = local && requestId && replay(local, requestId, intent, rules);
  if (replayed !== undefined) return replayed;
  const seen = withKnownEpochs(intent.context, local?.clock ?? emptyClock);
  if (mustRead(local, intent, { reported: intent.context, seen }, rules))
    return { kind: 'rejected', why: 'must-read' };
  const current = local && onlyValue(local, rules.nowMicros);
  const hasSeen = (dot: Dot): boolean => condition === undefined || contextCovers(condition, dot);
  if (
    !local ||
    !current ||
    !local.versions.every((one) => hasSeenRequest(one, local.versions, rules.requests, hasSeen))
  )
    return { kind: 'rejected', why: 'conflict' };

  const dot = nextDot(local, seen, rules.own);
  const writtenAt = rules.tick(latestWrittenAt(seen, local));
  if (writtenAt > (intent.startByMicros ?? writtenAt)) return { kind: 'rejected', why: 'late' };
  const before = lastTouchOf(local);
  const since = Math.max(current.keptSince ?? current.writtenAt, before?.since ?? 0);
  const touched = {
    lastTouch:
      rules.isUpgraded === true || before !== undefined ? { dot, writtenAt, since, expiresAt } : undefined,
    expiresAt,
    expirySum: requestId && intent.expirySum,
    touch: { dot, writtenAt, requestId },
  };
  // The other versions are duplicates that a retried put has left. One of them may have expired and lost its value.
  const versions = local.versions.map((version) => ({ ...version, ...touched, value: current.value }));
  const record = { ...local, clock: withDot(local.clock, dot), versions };
  return { kind: 'write', record, dot, context: contextOf(record) };
}

function onlyValue(record: VersionedRecord, nowMicros: number): Version | undefined {
  const [version, sibling] = distinctVersions(record);
  if (version === undefined || sibling !== undefined || hasLiveState(record, nowMicros)) return undefined;
  return isLive(version, nowMicros) ? version : undefined;
}

/**
 * Returns the decision for a request ID that a touch has used before. The ID of a version doesn't prevent the touch, because a
 * stored touch may be a copy of the value, from before format 14.
 */
function replay(
  local: VersionedRecord,
  requestId: Uint8Array,
  { condition = emptyContext, expirySum }: TouchIntent,
  { requests }: WriteRules,
): WriteDecision | undefined {
  const remembered = requests?.memory.attemptsAt(requests.recordKey, requestId) ?? [];
  const earlier: FoundAttempt | undefined =
    local.versions.flatMap((version) => touchOfRequest(version, requestId) ?? [])[0] ??
    remembered.find(({ dot, fingerprint }) => fingerprint <= touchFingerprint(0) && covers(local.clock, dot));
  if (earlier === undefined) return undefined;
  const { dot, fingerprint = touchFingerprint(expirySum) } = earlier;
  if (fingerprint !== touchFingerprint(expirySum)) return { kind: 'rejected', why: 'request-id-reused' };
  return { kind: 'replayed', record: local, dot, context: contextOfReplayedTouch(local, dot, condition) };
}

/** The context must cover the touched value, but not a value that has been written since. */
export function contextOfReplayedTouch(
  record: VersionedRecord | undefined,
  dot: Dot,
  sent: CausalContext,
): CausalContext {
  const current = contextOf(record);
  // A version that has kept its expiry may have inherited the touch from the value that it replaced.
  const isLatest = record?.versions.every(
    ({ touch, keptSince }) => touch !== undefined && sameDot(touch.dot, dot) && keptSince === undefined,
  );
  if (isLatest === true && record?.state === undefined) return current;
  // A context has room for one individual dot per actor, and that of the value matters more.
  return sent.dots.length > 0 && !record?.versions.some((copy) => sameDot(copy.dot, dot))
    ? sent
    : contextAfterWrite(sent, dot, current.writtenAt);
}
