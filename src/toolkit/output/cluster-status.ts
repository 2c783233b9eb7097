/** Gathers the report for `kindred status`: each node's view of itself and its peers. */

import { type ExplainedWarning, warningsIn } from '../../core/warning.ts';
import { Semaphore } from '../../env/async.ts';
import { ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import { DiagnosticServiceDefinition } from '../../gen/kindred/v1/diagnostic.ts';
import { type Node, TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import type { ClusterClient } from '../client/client.ts';
import { concurrentCallsMax, nodeStateText, reportedTopology } from '../client/cluster-nodes.ts';
import { asFailure, CallFailure } from '../client/failure.ts';
import { type ClusterNode, checkNames, reachNode } from '../client/node-route.ts';
import { durationMsOf } from './duration-text.ts';
import { timestampText } from './response-text.ts';

/** The output of `status --json`. */
export interface StatusReport {
  readonly clusterId: string;
  readonly layoutVersion: number;
  /** The endpoint that provided the member list. */
  readonly seenFrom: string;
  readonly healthy: boolean;
  /** Present only if the endpoints belong to more than one cluster. It names each cluster with its endpoints. */
  readonly disagreement?: string | undefined;
  /** Warnings don't affect `healthy`. */
  readonly warnings: readonly ExplainedWarning[];
  readonly nodes: readonly NodeReport[];
}

export interface NodeReport {
  readonly id: string;
  /** Present only if the node is a shard. */
  readonly machine?: string | undefined;
  readonly address: string;
  /** This field and `lags` are present only in a cluster with regions. */
  readonly region?: string;
  /** The node's lag behind each region. `lagMs` is null if no bound is proven. Absent if the node didn't respond. */
  readonly lags?: readonly { readonly from: string; readonly lagMs: number | null }[];
  readonly zone: string;
  /** This node's state, according to the endpoint in `seenFrom`. */
  readonly state: string;
  readonly ownedFraction: number;
  readonly weight: number;
  readonly version: string;
  /** When the node started. If it didn't respond, when the endpoint in `seenFrom` saw it come up. */
  readonly upSince: string | null;
  readonly clockSkewMs: number | null;
  /** Reported by the node itself. */
  readonly alarms: readonly string[];
  readonly gauges: Readonly<Record<string, number>>;
  /** This node's view of its peers. In a large cluster, peers that are up are omitted. Empty if the node didn't respond. */
  readonly sees: readonly PeerReport[];
  /** Why the node didn't respond, or null if it did. */
  readonly error: string | null;
}

export interface PeerReport {
  readonly id: string;
  readonly state: string;
  /** A human-readable explanation of the state. */
  readonly reason: string;
  readonly phi: number;
  readonly lastHeartbeatAgoMs: number | null;
  readonly clockSkewMs: number | null;
  readonly incarnation: number;
}

/**
 * In clusters with more nodes than this, the report lists only peers that aren't up, because the full matrix grows quadratically.
 */
const allPeersMax = 64;
const askMs = 2000;

/** How long to wait before showing which nodes haven't responded yet. */
const slowMs = 700;

/**
 * Gets the members from one node, then queries every member. Throws CallFailure if no endpoint responds. If the queries are slow,
 * calls `onSlow` with the nodes that haven't responded yet, and again with an empty list at the end.
 */
export async function clusterStatus(
  client: ClusterClient,
  onSlow: (waitingFor: readonly string[]) => void = () => {},
): Promise<StatusReport> {
  const waitingFor = new Set<string>();
  let reported = false;
  const timer = setTimeout(() => {
    reported = true;
    onSlow(waitingFor.size === 0 ? client.endpoints : [...waitingFor]);
  }, slowMs);
  try {
    return await gatherStatus(client, waitingFor);
  } finally {
    clearTimeout(timer);
    if (reported) onSlow([]);
  }
}

async function gatherStatus(client: ClusterClient, waitingFor: Set<string>): Promise<StatusReport> {
  const { endpoint, topology } = await reportedTopology(client);
  const { clusterId, nodes: members } = topology;
  const all = members.length <= allPeersMax;
  const semaphore = new Semaphore(concurrentCallsMax);
  const quick = client.withTimeouts({ timeoutMs: askMs });
  const ask = async (node: Node): Promise<NodeReport> => {
    const route = { id: node.id, address: node.address, via: endpoint };
    waitingFor.add(node.id);
    const own = await selfReport(route, clusterId, all, quick).finally(() => waitingFor.delete(node.id));
    return nodeReport(node, own);
  };
  const [reports, machines] = await Promise.all([
    Promise.all(members.map((node) => semaphore.run(() => ask(node)))),
    machinesOf(members, client),
  ]).finally(() => quick.close());
  const nodes = reports.map((node) => ({ ...node, machine: machines.get(node.id) }));
  const disagreement = await client.disagreement();
  return {
    clusterId,
    layoutVersion: topology.epoch,
    seenFrom: endpoint,
    healthy:
      disagreement === undefined &&
      nodes.every((node) => node.state === 'up' && node.alarms.length === 0 && node.error === null),
    disagreement,
    warnings: warningsIn(nodes),
    nodes,
  };
}

/** Maps shards to their machines. The call waits for every member, so it is made only if two nodes could be shards of one machine. */
async function machinesOf(
  members: readonly Node[],
  client: ClusterClient,
): Promise<ReadonlyMap<string, string | undefined>> {
  const places = members.map(
    ({ id, address }) => `${id.replace(/-\d+$/, '')} ${address.replace(/\d+$/, '')}`,
  );
  if (new Set(places).size === members.length) return new Map();
  const response = await client.query(ClusterServiceDefinition, 'getClusterStatus', {}).catch(asFailure);
  // The report is still correct without the machines. It then has one row for each shard.
  if (response instanceof CallFailure) return new Map();
  return new Map(response.status?.members.map(({ id, machine }) => [id, machine]));
}

type SelfReport = Pick<NodeReport, 'alarms' | 'gauges' | 'sees' | 'error' | 'lags'> &
  Partial<Pick<NodeReport, 'upSince'>>;

function nodeReport(node: Node, own: SelfReport): NodeReport {
  return {
    id: node.id,
    address: node.address,
    ...(node.datacenter !== '' && { region: node.datacenter }),
    zone: node.zone,
    state: nodeStateText(node.state),
    ownedFraction: node.ownedFraction,
    weight: node.weight,
    version: node.version,
    upSince: node.upSince === undefined ? null : timestampText(node.upSince),
    clockSkewMs: durationMsOf(node.clockSkew) ?? null,
    ...own,
  };
}

async function selfReport(
  node: ClusterNode,
  clusterId: string,
  all: boolean,
  client: ClusterClient,
): Promise<SelfReport> {
  try {
    const [{ alarms, gauges, regionStatus }, { topology }] = await reachNode(client, node, (one) =>
      Promise.all([
        one.call(DiagnosticServiceDefinition, 'getNodeStatus', {}),
        one.call(TopologyServiceDefinition, 'getTopology', { includeTokens: false }),
      ]),
    );
    checkNames({ id: node.id, clusterId }, node.address, topology);
    const sees = (topology?.nodes ?? []).filter(({ id }) => id !== node.id).map(peerReport);
    const lags = regionStatus?.lags.map(({ fromRegion, lag }) => ({
      from: fromRegion,
      lagMs: durationMsOf(lag) ?? null,
    }));
    const shown = all ? sees : sees.filter(({ state }) => state !== 'up');
    const started = topology?.nodes.find(({ id }) => id === node.id)?.upSince;
    return {
      alarms,
      gauges,
      sees: shown,
      error: null,
      ...(lags && { lags }),
      ...(started && { upSince: timestampText(started) }),
    };
  } catch (error) {
    return { alarms: [], gauges: {}, sees: [], error: asFailure(error).message };
  }
}

function peerReport(node: Node): PeerReport {
  return {
    id: node.id,
    state: nodeStateText(node.state),
    reason: node.stateReason,
    phi: node.phi,
    lastHeartbeatAgoMs: durationMsOf(node.lastHeartbeatAgo) ?? null,
    clockSkewMs: durationMsOf(node.clockSkew) ?? null,
    incarnation: node.incarnation,
  };
}
