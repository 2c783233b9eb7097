/**
 * Merges an imported record, which may be old or from another cluster, with the record that a quorum of replicas holds. This is the
 * same merge as in a repair, so a record can be imported twice or while clients write the key. Two cases are rejected:
 *
 * - The file was edited, and gives a different value to a write that the key already has. Each replica would keep the value that
 *   it saw first, and the replicas would never converge.
 * - The key's compacted epochs (causality/closed-epochs.ts) cover a write that the key never had. A merge would drop that write and
 *   the versions it superseded. This can happen because compaction considers only writes within the cluster, not those in files.
 *   Also, if a key is copied, a store that has written it opens a new epoch in the copy but keeps using the old epoch in the
 *   original.
 */

import { covers, type Dot, emptyClock, joinClocks, sameClock, sameDot } from '../causality/clocks.ts';
import { hasClosed, withoutClosed } from '../causality/closed-epochs.ts';
import {
  mergeRecords,
  sameBody,
  sameRequest,
  type Version,
  type VersionedRecord,
} from '../causality/record.ts';
import type { ConflictPolicy } from '../layout/bucket.ts';

export type ImportDecision =
  /** The replicas should store this record. */
  | { readonly kind: 'merge'; readonly record: VersionedRecord }
  /** The replicas already have the whole record. */
  | { readonly kind: 'contained' }
  /** The key has a different write with the same dot. */
  | { readonly kind: 'differs'; readonly dot: Dot }
  /** The key's clock covers this write, but the key never had it. */
  | { readonly kind: 'forgotten'; readonly dot: Dot };

const nothing: VersionedRecord = { clock: emptyClock, versions: [] };

/** `held` is the merged record of a quorum of replicas. */
export function mergeImported(
  held: VersionedRecord | undefined,
  imported: VersionedRecord,
  policy: ConflictPolicy,
): ImportDecision {
  // The record may come from a bucket with siblings, while this bucket is last-write-wins.
  const record = mergeRecords(nothing, imported, policy);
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
    const same = known.find(({ dot }) => sameDot(dot, version.dot));
    return same !== undefined && !isSameWrite(same, version);
  })?.dot;
}

/**
 * Finds an imported write that the key's clock covers but that the key never had. If the key had ever had the write, it would hold
 * a later version that superseded it. The imported clock can't cover that later version, or the file wouldn't contain the write.
 */
function forgottenWrite(held: VersionedRecord, imported: VersionedRecord): Dot | undefined {
  if (!hasClosed(held.clock)) return undefined;
  const news = held.versions.filter(({ dot }) => !covers(imported.clock, dot));
  const latest = Math.max(held.state?.changedAt ?? 0, ...news.map(({ writtenAt }) => writtenAt));
  return imported.versions.find(
    (version) =>
      version.writtenAt > latest &&
      covers(held.clock, version.dot) &&
      !held.versions.some((other) => sameDot(other.dot, version.dot) || sameRequest(other, version)),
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
    a.expiresAt === b.expiresAt &&
    sameClock(a.clock, b.clock) &&
    sameBody(a.value, b.value) &&
    sameBody(a.requestId, b.requestId)
  );
}
