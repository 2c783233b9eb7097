/** A restore or an import spreads its records over all endpoints, so they must belong to one cluster. */

import { TopologyServiceDefinition } from '../gen/kindred/v1/topology.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { CallFailure } from '../toolkit/client/failure.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import { areDisjoint, identitiesIn, type NodeIdentities } from './core/cluster-identity.ts';
import { nodeIdentities } from './repository/node-identities.ts';

interface ClusterView {
  readonly endpoint: string;
  readonly cluster: string;
  readonly nodes: NodeIdentities;
}

/** An unresponsive node must not delay the work of the others for long. */
const timeouts = { timeoutMs: 2_000, keepaliveMs: 10_000 };

/** Throws UsageError if two of the endpoints that respond belong to different clusters. */
export async function requireOneCluster(client: ClusterClient): Promise<void> {
  // A majority isn't enough here, so this client also calls the endpoints of other clusters.
  const quick = client.withTimeouts({ ...timeouts, cluster: undefined });
  if (quick.endpoints.length === 1) return;
  const responses = await Promise.all(quick.endpoints.map((endpoint) => viewAt(quick, endpoint))).finally(
    () => quick.close(),
  );
  const views = responses.filter((view) => view !== undefined);
  for (const one of views) {
    const other = views.find((each) => areDifferent(one, each));
    if (other !== undefined)
      throw new UsageError(
        `${one.endpoint} and ${other.endpoint} belong to different clusters, so nothing was written. List only the endpoints of the cluster that should get the records`,
      );
  }
}

async function viewAt(client: ClusterClient, endpoint: string): Promise<ClusterView | undefined> {
  const query: ClusterClient['query'] = (service, method, request) =>
    client.at(endpoint, false, (node) => node.call(service, method, request));
  const response = await query(TopologyServiceDefinition, 'getTopology', { includeTokens: false }).catch(
    unanswered,
  );
  const cluster = response?.topology?.clusterId;
  if (cluster === undefined) return undefined;
  return { endpoint, cluster, nodes: (await nodeIdentities({ query }, cluster).catch(unanswered)) ?? {} };
}

/** A node may be down, or the caller may lack a permission. The import reports the failures that affect it. */
function unanswered(error: unknown): undefined {
  if (error instanceof CallFailure) return undefined;
  throw error;
}

/** Nodes that are cut off from each other also share no identities, but they don't have two identities for one member. */
function areDifferent(a: ClusterView, b: ClusterView): boolean {
  if (a.cluster !== b.cluster) return true;
  if (!areDisjoint(identitiesIn(a.nodes), identitiesIn(b.nodes))) return false;
  const shared = Object.keys(a.nodes).filter((id) => Object.hasOwn(b.nodes, id));
  return shared.length === 0 || shared.some((id) => a.nodes[id] !== undefined && b.nodes[id] !== undefined);
}
