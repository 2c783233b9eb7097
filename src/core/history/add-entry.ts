/** Adds a put or delete to the history of its key. Every kind of bucket and of write uses this one rule. */

import type { Dot } from '../causality/clocks.ts';
import {
  type Entry,
  type History,
  noAuthor,
  requestHash,
  unrecordedEntry,
  type Version,
  withValueOf,
} from './entry.ts';
import { encodeHistory } from './history-codec.ts';
import { encodeWithin, type HistorySettings, withinLimits } from './history-limits.ts';
import { aboveFloor, type HistoryHolder, historyIn, holdsDot, union, withLeaving } from './merge-history.ts';

/** What a request contributes to its entry. */
export interface Authorship {
  /** The caller's authenticated identity in UTF-8. */
  readonly author?: Uint8Array | undefined;
  /** True if the write erases the earlier entries. */
  readonly purges?: boolean | undefined;
}

export interface RecordedWrite extends Authorship {
  readonly version: Version;
  /** The time of the write, which differs from the version's timestamp if that is backdated. */
  readonly madeAt: number;
  /** The dot of an earlier version that the same call has created. */
  readonly first?: Dot | undefined;
  /** The call's request ID, if the version may lack it. */
  readonly callId?: Uint8Array | undefined;
  /** True if the write replaces a CRDT, which has no entries. */
  readonly followsGap: boolean;
}

export interface HistoryRules {
  readonly bucket: HistorySettings;
  readonly nowMicros: number;
  /** See `encodeWithin`. */
  readonly roomBytes: number;
}

/** Returns false if the write leaves the record without a history, in which case it must cost nothing. */
export function touchesHistory(
  before: Pick<HistoryHolder, 'history'> | undefined,
  { purges }: Authorship,
  bucket: HistorySettings,
): boolean {
  return bucket.history !== undefined || before?.history !== undefined || purges === true;
}

/** `after` are the record's versions after the write. Throws MalformedError. */
export function withEntry(
  before: HistoryHolder,
  after: readonly Version[],
  write: RecordedWrite,
  { bucket, nowMicros, roomBytes }: HistoryRules,
): Uint8Array {
  const history = historyIn(before);
  let at = Math.max(write.madeAt, history.floor);
  for (const entry of history.entries) at = Math.max(at, entry.at + 1);
  for (const { writtenAt } of before.versions) at = Math.max(at, writtenAt + 1);
  const purges = write.purges === true;
  const isOff = bucket.history === undefined;
  const kept = withLeaving(history, before.versions, after, at);
  // Without the setting, only the floor remains. It keeps a stale replica from bringing the entries back.
  const added: History = {
    floor: purges || isOff ? at : history.floor,
    cut: purges ? 'purge' : isOff ? 'age' : history.cut,
    purgedAt: purges ? at : history.purgedAt,
    entries: isOff ? kept : union(kept, [entryOf(write, at, after)]),
  };
  const limited = withinLimits(added, after, bucket, nowMicros);
  return encodeWithin(limited, after, roomBytes);
}

function entryOf(write: RecordedWrite, at: number, after: readonly Version[]): Entry {
  const { version, author = noAuthor, first = version.dot, followsGap } = write;
  const request = requestHash(write.callId ?? version.requestId, first);
  const entry = { ...unrecordedEntry(version), at, request, author, followsGap, isRecorded: true };
  // Under last-write-wins, a backdated write can lose at once.
  return holdsDot(after, version.dot) ? entry : withValueOf(entry, version, at);
}

/**
 * Returns the history after the value of a linearizable key has expired. Its tombstone gets an entry that readers don't see, and that
 * counts as a part of the put.
 */
export function withExpiry(before: HistoryHolder, tombstone: Version): Uint8Array {
  const history = historyIn(before);
  const [version] = before.versions;
  const last = history.entries.at(-1);
  const ended = Math.min(version?.expiresAt ?? tombstone.writtenAt, tombstone.writtenAt);
  const at = Math.max(ended, (last?.at ?? 0) + 1);
  const expired = before.versions.map((one) => ({ ...one, value: undefined, expiresAt: ended }));
  const marker = { ...unrecordedEntry(tombstone), at, rank: at, followsGap: version === undefined };
  const entries = union(withLeaving(history, expired, [], at), [{ ...marker, request: last?.request ?? 0 }]);
  return encodeHistory({ ...history, entries });
}

/** Returns the history after a CRDT has replaced the record's versions. */
export function withoutVersions(before: HistoryHolder, at: number): Uint8Array | undefined {
  if (before.history === undefined || before.versions.length === 0) return before.history;
  const history = historyIn(before);
  return encodeHistory(
    aboveFloor({ ...history, entries: withLeaving(history, before.versions, [], at) }, []),
  );
}
