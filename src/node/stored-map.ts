import {
  asWritten,
  type Config,
  canonicalConfiguration,
  configurationDifferences,
} from '../config/config.ts';
import type { NodeContext } from '../context/node-context.ts';
import {
  type ClusterMap,
  decodeMap,
  encodeMap,
  type MapMember,
  membersOf,
} from '../core/cluster-map/cluster-map.ts';
import { membersAt } from '../core/cluster-map/member-address.ts';
import { shardsProblem } from '../core/cluster-map/shards.ts';
import { newestFormat } from '../core/format-numbers.ts';
import type { NodeId } from '../core/identity.ts';
import { isOneMachine } from '../core/layout/machines.ts';
import { isLost } from '../membership/core/store-validity.ts';
import { requireSubjects } from '../previous-release/unlisted-subjects.ts';
import { mayStartWithJoinedMap, mustDropBeforeAdopting } from '../reconfiguration/core/change-duties.ts';
import { listingAdvice } from '../reconfiguration/core/founding-rules.ts';
import type { UnownedRecords } from '../reconfiguration/rebalance/unowned-records.ts';
import { IdentityError } from '../storage/stores/identity-format.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';
import type { Foundation } from './foundation.ts';

/**
 * Adopts the stored cluster map, or the map that the node received when it joined. Rejects with EngineError, or with IdentityError
 * if the node is no longer a member.
 */
export async function adoptStoredMap(
  { layout, log }: Foundation,
  identity: IdentityStore,
  config: Config,
  joined: ClusterMap | undefined,
): Promise<void> {
  layout.founders = (identity.foundingRecord?.voters ?? []).filter(({ node }) => layout.isMember(node));
  const text = identity.clusterMap;
  let map = text === undefined ? undefined : decodeMap(text);
  if (text !== undefined && map === undefined) {
    throw new IdentityError(
      'damaged',
      `cannot decode the cluster map in ${config.storage.path}. Move the directory away, and start the node with an empty data directory and --join to rebuild it from its peers`,
    );
  }
  const hasServed = identity.highWaterMicros > 0;
  if (joined !== undefined && mayStartWithJoinedMap(joined, map, hasServed)) {
    // If the store has missed a cleanup phase, `finishAdoption` saves the map.
    if (!hasServed || !mustDropBeforeAdopting(joined, map?.number ?? 1))
      await identity.saveClusterMap(encodeMap(joined));
    map = joined;
  }
  if (map === undefined || map.number === 1) return;
  requireMember(map, layout.self.id, config.storage.path);
  const { replicaId, former } = identity;
  if (isLost(map, { replicaId, formerReplicaId: former?.replicaId ?? 0 }))
    throw removedNode(map, layout.self.id, config.storage.path);
  requireRegion(map, layout.self, config.storage.path);
  requireShards(map, layout.self);
  if (config.access.jwt !== undefined && hasServed && identity.format < newestFormat)
    requireSubjects(map.access, config.tls.clientCertificates !== 'off');
  if (config.initialClusterState === 'standalone' && !isOneMachine(membersOf(map))) {
    throw new IdentityError(
      'other-layout',
      `${map.clusterId} has other members, but this node is standalone, so it would found a second cluster if it lost its disk: ${listingAdvice(layout.self)}`,
    );
  }
  layout.adopt(map);
  // A node that has just joined took its members and buckets from the map, so there is nothing to compare.
  if (joined !== undefined) return;
  const { buckets } = map.present;
  // Leave addresses out of the comparison. The configured addresses aren't ignored: the node still uses them to find members.
  const members = membersAt(map.present.members, ({ id }) =>
    config.members.find((member) => member.id === id),
  );
  const { cluster } = config;
  const differences = configurationDifferences(
    canonicalConfiguration(config),
    canonicalConfiguration({ cluster, members, buckets }),
  );
  if (differences.length > 0) {
    log.warn(
      { map: map.number, differences: asWritten(differences) },
      'ignoring the members and buckets in the configuration, because the cluster has changed them at runtime. "kindred cluster export" ' +
        'prints the current ones',
    );
  }
}

/**
 * Completes `adoptStoredMap` for a store that has skipped from map 1 to a later map, such as an old copy of a founding member's
 * disk. Its records of other nodes' keys would bring deleted values back if it regained those keys. Rejects with EngineError.
 */
export async function finishAdoption(
  { layout, store }: Pick<NodeContext, 'layout' | 'store'>,
  unownedRecords: Pick<UnownedRecords, 'drop'>,
): Promise<void> {
  if (layout.version === 1 || store.identity.clusterMap !== undefined) return;
  await unownedRecords.drop(new AbortController().signal);
  // Save the map last, so that a crash repeats the deletion.
  await store.flush();
  await store.identity.saveClusterMap(encodeMap(layout.map));
}

/** Throws IdentityError if the node isn't a member in the map that is stored at `path`. */
export function requireMember(map: ClusterMap, node: NodeId, path: string): void {
  if (!membersOf(map).some(({ id }) => id === node)) throw removedNode(map, node, path);
}

/** Throws IdentityError if the configuration and the map disagree on the node's region. The configuration may omit the region. */
function requireRegion(map: ClusterMap, { id, region }: MapMember, path: string): void {
  const mapped = membersOf(map).find((member) => member.id === id)?.region;
  if (mapped === undefined || (region ?? mapped) === mapped) return;
  throw new IdentityError(
    'other-layout',
    `the data in ${path} belongs to ${id} in the region ${mapped}, but the configuration says ${region}. A member's region never changes: ` +
      `set it back to ${mapped}, or add a new node in ${region}`,
  );
}

/** Throws IdentityError if the configuration and the map disagree on the shards of the node's machine. */
export function requireShards(map: ClusterMap, self: MapMember): void {
  const problem = shardsProblem(self, membersOf(map).find(({ id }) => id === self.id) ?? self);
  if (problem !== undefined) throw new IdentityError('other-layout', problem);
}

function removedNode({ clusterId }: ClusterMap, node: NodeId, path: string): IdentityError {
  return new IdentityError(
    'removed',
    `${node} was removed from ${clusterId}, so the data in ${path} must not be used again. To add the node back, start it with an ` +
      'empty data directory and --join',
  );
}

/** The error for an empty store that has found its cluster at `peer`, but isn't a member of it. */
export function unlistedNode({ clusterId }: ClusterMap, node: NodeId, peer: string): IdentityError {
  return new IdentityError(
    'removed',
    `${node} has no data, and ${peer} belongs to a running cluster named ${clusterId} that doesn't list ${node} as a member. To add ` +
      `${node} to that cluster, start it with --join. To found a new cluster instead, first stop every node of the old one`,
  );
}
