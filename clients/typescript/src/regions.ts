/** Learns the region of each endpoint, and keeps a client that has a `region` option within one region. */

import { ClientError } from 'nice-grpc';
import type { Attempts } from './attempts.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import { unknownRegion } from './failover.ts';
import { FailoverPolicy, type NodeHealth } from './failover-policy.ts';
import type { Node, RegionStatus } from './gen/kindred/v1/topology.ts';

/** A switch from one region to another. */
export interface RegionChange {
  readonly from: string;
  readonly to: string;
}

/** The client options for a cluster with regions. */
export interface RegionOptions {
  /** Uses only the endpoints in this region. Default: the URL's `region`, or else all endpoints. */
  readonly region?: string | undefined;
  /**
   * The regions to switch to, in order, after two seconds without a ready node in the current region. The endpoints must include
   * nodes of these regions. Default: the URL's `failover`, or else none.
   */
  readonly failover?: readonly string[] | undefined;
  /** Called after the client has failed over, or has returned to `region`. */
  readonly onRegionChange?: ((change: RegionChange) => void) | undefined;
}

const PROBE_INTERVAL_MS = 500;
const PROBE_TIMEOUT_MS = 1000;

/** Throws TypeError if the options are invalid. */
export function checkRegions({ region, failover = [] }: RegionOptions): void {
  if (region === undefined && failover.length > 0) throw new TypeError('failover requires a region');
  const names = region === undefined ? [] : [region, ...failover];
  if (!names.every((name) => /^[\w.-]+$/.test(name)) || new Set(names).size < names.length)
    throw new TypeError('region and failover must be distinct region names, such as eu and us');
}

export class Regions {
  /** The region of each known address. It is empty for a node of a cluster without regions. */
  readonly #regionOf = new Map<string, string>();
  /** Why the last probe of an address failed. */
  readonly #problems = new Map<string, string>();
  /** The configured regions that the client hasn't warned about. */
  readonly #unreported = new Set<string>();
  readonly #endpoints: Endpoints;
  readonly #attempts: Attempts;
  readonly #options: RegionOptions;
  readonly #policy: FailoverPolicy | undefined;
  #isStarted = false;

  constructor(endpoints: Endpoints, attempts: Attempts, options: RegionOptions) {
    this.#endpoints = endpoints;
    this.#attempts = attempts;
    this.#options = options;
    if (options.region === undefined) return;
    this.#policy = new FailoverPolicy(options.region, options.failover ?? []);
    for (const name of [options.region, ...(options.failover ?? [])]) this.#unreported.add(name);
    endpoints.restrictTo(this);
  }

  get current(): string | undefined {
    return this.#policy?.region;
  }

  /** True if a call that finds no connection should wait, because its region is about to have one. */
  get isPending(): boolean {
    const { configured, listed } = this.#endpoints;
    const isLearning = configured.length === 0 && listed.some(({ address }) => !this.#regionOf.has(address));
    return isLearning || this.#policy?.isSwitching === true;
  }

  /** Explains that the current region has no endpoint. */
  get problem(): string {
    const found = this.#endpoints.listed.map(({ address }) => {
      const region = this.#regionOf.get(address) ?? this.#problems.get(address) ?? 'no response';
      return `${address}: ${region || 'no region'}`;
    });
    return `no endpoint is in region "${this.#policy?.region}" (${found.join('; ')})`;
  }

  isCurrent(address: string): boolean {
    return this.#regionOf.get(address) === this.#policy?.region;
  }

  /** Starts probing the endpoints, unless that has already happened. */
  start(): void {
    if (this.#isStarted) return;
    this.#isStarted = true;
    void this.#probeAll(this.#policy as FailoverPolicy);
  }

  /**
   * Returns where to retry a CRDT update that `origin` may have applied. A node in another region may not see that attempt, so
   * the retry must stay in the region of `origin`. In a cluster without regions, `wanted` is always safe.
   */
  async near(origin: Endpoint, wanted: Endpoint, signal: AbortSignal): Promise<Endpoint> {
    if (wanted === origin) return origin;
    if (!this.#regionOf.get(wanted.address) && (await this.#probe(wanted, signal))?.region === '')
      return wanted;
    const region = this.#regionOf.get(origin.address);
    const isNear = (one: Endpoint): boolean =>
      one !== origin && this.#regionOf.get(one.address) === region && one.isConnected;
    return (region ? [wanted, ...this.#endpoints.listed].find(isNear) : undefined) ?? origin;
  }

  async #probeAll(policy: FailoverPolicy): Promise<void> {
    const endpoints = this.#endpoints;
    if (endpoints.isClosed) return;
    // A client without failover needs only each node's region. That never changes, so one successful probe is enough.
    const due = endpoints.listed.filter(
      ({ address }) => this.#options.failover?.length || !this.#regionOf.get(address),
    );
    if (due.length === 0) return;
    const probes = due.map(async (endpoint) => {
      const health = await this.#probe(endpoint, AbortSignal.timeout(PROBE_TIMEOUT_MS));
      endpoints.restrictTo(this);
      return health ?? [];
    });
    const nodes = (await Promise.all(probes)).flat();
    if (endpoints.isClosed) return;
    const from = policy.region;
    policy.observe(performance.now(), nodes);
    endpoints.restrictTo(this);
    setTimeout(() => void this.#probeAll(policy), PROBE_INTERVAL_MS).unref();
    if (policy.region === from) return;
    this.#options.onRegionChange?.({ from, to: policy.region });
  }

  async #probe({ address, topology }: Endpoint, signal: AbortSignal): Promise<NodeHealth | undefined> {
    let status: RegionStatus | undefined;
    try {
      const response = await topology.getTopology({}, this.#attempts.call(signal));
      status = response.regionStatus;
      const nodes = response.topology?.nodes ?? [];
      this.#reportUnknown(nodes);
      for (const node of nodes) {
        // What an endpoint says about itself takes precedence, because nodes may advertise addresses such as 127.0.0.1.
        if (!this.#regionOf.get(node.address) && node.datacenter)
          this.#regionOf.set(node.address, node.datacenter);
      }
    } catch (error) {
      this.#problems.set(address, error instanceof ClientError ? error.details : 'no response');
      return undefined;
    }
    const { region = '', ready = false, lags = [] } = status ?? {};
    this.#regionOf.set(address, region);
    const lagsMs = lags.map(({ lag }) =>
      lag ? lag.seconds * 1000 + lag.nanos / 1e6 : Number.POSITIVE_INFINITY,
    );
    return { region, ready, lagMs: Math.max(0, ...lagsMs) };
  }

  /** Warns once about each configured region that the cluster doesn't have. */
  #reportUnknown(nodes: readonly Node[]): void {
    if (nodes.length === 0) return;
    for (const name of this.#unreported) {
      const problem = unknownRegion(name, nodes);
      if (problem === undefined) continue;
      this.#unreported.delete(name);
      process.emitWarning(`${problem}; check the region and failover settings`, 'KindredWarning');
    }
  }
}
