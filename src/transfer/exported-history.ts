/** The history of a key in exports and imports. */

import { MalformedError } from '../core/binary.ts';
import type { Dot } from '../core/causality/clocks.ts';
import { timeMicrosMax } from '../core/causality/clocks.ts';
import { invalid } from '../core/failure.ts';
import { endOf } from '../core/history/entry.ts';
import { decodeHistory, encodeHistory } from '../core/history/history-codec.ts';
import { trimmedHistory } from '../core/history/history-limits.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { ExportedRecord } from '../gen/kindred/v1/export.ts';
import { Value } from '../gen/kindred/v1/types.ts';

/** Leaves out the entries that a reader no longer sees, although they are still on disk. */
export function withReadableHistory(
  record: ExportedRecord,
  bucket: Bucket,
  nowMicros: number,
): ExportedRecord {
  const { history } = record;
  if (history === undefined) return record;
  if (bucket.history === undefined) return { ...record, history: undefined };
  const versions = record.versions.flatMap(({ version }) =>
    version?.dot ? { dot: version.dot as Dot } : [],
  );
  return { ...record, history: trimmedHistory({ versions, history }, bucket, nowMicros) };
}

/** Returns the history to import, in its canonical form. Throws OperationError, because a corrupt one would fail every write of its key. */
export function historyOfExport({ history: bytes }: ExportedRecord, bucket: Bucket): Uint8Array | undefined {
  if (bytes === undefined || bucket.history === undefined) return undefined;
  try {
    const history = decodeHistory(bytes);
    if (history.floor > timeMicrosMax || history.entries.some((entry) => endOf(entry) > timeMicrosMax))
      throw new MalformedError('a time is out of bounds');
    for (const { value } of history.entries) if (value !== undefined) Value.decode(value);
    return encodeHistory(history);
  } catch (error) {
    throw invalid(
      'history',
      `is corrupt: ${(error as Error).message}. Remove it to import the key without its history`,
    );
  }
}
