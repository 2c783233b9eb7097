/** How far a quorum can rely on one partition of a store. repair/store-state.ts decides the state, and every read or merge returns it. */

import { quorumOf, type ResponseGroup } from './consistency-level.ts';
import type { PartitionId } from './identity.ts';
import type { OwnerClass } from './layout/owner-class.ts';

/**
 * - `complete`: the partition has every write that its node has acknowledged and that still exists.
 * - `provisional`: it is probably complete, or the operator accepts the risk. Reads rely on it, but backups don't.
 * - `regional`: it has synced with the replicas in its own region, so only that region's quorum can rely on it.
 * - `rebuilding`: another replica may have the only copy of such a write, so a response doesn't show that a write is absent. Some
 *   replica may not know this store yet, and would trust its predecessor, so an acknowledgment doesn't make a write safe either.
 * - `empty`: it spans regions and may lack everything, so it rejects reads at every level.
 *
 * Whether a store votes on linearizable keys is a separate question (cluster-map/voting-stores.ts).
 */
export type PartitionState = 'complete' | 'provisional' | 'regional' | 'rebuilding' | 'empty';

/** A replica's response to a read or a merge. To keep the usual response small, it omits the state `complete`. */
export interface StatedResponse {
  readonly state?: PartitionState | undefined;
}

/** `isRegional` is true if the quorum consists of replicas in one region. */
export function isReliable(state: PartitionState = 'complete', isRegional = false): boolean {
  return state === 'complete' || state === 'provisional' || (state === 'regional' && isRegional);
}

export function areRegional(groups: readonly ResponseGroup[]): boolean {
  for (const { region } of groups) if (region === undefined) return false;
  return true;
}

/** Returns true if the responses from a group of `replicas` include every write that a quorum has acknowledged and that still exists. */
export function coversQuorumWrites(replicas: number, responded: number, reliable: number): boolean {
  return responded === replicas || reliable + quorumOf(replicas) > replicas;
}

export function withState<Response extends object>(
  response: Response,
  state: PartitionState,
): Response & StatedResponse {
  return state === 'complete' ? response : { ...response, state };
}

/** The states of the local store's partitions. */
export interface PartitionStates {
  of(ownerClass: OwnerClass, partition: PartitionId): PartitionState;
  ofKey(recordKey: Uint8Array): PartitionState;
  worstOf(ownerClass: OwnerClass, partitions: readonly PartitionId[]): PartitionState;
}
