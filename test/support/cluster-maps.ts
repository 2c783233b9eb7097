/** Cluster maps for tests that need no node. */

import type { Arrangement, ClusterMap, MapMember } from '../../src/core/cluster-map/cluster-map.ts';
import { nodeId } from '../../src/core/identity.ts';

/** Returns a member that has its own zone. */
export function memberOf(id: string, changes: Partial<MapMember> = {}): MapMember {
  const address = { host: '127.0.0.1', clientPort: 1, peerPort: 2, httpPort: 3 };
  return { id: nodeId(id), ...address, zone: id, weight: 1, ...changes };
}

/** Returns the first map of a cluster, with no change in progress. */
export function settledMap(present: Arrangement, changes: Partial<ClusterMap> = {}): ClusterMap {
  const cluster = { clusterId: 'blue', partitions: 8, replication: 1, origin: '' };
  return { number: 1, ...cluster, present, change: undefined, deciders: [], lost: [], ...changes };
}
