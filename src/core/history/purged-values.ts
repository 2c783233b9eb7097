/** A replica that has missed a purge still holds the value until it is repaired, and a view of that one replica must not show it. */

import type { VersionedRecord } from '../causality/record.ts';
import { historyIn, holdsDot } from './merge-history.ts';

const emptyValue = new Uint8Array(0);

/** Empties the values of `record` that a purge in one of the key's other records has erased. */
export function withoutPurged(record: VersionedRecord, others: readonly VersionedRecord[]): VersionedRecord {
  const own = historyIn(record).purgedAt;
  const purges = others
    .map((other) => ({ ...other, at: historyIn(other).purgedAt }))
    .filter(({ at }) => at > own);
  if (purges.length === 0) return record;
  const versions = record.versions.map((version) => {
    const isPurged = purges.some(
      ({ at, versions: kept }) => version.writtenAt < at && !holdsDot(kept, version.dot),
    );
    return isPurged && version.value !== undefined ? { ...version, value: emptyValue } : version;
  });
  const isStatePurged = purges.some(({ at }) => (record.state?.changedAt ?? at) < at);
  return { ...record, versions, state: isStatePurged ? undefined : record.state };
}
