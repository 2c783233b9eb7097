/**
 * A cluster's UID is a random ID that tells it from other clusters with the same name and configuration, such as the one that it was
 * rebuilt to replace. This file decides which stores belong together, including those of a cluster that has no UID yet.
 */

import type { VoterEntry } from './cluster-map/cluster-map.ts';

/** What a founding decides. Every store of the cluster keeps it as JSON, so the property names must not change. */
export interface FoundingRecord {
  readonly clusterUid: string;
  /** The replica IDs of the empty stores that founded the cluster. There are none if the cluster got its UID in an upgrade. */
  readonly founders: readonly number[];
  /** The same stores with their nodes. They choose map 2 (cluster-map/voters.ts). A stored record may lack them and the format. */
  readonly voters?: readonly VoterEntry[];
  /** The storage format that the cluster starts with. */
  readonly format?: number;
  /** Whether the cluster had only one machine. */
  readonly isLone: boolean;
  /** Whether one of several regions founded the cluster alone. Its stores must still sync the buckets that span regions. */
  readonly isLoneRegion?: boolean;
  /** True until the cluster is known to have had a member without the UID. */
  readonly requiresUid: boolean;
}

/** What a handshake or a founding record says about its cluster. */
export interface UidClaim {
  readonly clusterUid?: string | undefined;
  readonly requiresUid?: boolean | undefined;
}

/** The fields of a handshake that show which cluster its store belongs to. */
export interface StoreClaim extends UidClaim {
  readonly replicaId: number;
  readonly formerReplicaId: number;
  readonly openedAtMark: number;
  /** The start time of the process, in microseconds. */
  readonly generation: number;
  readonly mapNumber: number;
  readonly configuration: string;
}

/** Returns `undefined` if the text is absent or invalid. */
export function decodeFoundingRecord(text: string | undefined): FoundingRecord | undefined {
  try {
    const record = JSON.parse(text ?? 'null') as FoundingRecord | null;
    return typeof record?.clusterUid === 'string' && Array.isArray(record.founders) ? record : undefined;
  } catch {
    return undefined;
  }
}

/** Returns true if two stores that have been in use belong to different clusters. */
export function areForeign(one: UidClaim = {}, other: UidClaim = {}): boolean {
  if (one.clusterUid !== undefined && other.clusterUid !== undefined)
    return one.clusterUid !== other.clusterUid;
  return one.requiresUid === true || other.requiresUid === true;
}

/** Like `areForeign`, but a new store without a UID belongs to whichever cluster it meets. */
export function areForeignPeers(one: StoreClaim, other: StoreClaim): boolean {
  return areForeign(one, other) && !isNewTo(other, one) && !isNewTo(one, other);
}

const skewMicrosMax = 60_000_000;

/** `openedAtMark` is 0 for as long as a store's first process runs, so that process must also be the younger one. */
function isNewTo(
  cluster: StoreClaim,
  { clusterUid, openedAtMark, mapNumber, generation }: StoreClaim,
): boolean {
  const isNew = openedAtMark === 0 && generation > cluster.generation - skewMicrosMax;
  return clusterUid === undefined && isNew && mapNumber <= cluster.mapNumber;
}

/**
 * Without UIDs, only the addresses in their first configurations tell two clusters apart. If those differ, the peer's store must be
 * empty, the first one that this node has seen on that peer, the one that it saw last (`lastStore`), or a copy of that one.
 */
export function seemsForeign(peer: StoreClaim, own: StoreClaim, lastStore: number | undefined): boolean {
  if (peer.clusterUid !== undefined && own.clusterUid !== undefined) return false;
  const isEmpty = peer.openedAtMark === 0 && peer.mapNumber <= 1;
  if (peer.configuration === own.configuration || isEmpty) return false;
  return lastStore !== undefined && lastStore !== peer.replicaId && lastStore !== peer.formerReplicaId;
}
