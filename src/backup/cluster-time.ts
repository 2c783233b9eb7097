/** Reads the cluster's time without trusting one node's clock. */

import { TopologyServiceDefinition } from '../gen/kindred/v1/topology.ts';
import { type Endpoints, fromAnyNode, unconfirmed } from './any-node.ts';

/** Returns the Unix time that the clocks of a majority of the nodes agree on. Throws CallFailure, also if there is no such time. */
export function clusterTimeMs(client: Endpoints): Promise<number> {
  return fromAnyNode(client, async (node) => {
    const { clusterTime } = await node.call(TopologyServiceDefinition, 'getTopology', {
      includeTokens: false,
    });
    if (clusterTime?.micros !== undefined) return clusterTime.micros / 1000;
    const reason = clusterTime?.reason ?? 'the node does not report it. Use the command of its own release';
    throw unconfirmed(node, `the cluster's time can't be confirmed, because ${reason}`);
  });
}
