/**
 * A request ID names one write. A retry through another replica may create a second version, so versions with the same request ID and
 * value are *duplicates*, whatever their clocks are. Two rules follow:
 *
 * R1: A write supersedes a version if its context covers that version or one of its duplicates (`hasSeenRequest`).
 * R2: A version is dropped if one of its duplicates was superseded (`withoutReplaced`). The record's clock still covers its dot, so
 * other replicas drop it when they merge the record.
 *
 * Neither rule counts a duplicate that the version itself has superseded. A superseded duplicate isn't in any record, so the rules
 * consult the replica's request history (request-history.ts).
 */

import { updateOfRequest } from '../crdt/typed-state.ts';
import type { ConflictPolicy } from '../layout/bucket.ts';
import { couldReuseDot, covers, type Dot, type OwnReplica, sameDot, withDot } from './clocks.ts';
import {
  compareWritten,
  isReclaimed,
  mergeRecords,
  requestIndex,
  sameBody,
  sameRequest,
  type Version,
  type VersionedRecord,
  versionOfRequest,
} from './record.ts';
import { type RequestHistory, touchFingerprint } from './request-history.ts';

/** What a replica reports about a request ID. */
export interface FoundAttempt {
  readonly dot: Dot;
  readonly fingerprint?: number | undefined;
  /** See `RememberedAttempt`. */
  readonly outrankedAt?: number | undefined;
  /** True if the reporting replica created the attempt. */
  readonly isOwn?: boolean | undefined;
}

export { touchFingerprint };

/** Returns the version's touch if it has this request ID. */
export function touchOfRequest(
  { touch, expirySum }: Version,
  requestId: Uint8Array,
): FoundAttempt | undefined {
  if (touch === undefined || !sameBody(touch.requestId, requestId)) return undefined;
  return { dot: touch.dot, fingerprint: expirySum === undefined ? undefined : touchFingerprint(expirySum) };
}

const none: readonly never[] = [];

export interface KeyRequests {
  readonly memory: RequestHistory;
  readonly recordKey: Uint8Array;
}

/** Looks up a request ID in the record, and then in the history. */
export function findAttempt(
  record: VersionedRecord,
  requestId: Uint8Array,
  requests?: KeyRequests,
): FoundAttempt | undefined {
  const touch = record.versions.flatMap((version) => touchOfRequest(version, requestId) ?? [])[0];
  if (touch !== undefined) return touch;
  const version = versionOfRequest(record, requestId);
  if (version !== undefined)
    return {
      dot: version.dot,
      fingerprint: isReclaimed(version) ? undefined : requests?.memory.fingerprint(version.value),
    };
  const update = updateOfRequest(record.state, requestId);
  if (update === undefined) return requests?.memory.attemptSeen(requests.recordKey, requestId, record);
  const { replica, epoch, counter, fingerprint } = update;
  return { dot: { replica, epoch, counter }, fingerprint };
}

/** Returns true if the writer has seen the version or one of its duplicates (R1). */
export function hasSeenRequest(
  version: Version,
  held: readonly Version[],
  requests: KeyRequests | undefined,
  hasSeen: (dot: Dot) => boolean,
): boolean {
  return hasSeen(version.dot) || duplicatesOf(version, held, requests).some(hasSeen);
}

/** Returns true if R2 may drop a version. Only a replica with the history can tell, so it takes a read that repairs. */
export function mayHaveReplacedDuplicate({ versions }: VersionedRecord): boolean {
  return versions.length > 1 && versions.some(({ requestId }) => requestId !== undefined);
}

/**
 * Applies R2 to the merge of `a` and `b`. A duplicate counts as superseded in either of these cases:
 * - The clock of a remaining version from another request covers it.
 * - The clock of `a` or `b` covers it, and that record has a remaining version, but no attempt at the request.
 *
 * Attempts at two requests can supersede each other crosswise. The oldest version goes first, and then no longer counts against the
 * others, so at least one version stays.
 */
export function withoutReplaced(
  merged: VersionedRecord,
  a: VersionedRecord,
  b: VersionedRecord,
  requests: KeyRequests | undefined,
): VersionedRecord {
  if (merged.versions.length < 2) return merged;
  const withSameId = requestIndex([...a.versions, ...b.versions]);
  let kept = merged.versions;
  const isKept = ({ dot }: Version): boolean => kept.some((other) => sameDot(other.dot, dot));
  const hasReplaced = ({ clock, versions }: VersionedRecord, version: Version, duplicate: Dot): boolean =>
    covers(clock, duplicate) && !versions.some((held) => sameRequest(held, version)) && versions.some(isKept);
  for (const version of merged.versions.toSorted(compareWritten)) {
    const isReplaced = duplicatesOf(version, withSameId(version), requests).some(
      (duplicate) =>
        kept.some((other) => covers(other.clock, duplicate) && !sameRequest(other, version)) ||
        hasReplaced(a, version, duplicate) ||
        hasReplaced(b, version, duplicate),
    );
    if (isReplaced) kept = kept.filter((other) => other !== version);
  }
  return kept === merged.versions ? merged : { ...merged, versions: kept };
}

function duplicatesOf(
  version: Version,
  held: readonly Version[],
  requests: KeyRequests | undefined,
): readonly Dot[] {
  const { requestId } = version;
  if (requestId === undefined) return none;
  const duplicates = held.filter((other) => sameRequest(other, version)).map(({ dot }) => dot);
  for (const { dot, fingerprint } of requests?.memory.attemptsAt(requests.recordKey, requestId) ?? none)
    if (isReclaimed(version) || fingerprint === requests?.memory.fingerprint(version.value))
      duplicates.push(dot);
  return duplicates.filter((dot) => !sameDot(dot, version.dot) && !covers(version.clock, dot));
}

/**
 * Merges a received record into the local one and drops superseded requests. The received record may contain writes that this
 * replica made and then lost. In that case, a new epoch is added to the clock (counter 1, no version), so that later writes can't
 * reuse the lost dots. This is unnecessary if the lost writes are below the epoch floor, because those epochs are never reused.
 */
export function receiveRecord(
  local: VersionedRecord | undefined,
  incoming: VersionedRecord,
  policy: ConflictPolicy,
  own: OwnReplica,
  requests?: KeyRequests,
): VersionedRecord {
  const both = local === undefined ? incoming : mergeRecords(local, incoming, policy);
  const merged = withoutReplaced(both, local ?? incoming, incoming, requests);
  if (!couldReuseDot(local?.clock, incoming.clock, own)) return merged;
  const reborn = { replica: own.replica, epoch: own.nextEpoch(), counter: 1 };
  return { ...merged, clock: withDot(merged.clock, reborn) };
}
