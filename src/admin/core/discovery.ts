/** Decides whether a client may connect to members that it wasn't given, and how it recognizes them. */

import { type NodeId, storeOf } from '../../core/identity.ts';
import type { Hash64 } from '../../core/layout/token.ts';

export type DiscoveryMode = 'auto' | 'always' | 'never';

/** A member's addresses for clients, as `host:port`. */
export interface ClientAddresses {
  readonly client: string;
  /** The address that a shard shares with the other shards of its machine. */
  readonly machine?: string | undefined;
}

/**
 * In `auto` mode, an endpoint that no member advertises may be a proxy that the client must not bypass. A client that lists a single
 * node has chosen that node, and keeps it.
 */
export function mayDiscover(
  mode: DiscoveryMode,
  endpoints: readonly string[],
  members: readonly ClientAddresses[],
): boolean {
  if (mode !== 'auto') return mode === 'always';
  const advertised = new Set(members.map(({ machine }) => machine));
  if (endpoints.length > 1) for (const { client } of members) advertised.add(client);
  return endpoints.every((endpoint) => advertised.has(endpoint));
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
