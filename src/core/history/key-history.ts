/**
 * What a reader sees of a key's history, in any kind of bucket.
 *
 * Get the record with `readRecord` in `src/key-value/read-record.ts`, or decode the bytes from a scan with `decodeShownRecord`. Pass it
 * to `keyHistory`, which applies the bucket's current limits. Then use `stateAtTime`, `stateOfVersion` or `previousState`. A scanned
 * linearizable record may be uncommitted, locked or attached to a lease, so read such a key again before you act on it.
 */

import { equalBytes } from '../bytes.ts';
import { compareDots, type Dot, dotText, sameDot } from '../causality/clocks.ts';
import { hasLiveState, type VersionedRecord } from '../causality/record.ts';
import type { Bucket } from '../layout/bucket.ts';
import { type Cut, type Entry, unrecordedEntry, wasWritten, withValueOf } from './entry.ts';
import { agedBefore, type HistorySettings, withinLimits } from './history-limits.ts';
import { historyIn, holdsDot, union } from './merge-history.ts';

/** One put or delete. All times are in Unix microseconds. */
export interface PastWrite {
  /** The name of the write in the API. */
  readonly version: string;
  readonly dot: Dot;
  readonly writtenAt: number;
  /** The caller's identity in UTF-8. */
  readonly author: Uint8Array;
  /** The encoded `Value`, or undefined for a deletion. */
  readonly value: Uint8Array | undefined;
  readonly expiresAt: number | undefined;
  readonly isCurrent: boolean;
}

export interface KeyHistory {
  /** Newest first, and one for each request. With siblings, there may be more than the bucket's `history`. */
  readonly entries: readonly PastWrite[];
  /** The earliest time for which the key's state is known. */
  readonly reaches: number;
  readonly cut: Cut;
  /** True if the key holds a CRDT now. No state of such a key is within reach. */
  readonly hasCrdt: boolean;
  /** Like `entries`, but with every attempt, and with the writes that readers don't see. */
  readonly spans: readonly Span[];
}

/** The time during which a write was part of the key's state. */
interface Span {
  readonly write: PastWrite;
  readonly request: number;
  readonly until: number;
  /** `unlisted` is a deletion that no caller is known to have made. */
  readonly kind: 'listed' | 'expired' | 'unlisted';
}

export type PastState =
  /** The writes, newest first. They may be or include deletions, and there are none if the key didn't exist. */
  | { readonly kind: 'known'; readonly entries: readonly PastWrite[] }
  /** The key had a value then, but that value has expired since. */
  | { readonly kind: 'expired' }
  /** See `KeyHistory.reaches`. */
  | { readonly kind: 'out-of-reach' };

const never = Number.POSITIVE_INFINITY;
const outOfReach: PastState = { kind: 'out-of-reach' };

/** The bucket must keep a history. `record` is undefined if the key has none. Throws MalformedError. */
export function keyHistory(
  record: VersionedRecord | undefined,
  bucket: HistorySettings & Pick<Bucket, 'conflictPolicy'>,
  nowMicros: number,
): KeyHistory {
  const { conflictPolicy } = bucket;
  const versions = record?.versions.filter(wasWritten) ?? [];
  const history = withinLimits(historyIn(record ?? {}), versions, bucket, nowMicros);
  const current = versions.map((version) => {
    const entry = history.entries.find(({ dot }) => sameDot(dot, version.dot));
    return withValueOf(entry ?? unrecordedEntry(version), version);
  });
  const replaced = history.entries.filter(({ dot }) => !holdsDot(versions, dot));
  const entries = union(replaced, current).toSorted((a, b) => b.at - a.at || compareDots(b.dot, a.dot));
  const spans = entries.map((entry): Span => {
    const { dot, at, author, value, expiresAt, request, isDeletion } = entry;
    const isCurrent = holdsDot(versions, dot);
    const version = conflictPolicy === 'linearizable' ? String(dot.counter) : dotText(dot);
    const isGone = value === undefined || (expiresAt ?? never) <= nowMicros;
    return {
      write: { version, dot, writtenAt: at, author, value, expiresAt, isCurrent },
      request,
      until: isCurrent ? never : replacedAt(entry, entries, conflictPolicy),
      kind: isDeletion ? (entry.isRecorded ? 'listed' : 'unlisted') : isGone ? 'expired' : 'listed',
    };
  });
  const hasCrdt = hasLiveState(record, nowMicros);
  const gap = Math.max(record?.state?.changedAt ?? 0, entries.find(({ followsGap }) => followsGap)?.at ?? 0);
  // A key whose history is complete didn't exist before its first entry, unless an older tombstone has been collected.
  const start = Math.min(entries.at(-1)?.at ?? never, agedBefore(bucket, nowMicros));
  const reaches = Math.max(history.floor, gap, start);
  const cut = gap > history.floor ? 'age' : history.cut;
  return { entries: distinct(spans, conflictPolicy), reaches, cut, hasCrdt, spans };
}

/** A replica that has missed a write doesn't note when it replaces that write, so the other entries must show it. */
function replacedAt(entry: Entry, newestFirst: readonly Entry[], policy: Bucket['conflictPolicy']): number {
  const { at, rank, dot, request } = entry;
  if (policy === 'last-write-wins') {
    const winner = newestFirst.findLast((other) => (other.rank - rank || compareDots(other.dot, dot)) > 0);
    return Math.max(at, winner?.at ?? entry.until);
  }
  if (entry.until !== 0) return entry.until;
  const duplicate = newestFirst.find((other) => other.request === request && other.until !== 0);
  return Math.max(at, duplicate?.until ?? newestFirst.findLast((other) => other.at > at)?.at ?? 0);
}

/** Keeps one attempt of each request: a current one, or else the one that has decided the request's place among the other writes. */
function distinct(spans: readonly Span[], policy?: Bucket['conflictPolicy']): readonly PastWrite[] {
  const listed = spans.filter(({ kind }) => kind === 'listed');
  const ordered = policy === 'siblings' ? listed.toReversed() : listed;
  const shown = new Set<Span | undefined>();
  for (const attempts of Map.groupBy(ordered, ({ request }) => request).values())
    for (const { write } of attempts) {
      // A client can reuse a request ID for another value by mistake.
      const same = attempts.filter((other) => isSameValue(other.write.value, write.value));
      shown.add(same.find((other) => other.write.isCurrent) ?? same[0]);
    }
  return listed.filter((span) => shown.has(span)).map(({ write }) => write);
}

function isSameValue(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  return a === b || (a !== undefined && b !== undefined && equalBytes(a, b));
}

export function stateAtTime({ spans, reaches, hasCrdt }: KeyHistory, micros: number): PastState {
  if (hasCrdt || micros < reaches) return outOfReach;
  const state = spansAt(spans, micros);
  const entries = distinct(state);
  const hasExpiredSince = state.some(
    ({ kind, write }) => kind === 'expired' && (write.expiresAt ?? 0) > micros,
  );
  return hasExpiredSince && entries.every(({ value }) => value === undefined)
    ? { kind: 'expired' }
    : { kind: 'known', entries };
}

/** Returns what the write with this `PastWrite.version` has stored. */
export function stateOfVersion({ spans }: KeyHistory, version: string): PastState {
  const span = spans.find(({ write }) => write.version === version);
  if (span === undefined) return outOfReach;
  return span.kind === 'expired' ? { kind: 'expired' } : { kind: 'known', entries: distinct([span]) };
}

/** Returns the state before the latest write. A key without any write within reach has no such state. */
export function previousState(history: KeyHistory): PastState {
  const { spans } = history;
  let latest = spans.find(({ write }) => write.isCurrent) ?? spans[0];
  if (latest === undefined) return outOfReach;
  const { request } = latest;
  for (;;) {
    const micros: number = latest.write.writtenAt - 1;
    // A retried write may have replaced its own first attempt.
    latest = spansAt(spans, micros).find((span) => span.request === request);
    if (latest === undefined) return stateAtTime(history, micros);
  }
}

function spansAt(spans: readonly Span[], micros: number): readonly Span[] {
  return spans.filter(({ write, until }) => write.writtenAt <= micros && micros < until);
}
