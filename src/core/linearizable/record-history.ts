/** Maintains the history of a linearizable key. The leader orders all writes, so these histories are never merged. */

import { emptyClock } from '../causality/clocks.ts';
import type { Version } from '../causality/record.ts';
import {
  type Authorship,
  touchesHistory,
  withEntry,
  withExpiry,
  withoutVersions,
} from '../history/add-entry.ts';
import { wasWritten } from '../history/entry.ts';
import { encodeHistory } from '../history/history-codec.ts';
import { type HistorySettings, trimmedHistory } from '../history/history-limits.ts';
import { type HistoryHolder, historyIn } from '../history/merge-history.ts';
import { encodeContent, plainValueOf } from './key-content.ts';
import { absentSince, dotOfRevision, type LinearizableRecord } from './linearizable-record.ts';
import { type Taken, takenEntries, withTakenValues } from './taken-values.ts';

/** What the leader needs in order to add a put or delete to the history. */
export interface Recording extends Authorship {
  readonly bucket: HistorySettings;
  readonly recordBytesMax: number;
  /** The history of an imported value. A key without a history takes it over, and the import then adds no entry. */
  readonly imported?: Uint8Array | undefined;
  /** What a deletion has returned, if the record must keep that for a retry. */
  readonly taken?: Taken | undefined;
}

type Written = Pick<LinearizableRecord, 'revision' | 'writtenAt' | 'value' | 'expiresAt'>;

/**
 * Returns the history after a write, which adds no entry without `recording`. The entry of an attached value expires at
 * `leaseExpiresAt`.
 */
export function historyAfter(
  state: LinearizableRecord,
  written: Written,
  recording: Recording | undefined,
  leaseExpiresAt?: number,
): Uint8Array | undefined {
  if (recording === undefined) return state.history;
  const { bucket, recordBytesMax, imported, taken } = recording;
  if (taken === undefined && !touchesHistory(state, recording, bucket)) return undefined;
  const nowMicros = written.writtenAt;
  const replaced = state.lease === undefined ? state : { ...state, expiresAt: leaseExpiresAt };
  const [before, after] = [holderOf(replaced), versionsOf(written)];
  const [version] = after;
  if (version === undefined) return withoutVersions(before, nowMicros);
  // The import of a dead key only renews its tombstone.
  if (imported !== undefined && (state.history === undefined || written.value === undefined))
    return takenOver(state.history ?? imported, version);
  const followsGap = state.value !== undefined && before.versions.length === 0;
  const write = { ...recording, version, madeAt: nowMicros, followsGap };
  const roomBytes = recordBytesMax - (written.value?.length ?? 0);
  const history = withEntry(before, after, write, { bucket, nowMicros, roomBytes });
  if (bucket.history !== undefined || recording.purges === true) return history;
  return withTakenValues(state, history, version, { taken, roomBytes });
}

/** Returns the history after the entry of the value with this revision has got another expiration time. */
export function withEntryExpiry(
  bytes: Uint8Array,
  revision: number,
  expiresAt: number | undefined,
): Uint8Array {
  const history = historyIn({ history: bytes });
  const entries = history.entries.map((entry) =>
    entry.dot.counter === revision && entry.value !== undefined ? { ...entry, expiresAt } : entry,
  );
  return encodeHistory({ ...history, entries });
}

/** Returns the history after `tombstone` has replaced a value that has expired, or whose lease has ended. */
export function historyAfterExpiry(expired: LinearizableRecord, tombstone: Written): Uint8Array | undefined {
  if (expired.history === undefined) return undefined;
  return withExpiry(holderOf(expired), versionsOf(tombstone)[0] as Version);
}

/** Returns the state that the write with this revision has replaced, if the history still has it. */
export function stateBefore(
  record: LinearizableRecord,
  revision: number,
  bucket: HistorySettings,
  nowMicros: number,
): LinearizableRecord | undefined {
  if (bucket.history === undefined) return undefined;
  const { entries, floor } = historyIn({ history: trimmedHistory(holderOf(record), bucket, nowMicros) });
  const index = entries.findIndex(({ dot }) => dot.counter === revision);
  const [entry, previous] = [entries[index], entries[index - 1]];
  if (entry === undefined || entry.followsGap || entry.at <= floor) return undefined;
  if (previous === undefined) return absentSince(0);
  const { dot, rank: writtenAt, value, expiresAt, isDeletion, until } = previous;
  // A deletion that this write didn't replace was followed by a CRDT, and a missing value has expired.
  if (until !== entry.at || (value === undefined && !isDeletion)) return undefined;
  return {
    ...absentSince(dot.counter),
    writtenAt,
    expiresAt,
    value: value && encodeContent({ kind: 'plain', value }),
  };
}

/** Like `trimmedHistory`, but keeps the responses that a retry may still ask for. */
export function trimmedHistoryOf(
  record: LinearizableRecord,
  bucket: HistorySettings,
  nowMicros: number,
): Uint8Array | undefined {
  if (takenEntries(record, nowMicros).length > 0) return record.history;
  return record.history && trimmedHistory(holderOf(record), bucket, nowMicros);
}

/** The last entry gets the new revision, which is greater than those of the export. */
function takenOver(imported: Uint8Array, { dot }: Version): Uint8Array {
  const history = historyIn({ history: imported });
  const entries = history.entries.filter(
    (entry) => entry.dot.replica === dot.replica && entry.dot.counter < dot.counter,
  );
  const last = entries.at(-1);
  const isHeld = last !== undefined && last.until === 0;
  return encodeHistory({ ...history, entries: isHeld ? entries.with(-1, { ...last, dot }) : entries });
}

function holderOf(record: LinearizableRecord): HistoryHolder {
  return { versions: versionsOf(record).filter(wasWritten), history: record.history };
}

/** A CRDT has no version. */
function versionsOf({ revision, writtenAt, value, expiresAt }: Written): readonly Version[] {
  const dot = dotOfRevision(revision);
  const plain = value && plainValueOf(value);
  if (dot === undefined || (value !== undefined && plain === undefined)) return [];
  return [
    { dot, clock: emptyClock, value: plain, writtenAt, expiresAt: value && expiresAt, requestId: undefined },
  ];
}
