/** Makes sure that a store belongs to a cluster before the node is built on it. */

import { encodeMap, memberIdsOf } from '../core/cluster-map/cluster-map.ts';
import { areForeign } from '../core/cluster-uid.ts';
import { newestFormat } from '../core/format-numbers.ts';
import { isOneMachine } from '../core/layout/machines.ts';
import { formatOfMap } from '../reconfiguration/core/map-format.ts';
import { ClusterSearch } from '../reconfiguration/founding/cluster-search.ts';
import { IdentityError } from '../storage/stores/identity-format.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';
import { type Foundation, peerNetworkOf } from './foundation.ts';
import type { ClusterWait, NodeOverrides } from './node-overrides.ts';
import { unlistedNode } from './stored-map.ts';

/** Rejects with EngineError, IdentityError, NetworkError or the reason of the wait's signal. */
export async function enterCluster(
  foundation: Foundation,
  identity: IdentityStore,
  overrides: NodeOverrides,
  wait: ClusterWait,
): Promise<void> {
  const { config, layout, log } = foundation;
  const { joined, joinedRecord } = overrides;
  const { path } = config.storage;
  if (hasCluster(identity, !isOneMachine(layout.members) || (joined?.number ?? 1) > 1)) {
    if (
      joined === undefined ||
      joinedRecord === undefined ||
      !areForeign(identity.foundingRecord, joinedRecord)
    )
      return;
    throw new IdentityError(
      'other-cluster',
      `the data in ${path} belongs to another cluster that is also named ${joined.clusterId}. To join this one, start the node with an ` +
        'empty data directory. The data was not modified',
    );
  }
  const { onWaiting } = wait;
  const search = (): ClusterSearch =>
    new ClusterSearch({ ...foundation, identity, network: peerNetworkOf(foundation, overrides), onWaiting });
  const { node, map, record } =
    joined === undefined
      ? await search().run(wait.signal)
      : { node: 'a seed', map: joined, record: joinedRecord };
  if (!memberIdsOf(map).includes(config.node)) throw unlistedNode(map, config.node, node);
  if ((record?.format ?? 0) > newestFormat) {
    throw new IdentityError(
      'newer-format',
      `${map.clusterId} was founded with storage format ${record?.format}, and this version of Kindred reads up to ${newestFormat}. ` +
        'Start the node with the release of the other members',
    );
  }
  await identity.enterCluster(
    record,
    map.number === 1 ? undefined : { text: encodeMap(map), format: formatOfMap(map) },
  );
  log.info(
    { uid: record?.clusterUid },
    `this node has ${identity.isFounder ? 'founded' : 'entered'} the cluster ${map.clusterId}`,
  );
}

/** A machine that has run alone without storing anything may still be configured as a member of a larger cluster. */
function hasCluster({ wasEmpty, foundingRecord, openedAtMark }: IdentityStore, hasPeers: boolean): boolean {
  if (!wasEmpty) return true;
  return foundingRecord === undefined ? openedAtMark > 0 : !(foundingRecord.isLone && hasPeers);
}
