/** Decides whether a client may connect to members that it wasn't given, and how it recognizes them. */

import { type NodeId, storeOf } from '../../core/identity.ts';
import type { Hash64 } from '../../core/layout/token.ts';

export type DiscoveryMode = 'auto' | 'always' | 'never';

/** The longest host name and a port. */
const addressLengthMax = 259;

/** A member's addresses for clients, as `host:port`. */
export interface ClientAddresses {
  readonly client: string;
  /** The address that a shard shares with the other shards of its machine. */
  readonly machine?: string | undefined;
}

/** Why a client must keep to its endpoints. */
export interface DiscoveryOff {
  readonly reason: string;
  /** True if it is likely to be a mistake, or leaves one shard of a machine to coordinate all of the client's calls. */
  readonly isWarning: boolean;
}

/**
 * Returns undefined if the client may discover members. In `auto` mode, an endpoint that no member advertises may be a proxy that the
 * client must not bypass. A client that lists a single node has chosen that node, and keeps it. `members` are those of this node's
 * region.
 */
export function discoveryOff(
  mode: DiscoveryMode,
  endpoints: readonly string[],
  members: readonly ClientAddresses[],
  otherRegions: readonly ClientAddresses[] = [],
): DiscoveryOff | undefined {
  if (mode === 'always') return undefined;
  if (mode === 'never') return { reason: "the cluster's listen.discovery is never", isWarning: false };
  const machines = new Set(members.flatMap(({ machine }) => machine ?? []));
  const advertised = new Set([...machines, ...members.map(({ client }) => client)]);
  const unknown = endpoints.filter((endpoint) => !advertised.has(endpoint));
  const [first] = unknown;
  if (first !== undefined) {
    if (otherRegions.some(({ client, machine }) => first === client || first === machine))
      return {
        reason: `the endpoints span several regions, because ${first} is in another one; set the client's region, or list the nodes of one region`,
        isWarning: true,
      };
    const [example] = advertised;
    const list = example === undefined ? '' : `list only advertised addresses such as ${example}, or `;
    return {
      reason: `no member advertises ${first.slice(0, addressLengthMax)}, so it may be a proxy; ${list}set the cluster's listen.discovery to always or never`,
      isWarning: machines.size > 0 || unknown.length < endpoints.length,
    };
  }
  if (endpoints.length !== 1 || machines.has(endpoints[0] as string)) return undefined;
  return { reason: 'the client lists a single node; list at least two', isWarning: false };
}

/**
 * Returns a member's `ProbeResponse.identity`, from 1 to 2^52. It covers the store, because two installations of the same chart share
 * their cluster ID, node IDs and host names. Without `replicaId`, the result matches no member. Nodes of different releases compare
 * their results, so the formula must never change.
 */
export function memberIdentity(
  hash64: Hash64,
  clusterId: string,
  node: NodeId,
  replicaId: number | undefined,
): number {
  const text = `${clusterId}/${node}/${replicaId === undefined ? '' : storeOf(replicaId)}`;
  const { high, low } = hash64(Uint8Array.from(text, (character) => character.charCodeAt(0)));
  return (high >>> 12) * 2 ** 32 + low + 1;
}
