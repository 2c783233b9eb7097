import { routedToShards } from '../../world/shard-routing.ts';
import { type ClusterOptions, SimulatedCluster } from './simulated-cluster.ts';

/** Returns a cluster in which the host of a machine, whose name doesn't end in a digit, leads to the machine's shards. */
export function routedCluster(options: ClusterOptions): SimulatedCluster {
  const cluster = new SimulatedCluster(options);
  const intercept = cluster.traffic.intercept.bind(cluster.traffic);
  cluster.traffic.intercept = (id, network) =>
    intercept(
      id,
      routedToShards(network, (host) => !/\d$/.test(host)),
    );
  return cluster;
}
