/** The second step of a last-write-wins write that was outranked by a version which its coordinating replica had missed (ADR 4). */

import { covers, type Dot, type HybridClock, sameDot, timeMicrosMax } from './clocks.ts';
import { decideWrite } from './coordinated-write.ts';
import { compareWritten, contextOf, sameBody, sameRequest, type VersionedRecord } from './record.ts';
import type { KeyRequests } from './request-memory.ts';
import type { WriteDecision, WriteIntent, WriteRules } from './write-intent.ts';

/**
 * Under last-write-wins, returns true if a merge has kept a later version than that of `incoming`. A write that was retried elsewhere
 * doesn't count, because the later version may follow that retry.
 */
export function isOutranked(
  { versions: [sent] }: VersionedRecord,
  { versions: [kept] }: VersionedRecord,
  requests: KeyRequests,
): boolean {
  if (sent === undefined || kept === undefined || compareWritten(kept, sent) <= 0) return false;
  return !sameRequest(kept, sent) && !hasOtherAttempt(requests, sent.requestId, sent.dot);
}

function hasOtherAttempt(
  requests: KeyRequests | undefined,
  requestId: Uint8Array | undefined,
  own: Dot,
): boolean {
  if (requests === undefined || requestId === undefined) return false;
  return requests.memory.attemptsAt(requests.recordKey, requestId).some(({ dot }) => !sameDot(dot, own));
}

/**
 * Returns a write's timestamp, dated back by the duration of its read. Another attempt at the request may have succeeded during that
 * read, and a write that has followed that attempt must win.
 */
export function timestampBefore(readMs: number | undefined, clock: HybridClock, after: number): number {
  const now = clock.tick(after);
  if (readMs === undefined) return now;
  return Math.min(now, Math.max(now - Math.floor(readMs * 1_000), after + 1, clock.fence + 1));
}

/** `local` must include the records of a quorum, and `first` is the dot of the write's first version. */
export function decideRestamp(
  local: VersionedRecord | undefined,
  intent: WriteIntent,
  rules: WriteRules,
  { first, fenceMicros }: { readonly first: Dot; readonly fenceMicros: number },
): WriteDecision {
  const latest = local?.versions[0];
  // If the latest writer had seen the first version, or may have followed a retry, a second version would undo that writer's change.
  const wasSeen =
    latest !== undefined &&
    (sameDot(latest.dot, first) ||
      covers(latest.clock, first) ||
      (intent.requestId !== undefined && sameBody(latest.requestId, intent.requestId)));
  if (local && (wasSeen || hasOtherAttempt(rules.requests, intent.requestId, first)))
    return { kind: 'replayed', record: local, dot: first, context: contextOf(local) };
  // Until the fence reaches the start deadline, the record has nothing that followed from a resend (start-window.ts).
  const isFenced = fenceMicros >= (intent.startByMicros ?? 0);
  return decideWrite(local, isFenced ? intent : { ...intent, startByMicros: undefined }, {
    ...rules,
    // The request history already has the first version.
    requests: undefined,
    attempt: undefined,
    first,
    // The lowest timestamp that wins leaves the most room for writes that began in the meantime.
    tick: (after) => Math.min(after + 1, timeMicrosMax),
  });
}
