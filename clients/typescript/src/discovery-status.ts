/** Tracks why a client uses only its endpoints, and warns about it once. */

import type { Endpoint } from './endpoints.ts';
import type { GetPlacementResponse } from './gen/kindred/v1/topology.ts';

/** How long the discovered members may take to accept a first connection. */
const UNREACHABLE_AFTER_MS = 3000;

export class DiscoveryStatus {
  /** Why the cluster offers no members. */
  #notOffered: string | undefined;
  #firstAttempt: { readonly address: string; readonly atMs: number } | undefined;
  #hasReachedMember = false;
  #hasWarned = false;

  get problem(): string | undefined {
    return this.#notOffered ?? this.#unreachable;
  }

  /** Records the response to a placement request that listed the client's endpoints. */
  fetched({ nodes, discoveryOffReason, discoveryWarning }: GetPlacementResponse): void {
    this.#notOffered = nodes.some(({ identity }) => identity !== undefined)
      ? undefined
      : (discoveryOffReason ?? 'the cluster offers no members');
    if (discoveryWarning === true) this.#warn(this.#notOffered);
  }

  /** Records a change in the state of a discovered member. */
  changed(member: Endpoint): void {
    this.#hasReachedMember ||= member.isConnected;
  }

  /** Records that a call couldn't use a discovered member. */
  missed({ address }: Endpoint): void {
    if (this.#hasReachedMember) return;
    this.#firstAttempt ??= { address, atMs: performance.now() };
    this.#warn(this.#unreachable);
  }

  get #unreachable(): string | undefined {
    const first = this.#firstAttempt;
    if (
      this.#hasReachedMember ||
      first === undefined ||
      performance.now() < first.atMs + UNREACHABLE_AFTER_MS
    )
      return undefined;
    return `no discovered member is reachable, such as ${first.address}; allow connections to the members' client ports, including the shards' ports`;
  }

  #warn(problem: string | undefined): void {
    if (problem === undefined || this.#hasWarned) return;
    this.#hasWarned = true;
    process.emitWarning(
      `discovery is off, so this client uses only its endpoints: ${problem}`,
      'KindredWarning',
    );
  }
}
