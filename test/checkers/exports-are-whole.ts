/**
 * Checks exports and imports (docs/reference/backups.md) after the replicas have converged. An export contains what the replicas
 * hold. An import stores everything that it reported as merged, and nothing that wasn't sent.
 */

import { covers, sameClock, sameDot } from '../../src/core/causality/clocks.ts';
import { mergeRecords, type Version, type VersionedRecord } from '../../src/core/causality/record.ts';

/** Describes how a key's export differs from a replica's record, or returns `undefined` if they match. */
export function exportDifference(
  held: VersionedRecord,
  exported: VersionedRecord | undefined,
): string | undefined {
  if (exported === undefined) return 'the export lacks the key';
  // One of the two records may have been compacted since.
  const both = mergeRecords(held, exported, 'siblings');
  const isSame = [held, exported].every((one) => both.versions.every((version) => holds(one, version)));
  return isSame ? undefined : `the export has ${textOf(exported)}, and replicas hold ${textOf(held)}`;
}

/** Describes how a key differs from what was imported. `all` is everything sent, and `merged` is the acknowledged part. */
export function importDifference(
  held: VersionedRecord | undefined,
  { all, merged }: { readonly all: VersionedRecord; readonly merged: VersionedRecord },
): string | undefined {
  if (held === undefined) return merged.clock.length === 0 ? undefined : 'the imported key is missing';
  const withMerged = mergeRecords(held, merged, 'siblings');
  if (!sameClock(withMerged.clock, held.clock))
    return `the key has lost imported writes: it has ${textOf(held)}`;
  // A replica may drop all but one attempt of a request.
  const lost = merged.versions.find(
    (version) => version.requestId === undefined && !holds(held, version) && holds(all, version),
  );
  if (lost !== undefined) return `${versionText(lost)} is missing, but was not superseded`;
  const madeUp = held.versions.find(
    (version) => covers(merged.clock, version.dot) && !holds(merged, version),
  );
  return madeUp && `${versionText(madeUp)} is present, but was superseded`;
}

function holds({ versions }: VersionedRecord, { dot }: Version): boolean {
  return versions.some((version) => sameDot(version.dot, dot));
}

function textOf({ versions }: VersionedRecord): string {
  return versions.map(versionText).join(', ') || 'nothing';
}

function versionText({ dot, value }: Version): string {
  return `${value === undefined ? 'a deletion' : 'a value'} of ${dot.replica}/${dot.epoch}/${dot.counter}`;
}
