/**
 * Decides whether a backup came from a cluster. A rebuilt cluster has another UID, but a copy has the same one, and a backup may have
 * none. Each backup therefore also records the identities of the cluster's nodes, which cover the random IDs of their stores. A cluster
 * stays the same while each backup shares a store with the one before it.
 */

import { areForeign } from '../../core/cluster-uid.ts';

/** `PlacementNode.identity` for each member. It is `undefined` if the member is down. */
export type NodeIdentities = Readonly<Record<string, number | undefined>>;

/** What a manifest records to recognize its cluster. */
export interface ClusterIdentity {
  /** A random label that each backup inherits. It lets operators tell apart clusters that have the same name. */
  readonly id?: string;
  readonly nodes: NodeIdentities;
  /** When the cluster took the repository over, in ISO 8601. Earlier backups belong to other clusters. */
  readonly since?: string | undefined;
}

/** The fields of a manifest that describe its cluster. */
export interface SavedCluster {
  readonly cluster: string;
  readonly clusterUid?: string | undefined;
  readonly mapNumber: number;
  readonly identity: ClusterIdentity;
}

export interface LiveCluster {
  readonly cluster: string;
  readonly clusterUid?: string | undefined;
  /** `undefined` if the map may be outdated. */
  readonly mapNumber: number | undefined;
  /** The identities that its nodes are known to have or to have had. */
  readonly identities: readonly number[];
}

export type Origin =
  | { readonly kind: 'same' }
  | { readonly kind: 'other'; readonly reason: string }
  /** One side has no identities, so only an operator can tell. */
  | { readonly kind: 'unknown' };

export function originOf(saved: SavedCluster, live: LiveCluster): Origin {
  const other = (reason: string): Origin => ({ kind: 'other', reason });
  if (saved.cluster !== live.cluster) return other(`this cluster is ${live.cluster}`);
  if (areForeign(saved, live)) return other('this cluster has another UID, so it was rebuilt or copied');
  const identities = identitiesIn(saved.identity.nodes);
  if (areDisjoint(identities, live.identities))
    return other('this cluster has none of its data directories, so it was rebuilt or copied');
  if (live.mapNumber !== undefined && live.mapNumber < saved.mapNumber)
    return other(
      `this cluster has map version ${live.mapNumber}, while that one had reached ${saved.mapNumber}`,
    );
  return { kind: identities.length > 0 && live.identities.length > 0 ? 'same' : 'unknown' };
}

/** The name by which `--list` shows a cluster and `--take-over` selects it, such as `shop/3fa9c2d1`. */
export function clusterLabel({ cluster, identity }: Pick<SavedCluster, 'cluster' | 'identity'>): string {
  return identity.id === undefined ? cluster : `${cluster}/${identity.id}`;
}

export function identitiesIn(nodes: NodeIdentities): number[] {
  return Object.values(nodes).filter((identity) => identity !== undefined);
}

/** Returns true if both sides have identities, and they share none. */
export function areDisjoint(some: readonly number[], others: readonly number[]): boolean {
  return some.length > 0 && others.length > 0 && !some.some((identity) => others.includes(identity));
}

/** A member that is down keeps its earlier identity, because it may be the only one left at the next backup. */
export function updatedNodes(earlier: NodeIdentities, current: NodeIdentities): NodeIdentities {
  const before = new Map(Object.entries(earlier));
  return Object.fromEntries(
    Object.entries(current).map(([node, identity]) => [node, identity ?? before.get(node)]),
  );
}

/** Returns true if at least half of the stores are new. A backup should then record them before the rest are replaced too. */
export function hasMostlyNewStores(saved: NodeIdentities, current: NodeIdentities): boolean {
  const known = identitiesIn(saved);
  const added = identitiesIn(current).filter((identity) => !known.includes(identity));
  return known.length > 0 && added.length > 0 && 2 * added.length >= Object.keys(current).length;
}
