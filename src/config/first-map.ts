import type { ClusterMap } from '../core/cluster-map/cluster-map.ts';
import { type Config, canonicalConfiguration } from './config.ts';

/** Builds the initial cluster map from the configuration. This map lists no voters, so all members vote on the next map. */
export function firstMap(config: Pick<Config, 'members' | 'cluster' | 'buckets'>): ClusterMap {
  const { members, cluster, buckets } = config;
  return {
    number: 1,
    clusterId: cluster.id,
    partitions: cluster.partitions,
    replication: cluster.replication,
    origin: canonicalConfiguration(config),
    present: { members, buckets },
    change: undefined,
    deciders: [],
    lost: [],
  };
}
