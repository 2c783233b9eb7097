/** Hinted handoff (Dynamo, section 4.6): a node keeps a record for a replica that is unreachable. */

import type { ClusterMap, PartitionOwners } from '../../core/cluster-map/cluster-map.ts';
import { quorumOf } from '../../core/consistency-level.ts';
import type { NodeId } from '../../core/identity.ts';

/**
 * The result of sending a hint.
 * - `confirmed`: the record is durable on the target.
 * - `rejected`: the target's record of this key is corrupt and awaits repair. Other hints may still succeed.
 * - `outdated`: the target has collected tombstones that may be newer than the hint.
 * - `unreachable`: the target didn't respond.
 */
export type HintDelivery = 'confirmed' | 'rejected' | 'outdated' | 'unreachable';

/** Combines the results from several replicas. `confirmed` outranks `outdated`, because the write is safe if any replica has accepted it. */
export function overallDelivery(deliveries: readonly HintDelivery[]): HintDelivery {
  const order = ['unreachable', 'rejected', 'confirmed', 'outdated'] as const;
  return order.find((kind) => deliveries.includes(kind)) ?? 'unreachable';
}

type ChangingMap = Pick<ClusterMap, 'present' | 'change'>;

/**
 * Whether the current membership change removes `self` from the cluster. Hints that remain on such a node are lost when it exits.
 */
export function isLeaving({ present, change }: ChangingMap, self: NodeId): boolean {
  return change?.step === 'cleanup' && !present.members.some(({ id }) => id === self);
}

/**
 * Returns the lost members whose hints must be redirected to other nodes. In the cleanup phase, only a node
 * that is leaving the cluster redirects these hints. The other nodes keep the hints, which count as copies of
 * acknowledged writes. A lost member that is still a replica will be replaced later, and its replacement will
 * need the hints.
 */
export function lostTargets(map: ChangingMap, self: NodeId): readonly NodeId[] {
  if (map.change?.step === 'cleanup' && !isLeaving(map, self)) return [];
  return map.change?.without ?? [];
}

/**
 * Returns the nodes that may receive a hint for a key. Hints for a lost member go to the key's other current and future replicas,
 * so that an acknowledged write doesn't lose one of its copies.
 */
export function hintReceivers(
  { replicas, learners }: PartitionOwners,
  lost: readonly NodeId[],
): readonly NodeId[] {
  if (lost.length === 0) return replicas;
  const surviving = [...replicas, ...learners].filter((replica) => !lost.includes(replica));
  return surviving.length === 0 ? replicas : surviving;
}

/** A hint that a membership change waits for, and that was sent to the key's other replicas because a disk is full. */
export interface BypassedHint {
  readonly target: NodeId;
  readonly owners: PartitionOwners;
  /** The other replicas that have stored the write durably. */
  readonly confirmed: readonly NodeId[];
  /** False if this node is leaving the cluster, or its region is losing the bucket. */
  readonly mayStay: boolean;
}

/**
 * Decides what becomes of a bypassed hint.
 * - `remove`: the write no longer needs the hint.
 * - `keep`: the change may continue. The hint remains one of the write's copies, and is replayed once there is space.
 * - `wait`: the change must wait for the hint.
 */
export function afterBypass({
  target,
  owners,
  confirmed,
  mayStay,
}: BypassedHint): 'remove' | 'keep' | 'wait' {
  const { replicas, learners } = owners;
  const next = owners.groups[1] ?? learners;
  if (!mayStay) {
    if (confirmed.length < quorumOf(replicas.length)) return 'wait';
    // A departing node keeps offering the hint to a replica until the node exits.
    return replicas.includes(target) ? 'keep' : 'remove';
  }
  // After the change, only a target that is still a replica is sure to accept the hint.
  return [target, ...confirmed].some((node) => next.includes(node)) ? 'keep' : 'wait';
}

/** Whether the current membership change must wait for `self` to replay its hints for acknowledged writes to a key. */
export function blocksChange(map: ChangingMap, self: NodeId, { groups, learners }: PartitionOwners): boolean {
  if (map.change?.step === 'cleanup') return isLeaving(map, self);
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
  return owners !== undefined && (owners.replicas.some(isNear) || owners.learners.some(isNear));
}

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
