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
 * Returns the lost members whose hints must be redirected to other nodes. In the cleanup phase, only a node
 * that is leaving the cluster redirects these hints. The other nodes keep the hints, which count as copies of
 * acknowledged writes. A lost member that is still a replica will be replaced later, and its replacement will
 * need the hints.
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

/**
 * Returns the nodes that take the hints of a replica whose disk is full, or `undefined` if the hints must wait for that replica. A
 * new replica takes its place, so the write keeps its number of copies. Another old replica must get the write too, because the
 * change may be aborted.
 */
export function receiversWithout(
  full: NodeId,
  { homes, groups: [old = []], learners }: PartitionOwners,
  lost: readonly NodeId[],
): readonly NodeId[] | undefined {
  const others = [...homes, ...learners].filter((replica) => replica !== full && !lost.includes(replica));
  const oldCount = others.filter((replica) => old.includes(replica)).length;
  return old.includes(full) && oldCount > 0 && oldCount < others.length ? others : undefined;
}

/** Whether the current membership change must wait for `self` to replay its hints for acknowledged writes to a key. */
export function blocksChange(map: ChangingMap, self: NodeId, { groups, learners }: PartitionOwners): boolean {
  if (map.change?.step === 'tidy') return isLeaving(map, self);
  return groups.length > 1 || learners.length > 0;
}

/** A node's view of the regions. */
export interface HintRegions {
  /** The node's region, or `undefined` if the cluster has no regions. */
  readonly region: string | undefined;
  regionOf(node: string): string | undefined;
}

/** Whether the target is in another region. Hints for such a target never count toward a consistency level. */
export function isRemoteTarget(layout: HintRegions, target: NodeId): boolean {
  return layout.region !== undefined && layout.regionOf(target) !== layout.region;
}

/** Whether the node's region has replicas or learners of the key. If it doesn't, the node must not store the key, even in a hint. */
export function isResident(
  layout: HintRegions & { ownersOfKey(recordKey: Uint8Array): PartitionOwners | undefined },
  recordKey: Uint8Array,
): boolean {
  if (layout.region === undefined) return true;
  const owners = layout.ownersOfKey(recordKey);
  const isNear = (node: NodeId): boolean => layout.regionOf(node) === layout.region;
  return owners !== undefined && (owners.homes.some(isNear) || owners.learners.some(isNear));
}

/**
 * Hints for other regions may use this fraction of each limit, so that a long outage between regions leaves
 * room for local hints.
 */
export const remoteShare = 0.5;

/** Durable watermarks of the store that receives a hint. */
export interface HintMarks {
  /**
   * The receiver's latest watermark, as known to the sender when it stored the hint. It is 0 if the sender knew of no watermark.
   */
  readonly receiverMark: number;
  /** A hint whose `receiverMark` is below this value may be older than a tombstone that was collected in the key's partition. */
  readonly collectedMark: number;
  /** The watermark that the store had when it was created. */
  readonly bornMark: number;
}

/**
 * Returns true if a store must reject a hint because it might resurrect a deleted value. `outlivesCollected` returns true if the
 * hint is provably newer than all collected tombstones. It has to decode the record, so it is called only if the watermarks are
 * inconclusive.
 */
export function isHintOutdated(
  { receiverMark, collectedMark, bornMark }: HintMarks,
  outlivesCollected: () => boolean,
): boolean {
  if (receiverMark < collectedMark && !outlivesCollected()) return true;
  // If the hint's watermark predates the creation of this store, the hint was meant for the node's previous store. Reject it, and
  // let anti-entropy bring this store up to date.
  return receiverMark !== 0 && receiverMark < bornMark;
}
