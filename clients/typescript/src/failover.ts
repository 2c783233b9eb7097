/**
 * Decides where each attempt of an operation goes, and what the earlier attempts mean for its outcome. The `kindred` CLI uses this
 * module with its own transport, so the module must not import gRPC or generated code.
 */

import type { EndpointHealth } from './ejection-policy.ts';

/** The part of an endpoint that the choice depends on. */
interface Judged {
  readonly health: Pick<EndpointHealth, 'isEjected' | 'mayLead'>;
}

/** Chooses among a client's endpoints. A rule that prefers one endpoint to another belongs here. */
export class EndpointPicker<Endpoint extends Judged> {
  readonly #order: 'round-robin' | 'as-listed';
  #cursor = 0;

  constructor(order: 'round-robin' | 'as-listed') {
    this.#order = order;
  }

  /**
   * Returns the next usable endpoint, or undefined if there is none. The last resorts are an ejected endpoint that responds to probes,
   * then `avoided`, and then a silent endpoint. A node stays ejected for a while after its restart, so during a rolling restart, the
   * draining node can be the only one that isn't.
   */
  next(
    endpoints: readonly Endpoint[],
    isUsable: (endpoint: Endpoint) => boolean,
    avoided?: Endpoint,
  ): Endpoint | undefined {
    if (this.#order === 'as-listed') this.#cursor = 0;
    let lastResort: Endpoint | undefined;
    let lowestRank = Number.POSITIVE_INFINITY;
    for (let passed = 0; passed < endpoints.length; passed++) {
      const endpoint = endpoints[this.#cursor++ % endpoints.length] as Endpoint;
      if (!isUsable(endpoint)) continue;
      const { isEjected, mayLead } = endpoint.health;
      if (!isEjected && endpoint !== avoided) return endpoint;
      const rank = (mayLead ? 0 : 2) + (endpoint === avoided ? 1 : 0);
      if (rank < lowestRank) [lastResort, lowestRank] = [endpoint, rank];
    }
    return lastResort;
  }
}

/** The failed attempts of one operation. */
export class AttemptHistory<Endpoint> {
  failures = 0;
  /** True if any attempt may have been applied. The outcome then stays unknown, even if a node rejects a later attempt. */
  isUncertain = false;
  /** The endpoint that was tried most recently. */
  last: Endpoint | undefined;
  /** The first endpoint that may have applied the operation. The retries of a CRDT update must stay in its region. */
  origin: Endpoint | undefined;

  /** Records a failed attempt. `endpoint` is undefined if the client found no endpoint to send it to. */
  failed(endpoint: Endpoint | undefined, mayBeApplied: boolean): void {
    this.failures += 1;
    this.last = endpoint ?? this.last;
    this.isUncertain ||= mayBeApplied;
    if (this.isUncertain) this.origin ??= this.last;
  }
}

/** Returns the regions in `preferred` that have a ready node, in the same order. */
export function usableRegions(
  preferred: readonly string[],
  nodes: readonly { readonly region: string; readonly ready: boolean }[],
): readonly string[] {
  return preferred.filter((name) => nodes.some(({ region, ready }) => ready && region === name));
}

/**
 * Describes the problem if none of the cluster's nodes is in the named region. The name may be a typo, but the region may also have
 * been removed, so callers continue if they can.
 */
export function unknownRegion(
  name: string,
  nodes: readonly { readonly datacenter: string }[],
): string | undefined {
  const known = [...new Set(nodes.map(({ datacenter }) => datacenter))].filter(Boolean).sort();
  if (known.includes(name)) return undefined;
  const regions = known.length === 0 ? 'the cluster has no regions' : `the regions are ${known.join(', ')}`;
  return `unknown region "${name}" (${regions})`;
}
