/** Hinted handoff (Dynamo, section 4.6): a node keeps a record for a replica that is unreachable. */

import type { ClusterMap, PartitionOwners } from '../cluster-map/cluster-map.ts';
import type { NodeId } from '../identity.ts';

/** The result of storing a hint: either the hint is on disk, or the node has no room and definitely stored nothing. */
export type HintOutcome = { readonly kind: 'stored' } | { readonly kind: 'full' };

type ChangingMap = Pick<ClusterMap, 'present' | 'change'>;

/**
 * Whether the current membership change removes `self` from the cluster. Hints that remain on such a node are lost when it exits.
 */
export function isLeaving({ present, change }: ChangingMap, self: NodeId): boolean {
  return change?.step === 'tidy' && !present.members.some(({ id }) => id === self);
}

/**
 * Returns the lost members whose hints must be redirected to other nodes. In the cleanup phase, only a leaving node redirects such
 * hints. Every other node keeps them, because a lost member that is still a replica will be replaced later. Its replacement will
 * need the hints, which count as copies of acknowledged writes.
 */
export function lostTargets(map: ChangingMap, self: NodeId): readonly NodeId[] {
  if (map.change?.step === 'tidy' && !isLeaving(map, self)) return [];
  return map.change?.without ?? [];
}

/**
 * Returns the nodes that may receive a hint for a key. Hints for a lost member go to the key's other current and future replicas,
 * so that an acknowledged write doesn't lose one of its copies.
 */
export function hintReceivers(
  { homes, learners }: PartitionOwners,
  lost: readonly NodeId[],
): readonly NodeId[] {
  if (lost.length === 0) return homes;
  const surviving = [...homes, ...learners].filter((replica) => !lost.includes(replica));
  return surviving.length === 0 ? homes : surviving;
}

/** Whether the current membership change must wait for `self` to replay its hints for acknowledged writes to a key. */
export function blocksChange(map: ChangingMap, self: NodeId, { groups, learners }: PartitionOwners): boolean {
  if (map.change?.step === 'tidy') return isLeaving(map, self);
  return groups.length > 1 || learners.length > 0;
}

/** Durable watermarks of the store that receives a hint. */
export interface HintMarks {
  /** The receiver's latest watermark that the sender knew of when storing the hint, or 0 if the sender didn't know of any. */
  readonly receiverMark: number;
  /** A hint whose `receiverMark` is below this value may be older than a tombstone that was collected in the key's partition. */
  readonly collectedMark: number;
  /** The watermark that the store had when it was created. */
  readonly bornMark: number;
}

/**
 * Whether a store must reject a hint, because the hint might resurrect a deleted value. `outlivesCollected` says whether the hint
 * is provably newer than all collected tombstones. That callback decodes the record, so it runs only if the watermarks are
 * inconclusive.
 */
export function isHintOutdated(
  { receiverMark, collectedMark, bornMark }: HintMarks,
  outlivesCollected: () => boolean,
): boolean {
  if (receiverMark < collectedMark && !outlivesCollected()) return true;
  // A watermark that predates this store means that the hint was meant for the node's previous store. Anti-entropy will bring this
  // store up to date instead.
  return receiverMark !== 0 && receiverMark < bornMark;
}
