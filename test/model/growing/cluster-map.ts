/** The numbered map of the cluster: who owns each key, which owners come next, and who decides the next map. */

import type { NodeId } from '../../../src/core/identity.ts';

/** The nodes that own one key. */
export type Owners = readonly NodeId[];

/** A decider is a data store and not a node: a node with an empty disk has another store, and no vote. */
export interface VoterEntry {
  readonly node: NodeId;
  readonly store: number;
}

export interface ClusterMap {
  readonly number: number;
  /**
   * `copy`: the next owners fill themselves, and the present ones decide alone. `both`: each request needs its level among both.
   * `settled`: only the owners count. Former owners hand over what they still hold, so the model needs no step `tidy`.
   */
  readonly step: 'settled' | 'copy' | 'both';
  /** By key. */
  readonly owners: readonly Owners[];
  /** By key. Only under `copy` and `both`. */
  readonly next: readonly Owners[] | undefined;
  readonly deciders: readonly VoterEntry[];
  /** By node, when the last change ended: hints up to this number were delivered. */
  readonly settled: ReadonlyMap<NodeId, number>;
}

/** The sets of owners among which a request needs its level. */
export function ownerSets(map: ClusterMap, key: number): readonly Owners[] {
  const owners = map.owners[key] as Owners;
  return map.step === 'both' ? [owners, nextOwners(map, key)] : [owners];
}

/** Empty when no change is under way. */
export function nextOwners(map: ClusterMap, key: number): Owners {
  return map.next?.[key] ?? [];
}

export function isOwner(map: ClusterMap, key: number, node: NodeId): boolean {
  return ownerSets(map, key).some((owners) => owners.includes(node));
}

export function isNextOwner(map: ClusterMap, key: number, node: NodeId): boolean {
  return nextOwners(map, key).includes(node);
}

/** For traces. */
export function describeMap({ number, step, owners, next, deciders: voters }: ClusterMap): string {
  const change = next === undefined ? '' : `, next ${next.map((nodes) => nodes.join(' ')).join(' | ')}`;
  const votes = voters.map(({ node, store }) => `${node}/${store}`).join(' ');
  return `map ${number} ${step}: owners ${owners.map((nodes) => nodes.join(' ')).join(' | ')}${change}, deciders ${votes}`;
}
