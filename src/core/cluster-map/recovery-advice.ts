/**
 * Detects when a cluster needs `kindred cluster recover`. Votes belong to stores. A copied data directory counts as a new store,
 * because it may be out of date. If a majority of the voters get new stores at once, only an operator can decide to continue with
 * the data in those stores.
 */

import { quorumOf } from '../consistency-level.ts';
import type { NodeId } from '../identity.ts';
import { shellWord } from '../shell-words.ts';
import type { ClusterMap } from './cluster-map.ts';
import { electorateOf } from './voters.ts';

/** Returns the replica ID of a member's current store, or `undefined` if the member is down. */
type StoreOf = (node: NodeId) => number | undefined;

/** Returns recovery advice if so many voters have lost their stores that the cluster can't agree on a new map. */
export function clusterRecoveryAdvice(map: ClusterMap, storeOf: StoreOf): string | undefined {
  const { voters, needed } = electorateOf(map);
  const replaced = voters.filter(
    ({ node, store }) => store !== undefined && (storeOf(node) ?? store) !== store,
  );
  if (voters.length - replaced.length >= needed) return undefined;
  return adviceFor(map, replaced, 'the cluster cannot change its members or buckets');
}

/**
 * Returns recovery advice if most replicas of a linearizable key have new stores. A replica doesn't count if
 * an operator has already accepted the loss of its old store.
 */
export function keyRecoveryAdvice(
  map: ClusterMap,
  replicas: readonly NodeId[],
  storeOf: StoreOf,
): string | undefined {
  const replaced = (map.voters ?? []).filter(
    ({ node, store, isGivenUp }) =>
      replicas.includes(node) && isGivenUp !== true && (storeOf(node) ?? store) !== store,
  );
  // If a key's only replica gets a new store, the next map automatically makes that store a voter. In that case, recovery is needed
  // only if the cluster can't agree on the next map.
  if (replaced.length < Math.max(2, quorumOf(replicas.length)))
    return replaced.length > 0 ? clusterRecoveryAdvice(map, storeOf) : undefined;
  return adviceFor(map, replaced, 'this linearizable key is unavailable');
}

function adviceFor(map: ClusterMap, replaced: readonly { readonly node: NodeId }[], effect: string): string {
  const nodes = replaced.map(({ node }) => node).join(', ');
  return (
    `The data directory of ${nodes} is new or was copied, so ${effect}. To continue with the data that the nodes have now, ` +
    `run: kindred cluster recover --confirm ${shellWord(map.clusterId)}`
  );
}
