/** The cluster map: each key's current and next replicas, and the voters for the next map. */

import type { NodeId } from '../../../src/core/identity.ts';

/** The replicas of one key. */
export type Owners = readonly NodeId[];

/** A vote belongs to a store, not a node. A node with an empty disk has a new store and therefore no vote. */
export interface VoterEntry {
  readonly node: NodeId;
  readonly store: number;
}

export interface ClusterMap {
  readonly number: number;
  /**
   * In `copy`, the new replicas copy data and only the current ones count. In `joint`, a request must meet its level in both sets.
   * In `settled`, only the current replicas count. Former replicas transfer their remaining data, so the model needs no cleanup
   * phase.
   */
  readonly step: 'settled' | 'copy' | 'joint';
  /** Indexed by key. */
  readonly owners: readonly Owners[];
  /** Indexed by key. Set only in `copy` and `joint`. */
  readonly next: readonly Owners[] | undefined;
  readonly deciders: readonly VoterEntry[];
  /** For each node, the number up to which its hints had been delivered when the last change finished. */
  readonly settled: ReadonlyMap<NodeId, number>;
}

/** Returns the replica sets in which a request must meet its level. */
export function ownerSets(map: ClusterMap, key: number): readonly Owners[] {
  const owners = map.owners[key] as Owners;
  return map.step === 'joint' ? [owners, nextOwners(map, key)] : [owners];
}

/** Returns an empty list if no change is in progress. */
export function nextOwners(map: ClusterMap, key: number): Owners {
  return map.next?.[key] ?? [];
}

export function isOwner(map: ClusterMap, key: number, node: NodeId): boolean {
  return ownerSets(map, key).some((owners) => owners.includes(node));
}

export function isNextOwner(map: ClusterMap, key: number, node: NodeId): boolean {
  return nextOwners(map, key).includes(node);
}

export function describeMap({ number, step, owners, next, deciders: voters }: ClusterMap): string {
  const change = next === undefined ? '' : `, next ${next.map((nodes) => nodes.join(' ')).join(' | ')}`;
  const votes = voters.map(({ node, store }) => `${node}/${store}`).join(' ');
  return `map ${number} ${step}: replicas ${owners.map((nodes) => nodes.join(' ')).join(' | ')}${change}, voters ${votes}`;
}
