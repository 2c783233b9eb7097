/** Clients for the replicas of all members, including this node. The coordinator and hint replay use them. */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import type { NodeId } from '../core/identity.ts';
import type { PeerLink } from '../peer-link/peer-link.ts';
import { PeerReplica } from './peer-replica.ts';
import type { ReplicaClient } from './replica-client.ts';

/** Caches one client per node. The cache is cleared when the map or a member's address changes, because links may be replaced. */
export function replicaClients(
  layout: Pick<ClusterLayout, 'onChange' | 'onRelocation'>,
  local: ReplicaClient,
  linkOf: (node: NodeId) => PeerLink,
): (node: NodeId) => ReplicaClient {
  const clients = new Map<NodeId, ReplicaClient>([[local.node, local]]);
  const forgetPeers = (): void => {
    clients.clear();
    clients.set(local.node, local);
  };
  layout.onChange(forgetPeers);
  layout.onRelocation(forgetPeers);
  return (node) => {
    let client = clients.get(node);
    if (client === undefined) {
      client = new PeerReplica(node, linkOf(node));
      clients.set(node, client);
    }
    return client;
  };
}
