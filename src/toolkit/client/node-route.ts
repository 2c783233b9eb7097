/**
 * Reaches one member, and no other process. An address can lead to another node because of a wrong port mapping, or to a node of the
 * same name in another cluster, as a loopback address does when the endpoint is a tunnel.
 */

import {
  ProbeServiceDefinition,
  type Topology,
  TopologyServiceDefinition,
} from '../../gen/kindred/v1/topology.ts';
import type { ClusterClient, Node } from './client.ts';
import { asFailure, CallFailure } from './failure.ts';

export interface ClusterNode {
  readonly id: string;
  /** The client address. */
  readonly address: string;
  /** An endpoint that forwards calls to the node. It is tried first, because this host may have no route to `address`. */
  readonly via: string;
  /** Throws CallFailure unless the process at `address` is this node. */
  readonly verify?: (direct: Node) => Promise<void>;
}

/** The reasons with which an endpoint fails if it can't forward a call. */
const forwardingReasons: readonly string[] = ['CONNECTION', 'NODE_DRAINING', 'REPLICA_FAILURE'];

/** A timeout without a reason means that the endpoint itself didn't respond. */
function isForwardingFailure({ code, reason }: CallFailure): boolean {
  return forwardingReasons.includes(reason) || (code === 'DEADLINE_EXCEEDED' && reason === '');
}

/** Runs `ask` against the node. It runs a second time if `via` can't reach the node. Throws CallFailure. */
export async function reachNode<Response>(
  client: ClusterClient,
  { id, address, via, verify }: ClusterNode,
  ask: (node: Node) => Promise<Response>,
): Promise<Response> {
  const forwarded = await client.through(via, id, ask).catch(asFailure);
  if (!(forwarded instanceof CallFailure)) return forwarded;
  if (!isForwardingFailure(forwarded)) throw forwarded;
  try {
    return await client.at(address, false, async (node) => {
      await verify?.(node);
      return await ask(node);
    });
  } catch (error) {
    throw asFailure(error).reason === 'CONNECTION' ? forwarded : error;
  }
}

/** Returns a check of a node's identity. `wanted` is that identity, or says what to do because it's unknown. */
export function verifier(
  expected: { readonly id: string; readonly clusterId: string },
  wanted: number | 'names-only' | 'reject',
): (direct: Node) => Promise<void> {
  let isVerified = false;
  return async (direct) => {
    if (isVerified) return;
    const found =
      wanted === 'names-only' ? undefined : (await direct.call(ProbeServiceDefinition, 'probe', {})).identity;
    if (found !== wanted) {
      const { topology } = await direct.call(TopologyServiceDefinition, 'getTopology', {
        includeTokens: false,
      });
      checkNames(expected, direct.endpoint, topology);
      if (wanted !== 'names-only')
        throw wanted === 'reject'
          ? unverified(direct.endpoint, expected.id)
          : wrongNode(direct.endpoint, `another node called ${expected.id}, which the cluster doesn't know`);
    }
    isVerified = true;
  };
}

/** Throws CallFailure unless the expected node reported this topology. Only the responding node has no reason for its state. */
export function checkNames(
  { id, clusterId }: { readonly id: string; readonly clusterId: string },
  endpoint: string,
  topology: Topology | undefined,
): void {
  if (topology?.clusterId !== clusterId)
    throw wrongNode(
      endpoint,
      `a node of the cluster "${topology?.clusterId}", not to ${id} of "${clusterId}"`,
    );
  const responders = topology.nodes.filter(({ stateReason }) => stateReason === '').map((node) => node.id);
  if (!responders.includes(id)) throw wrongNode(endpoint, `${responders[0] ?? 'another node'}, not to ${id}`);
}

function wrongNode(endpoint: string, found: string): CallFailure {
  const message = `${endpoint} leads to ${found}: check the members' addresses and any port mappings`;
  return new CallFailure({ message, code: 'UNAVAILABLE', outcome: 'not-a-write', endpoint });
}

function unverified(endpoint: string, id: string): CallFailure {
  const message =
    `the cluster cannot confirm that ${endpoint} leads to its member ${id}, and not to another node with the same names. ` +
    `If you are sure that it does, run the command with --endpoint ${endpoint} --node ${id}`;
  return new CallFailure({ message, code: 'UNAVAILABLE', outcome: 'not-a-write', endpoint });
}
