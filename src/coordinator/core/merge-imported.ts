/**
 * Merges an imported record with the record that a quorum of replicas holds. The imported record may be old or come from another
 * cluster. Repairs use the same merge, so it is safe to import a record twice, or while clients are writing the key. Two cases are
 * rejected:
 *
 * - The file was edited, so the same dot has different values in the file and in the cluster. Each replica would keep the value
 *   that it saw first, and the replicas would never converge.
 * - The file has a write that the key never received, but the key's compacted epochs (causality/closed-epochs.ts) cover that write.
 *   A merge would drop both the write and the versions that it superseded. This can happen because compaction doesn't know about
 *   writes that exist only in files. It can also happen after a key is copied: a store that wrote the original starts a new epoch
 *   for the copy, but keeps writing to the original in the old epoch.
 */

import {
  counterOf,
  covers,
  type Dot,
  emptyClock,
  joinClocks,
  sameClock,
} from '../../core/causality/clocks.ts';
import { hasClosed, withoutClosed } from '../../core/causality/closed-epochs.ts';
import {
  mayHaveSameValue,
  mergeRecords,
  requestIndex,
  sameBody,
  sameRequest,
  type Version,
  type VersionedRecord,
  versionOfDot,
} from '../../core/causality/record.ts';
import type { ConflictPolicy } from '../../core/layout/bucket.ts';
import { snapshotDot, withRaisedCounters } from './snapshot-counters.ts';

export type ImportDecision =
  /** The replicas should store this record. */
  | { readonly kind: 'merge'; readonly record: VersionedRecord }
  /** The replicas already have the whole record. */
  | { readonly kind: 'contained' }
  /** The key has a different write with the same dot. */
  | { readonly kind: 'differs'; readonly dot: Dot }
  /** The key's clock covers this write, but the key never received the write. */
  | { readonly kind: 'forgotten'; readonly dot: Dot };

const nothing: VersionedRecord = { clock: emptyClock, versions: [] };

/** `held` is the key's current record, as read from a quorum of replicas. */
export function mergeImported(
  held: VersionedRecord | undefined,
  imported: VersionedRecord,
  policy: ConflictPolicy,
): ImportDecision {
  const snapshot = snapshotDot(imported);
  const lead = snapshot === undefined ? 0 : snapshot.counter - counterOf(held?.clock ?? emptyClock, snapshot);
  // A stored snapshot's counters may not have been raised, so an earlier snapshot could win a merge with it.
  if (lead < 0) return { kind: 'contained' };
  const raised = snapshot !== undefined && lead > 0 ? withRaisedCounters(imported, snapshot) : imported;
  // The record may come from a bucket with siblings, while this bucket is last-write-wins.
  const record = mergeRecords(nothing, raised, policy);
  if (held === undefined) return { kind: 'merge', record };
  const dot = differingWrite(held, record);
  if (dot !== undefined) return { kind: 'differs', dot };
  const forgotten =
    forgottenUpdate(held, record) ?? (policy === 'siblings' ? forgottenWrite(held, record) : undefined);
  if (forgotten !== undefined) return { kind: 'forgotten', dot: forgotten };
  const merged = mergeRecords(held, record, policy);
  return merged === held ? { kind: 'contained' } : { kind: 'merge', record: merged };
}

function differingWrite(held: VersionedRecord, imported: VersionedRecord): Dot | undefined {
  // One record may have compacted epochs that the other has not.
  const clock = joinClocks(held.clock, imported.clock);
  const known = withoutClosed(held.versions, clock);
  return withoutClosed(imported.versions, clock).find((version) => {
    const same = versionOfDot(known, version.dot);
    if (same === undefined) return false;
    // A touch changes the expiry, but it also advances the record's clock.
    const hasEditedExpiry =
      same.expiresAt !== version.expiresAt &&
      sameClock(held.clock, imported.clock) &&
      (same.touch ?? version.touch) === undefined;
    return hasEditedExpiry || !isSameWrite(same, version);
  })?.dot;
}

/**
 * Finds an imported write that the key's clock covers even though the key never received the write. If the key did receive a write,
 * then either the write is still there or a later version superseded it. That later version can't be covered by the imported clock,
 * because then the file wouldn't contain the superseded write.
 */
function forgottenWrite(held: VersionedRecord, imported: VersionedRecord): Dot | undefined {
  if (!hasClosed(held.clock)) return undefined;
  const news = held.versions.filter(({ dot }) => !covers(imported.clock, dot));
  const latest = Math.max(held.state?.changedAt ?? 0, ...news.map(({ writtenAt }) => writtenAt));
  const withSameId = requestIndex(held.versions);
  return imported.versions.find(
    (version) =>
      version.writtenAt > latest &&
      covers(held.clock, version.dot) &&
      versionOfDot(held.versions, version.dot) === undefined &&
      !withSameId(version).some((other) => sameRequest(other, version)),
  )?.dot;
}

function forgottenUpdate(held: VersionedRecord, imported: VersionedRecord): Dot | undefined {
  if (!hasClosed(held.clock)) return undefined;
  const changedAt = held.state?.changedAt ?? 0;
  return imported.state?.updates.find((update) => update.writtenAt > changedAt && covers(held.clock, update));
}

function isSameWrite(a: Version, b: Version): boolean {
  return (
    a.writtenAt === b.writtenAt &&
    sameClock(a.clock, b.clock) &&
    mayHaveSameValue(a, b) &&
    sameBody(a.requestId, b.requestId)
  );
}
