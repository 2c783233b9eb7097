/**
 * A dead key is deleted or has expired. A backup includes it while its last write may still be retried, so that the import can leave a
 * gap in its request history. It also includes a key whose history has entries that haven't aged out.
 */

import { reclaimedRecord } from '../../core/causality/reclaimed-record.ts';
import type { VersionedRecord } from '../../core/causality/record.ts';
import { recentChange } from '../../core/causality/request-history.ts';
import { type HistorySettings, hasRecentEntries } from '../../core/history/history-limits.ts';
import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { shownRecord } from '../../core/linearizable/shown-record.ts';

/** Returns what a backup keeps of an expired record, or `undefined` if it wasn't written within the retry window. */
export function recentExpiry(
  record: VersionedRecord,
  nowMicros: number,
  bucket: HistorySettings = {},
): VersionedRecord | undefined {
  if (!isRecent(record, nowMicros, bucket)) return undefined;
  // A touch that the export has missed may still need these contents. See reclaimed-record.ts.
  const keepsContents =
    record.state !== undefined || record.versions.some((one) => one.keptSince !== undefined);
  return keepsContents ? record : reclaimedRecord(record);
}

/** Returns the deletion that stands for a dead linearizable key, or `undefined` if the key wasn't written within the retry window. */
export function recentDeletion(
  state: LinearizableRecord,
  nowMicros: number,
  bucket: HistorySettings = {},
): VersionedRecord | undefined {
  // A key that was never written can have a revision too.
  if (state.writtenAt === 0) return undefined;
  const deletion = shownRecord({ ...state, value: undefined });
  return isRecent(deletion, nowMicros, bucket) ? deletion : undefined;
}

function isRecent(record: VersionedRecord, nowMicros: number, bucket: HistorySettings): boolean {
  return recentChange(record, nowMicros) !== undefined || hasRecentEntries(record, bucket, nowMicros);
}
