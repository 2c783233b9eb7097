import { memberIdentity } from '../../admin/core/discovery.ts';
import { nodeId } from '../../core/identity.ts';
import { hash64 } from '../../env/xxhash.ts';
import { TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import type { ClusterClient } from '../../toolkit/client/client.ts';
import type { NodeIdentities } from '../core/cluster-identity.ts';

/** Returns the identities of the members of the cluster named `cluster`. Throws CallFailure. */
export async function nodeIdentities(
  client: Pick<ClusterClient, 'query'>,
  cluster: string,
): Promise<NodeIdentities> {
  const request = { bucket: 'default', allRegions: true, endpoints: [] };
  const { nodes } = await client.query(TopologyServiceDefinition, 'getPlacement', request);
  return Object.fromEntries(
    nodes.map(({ id, identity }) => {
      // A member that is down gets a placeholder, which is the same in every cluster of this name.
      const placeholder = memberIdentity(hash64, cluster, nodeId(id), undefined);
      return [id, identity === placeholder ? undefined : identity];
    }),
  );
}
