/**
 * A deletion with `return_previous` may hand out the only copy of a value, so its retry must get the same response from any later leader.
 * In a bucket without a history, the record keeps that response until the retry window ends. It is an entry below the history's floor,
 * so no reader or export sees it.
 */

import type { Dot } from '../causality/clocks.ts';
import { type Entry, unrecordedEntry, type Version } from '../history/entry.ts';
import { encodeHistory, entryLength } from '../history/history-codec.ts';
import { historyIn } from '../history/merge-history.ts';
import { dotOfRevision, type LinearizableRecord } from './linearizable-record.ts';
import { retryWindowMs } from './request-history.ts';

export interface Taken {
  /** The encoded state that the deletion has returned. */
  readonly response: Uint8Array;
  readonly hasValue: boolean;
}

type Holder = Pick<LinearizableRecord, 'history'>;

/** Every write of the key copies the responses. The last one with a value doesn't count toward this limit. */
const othersBytesMax = 4_096;
/** No version has this epoch. The counter of an entry's dot is the revision of its deletion. */
const takenEpoch = (dotOfRevision(1) as Dot).epoch + 1;

/** `after` is the history after `version` has replaced `before`. It has only a floor. */
export function withTakenValues(
  before: Holder,
  after: Uint8Array,
  version: Version,
  { taken, roomBytes }: { readonly taken: Taken | undefined; readonly roomBytes: number },
): Uint8Array {
  const entries = takenEntries(before, version.writtenAt);
  if (entries.length === 0 && taken === undefined) return after;
  const history = historyIn({ history: after });
  if (taken !== undefined)
    entries.push({
      ...unrecordedEntry(version),
      dot: { ...version.dot, epoch: takenEpoch },
      at: history.floor - 1,
      rank: history.floor - 1,
      until: history.floor,
      isDeletion: !taken.hasValue,
      value: taken.response,
      expiresAt: version.writtenAt + retryWindowMs * 1_000,
    });
  const last = entries.findLast(({ isDeletion }) => !isDeletion);
  let bytes = Math.min(roomBytes - after.length, othersBytesMax + (last ? entryLength(last) : 0));
  const kept = new Set<Entry>();
  // The callers that have found the key absent must not displace a value.
  for (const entry of entries.toReversed().sort((a, b) => Number(a.isDeletion) - Number(b.isDeletion))) {
    const length = entryLength(entry);
    if (length > bytes) continue;
    bytes -= length;
    kept.add(entry);
  }
  return encodeHistory({ ...history, entries: entries.filter((entry) => kept.has(entry)) });
}

/** Returns the response of the deletion with this revision, if the record still has it. */
export function takenResponse(record: Holder, revision: number, nowMicros: number): Uint8Array | undefined {
  return takenEntries(record, nowMicros).find(({ dot }) => dot.counter === revision)?.value;
}

/** Returns the responses that a retry may still ask for, oldest first. */
export function takenEntries(record: Holder, nowMicros: number): Entry[] {
  return historyIn(record).entries.filter(
    ({ dot, expiresAt = 0 }) => dot.epoch === takenEpoch && expiresAt > nowMicros,
  );
}
