/**
 * Direct routing sends each request straight to a replica of its key, which saves a network hop. It is only an optimization,
 * because any node can serve any key. By default, the cluster decides whether the client may use nodes that the program didn't list.
 */

import xxhash from 'xxhash-wasm';
import type { Attempts } from './attempts.ts';
import { CALLS_MIN } from './batcher.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import type { GetPlacementResponse, PlacementNode } from './gen/kindred/v1/topology.ts';
import { bucketOf, placingPartOf } from './group.ts';
import { type CallOptions, type Key, keyBytes } from './options.ts';

/** The placement of a key, as computed by the client. */
export interface KeyPlacement {
  /** The key's position on the ring, as 16 lowercase hexadecimal digits. */
  readonly token: string;
  /** The IDs of the key's replicas, in order of preference. */
  readonly homes: readonly string[];
}

/** xxh64 of bytes, seed 0. */
type Hash64 = (bytes: Uint8Array) => bigint;

/** The name of the only hash function that this client supports, as it appears in the placement response. */
const HASH = 'xxh64';
const REFRESH_MS_MIN = 1000;
/** Without direct routing, the client fetches a table once in this many requests that lack one, so a short program never does. */
const REQUESTS_PER_LOOKUP = 256;
/** Linearizable writes gain much more from routing, so this many of them justify a fetch. */
const LINEARIZABLE_WRITES_MIN = 4;
/** Without direct routing, the client waits this long after a fetch that didn't produce a table. */
const FAILED_LOOKUP_PAUSE_MS = 60_000;
/** Nodes' identities can change without a new map version, so a table that has identities expires. */
const IDENTITIES_LIFETIME_MS = 30_000;
/** A client that has too few calls in flight to route them uses only a few members, which limits the connections to each. */
const MEMBERS_WHEN_QUIET = 4;
const MEMBERS_WHEN_BUSY = 16;

/** Where requests go: to the first replica, to the nodes that the cluster permits, or to each listed endpoint in turn. */
export type RoutingMode = 'direct' | 'auto' | 'round-robin';

/**
 * Returns a key's replicas if the client has enough calls in flight to batch them on all members. Otherwise, returns a few evenly
 * spaced members, starting at `offset`. A client that has no batches to lose prefers the replicas among those.
 */
export function candidatesOf(
  replicas: readonly number[],
  members: number,
  client: { readonly inFlight: number; readonly listed: number; readonly offset: number },
): readonly number[] {
  if (3 * client.inFlight >= CALLS_MIN * members) return replicas;
  const isQuiet = client.inFlight < CALLS_MIN;
  const length = Math.min(members, isQuiet ? Math.max(MEMBERS_WHEN_QUIET, client.listed) : MEMBERS_WHEN_BUSY);
  const few = Array.from(
    { length },
    (_, at) => (client.offset + Math.floor((at * members) / length)) % members,
  );
  const near = replicas.filter((index) => isQuiet && few.includes(index));
  return near.length > 0 ? near : few;
}

/** Maps the keys of one bucket to their replicas. */
export class PlacementTable {
  readonly topologyEpoch: number;
  /** True if the cluster has given the nodes' identities. */
  readonly discovers: boolean;
  /** True if each partition's first replica is its preferred leader. */
  readonly firstLeads: boolean;
  readonly #response: GetPlacementResponse;
  readonly #hash64: Hash64;

  private constructor(response: GetPlacementResponse, hash64: Hash64) {
    this.topologyEpoch = response.topologyEpoch;
    this.discovers = response.nodes.some(({ identity }) => identity !== undefined);
    this.firstLeads = response.firstLeads === true;
    this.#response = response;
    this.#hash64 = hash64;
  }

  /** Returns undefined if this client doesn't support the cluster's placement scheme. */
  static async of(response: GetPlacementResponse): Promise<PlacementTable | undefined> {
    const { hash, partitionBits, replication, homes, nodes } = response;
    const isComplete =
      partitionBits <= 16 &&
      homes.length === replication * 2 ** partitionBits &&
      homes.every((index) => index < nodes.length);
    if (hash !== HASH || !isComplete) return undefined;
    return new PlacementTable(response, await loadHash64());
  }

  get nodes(): readonly PlacementNode[] {
    return this.#response.nodes;
  }

  place(bucket: string, key: Key): KeyPlacement {
    const token = this.#token(bucket, key);
    return { token: tokenText(token), homes: this.#replicas(token).map((index) => this.node(index).id) };
  }

  /** Returns a key's replicas as indexes into `nodes`, in order of preference. */
  replicas(bucket: string, key: Key): readonly number[] {
    return this.#replicas(this.#token(bucket, key));
  }

  /**
   * Reports whether it helps to choose among these addresses. It doesn't if each stores every key and none leads. An address that
   * doesn't belong to exactly one node may be a load balancer, which routing would starve of requests.
   */
  canRouteAmong(addresses: readonly string[]): boolean {
    const { nodes } = this;
    return (
      (this.firstLeads || nodes.length > this.#response.replication) &&
      addresses.every((address) => nodes.filter((node) => node.address === address).length === 1)
    );
  }

  #token(bucket: string, key: Key): bigint {
    return tokenOf(this.#hash64, bucket, key);
  }

  #replicas(token: bigint): readonly number[] {
    const { partitionBits, replication, homes } = this.#response;
    const first = partitionOf(token, partitionBits) * replication;
    return homes.slice(first, first + replication);
  }

  node(index: number): PlacementNode {
    return this.#response.nodes[index] as PlacementNode;
  }
}

/** Caches placement tables by bucket. A table is fetched on first use and refreshed when the cluster map changes. */
export class Routing {
  readonly #endpoints: Endpoints;
  readonly #attempts: Attempts;
  readonly #buckets = new Map<string, BucketTable>();
  readonly mode: RoutingMode;
  /** Identifies the period in one cluster and region for which the tables were fetched. A table lists only that region's replicas. */
  #switched: AbortSignal;
  /** One of the members that the cluster has offered. It proves that the listed endpoints aren't proxies. */
  #offered: PlacementNode | undefined;
  #misses = 0;
  #linearizableWrites = 0;
  #cursor = 0;
  /** Random, so that small clients use different members. */
  readonly #offset = Math.floor(Math.random() * 2 ** 20);

  constructor(endpoints: Endpoints, attempts: Attempts, mode: RoutingMode) {
    this.#endpoints = endpoints;
    this.#attempts = attempts;
    this.mode = mode;
    this.#switched = endpoints.switched;
  }

  /**
   * Returns the node for a first attempt, which is connected or connecting. Returns undefined if there is no table yet, or no suitable
   * node is reachable. `position` overrides the round-robin position among those nodes.
   */
  preferred(bucket: string, key: Key, position?: number, isWrite = false): Endpoint | undefined {
    if (this.mode === 'round-robin') return undefined;
    this.#forgetIfSwitched();
    if (this.mode === 'auto') return this.#member(bucket, key, position, isWrite);
    const known = this.#bucket(bucket);
    if (known.table === undefined) {
      this.#refresh(known);
      return undefined;
    }
    const replicas = known.table.replicas(bucket, key);
    const leader = isWrite ? this.#leader(known.table, replicas[0], replicas) : undefined;
    if (leader !== undefined) return leader;
    for (const index of replicas) {
      const endpoint = this.#permitted(known.table.node(index));
      if (endpoint === undefined) continue;
      if (endpoint.isUsable) return endpoint;
      this.#endpoints.missed(endpoint);
      if (endpoint.worthWaitingMs > 0) return endpoint;
    }
    return undefined;
  }

  /** Refreshes the bucket's table if a response reports a different cluster map version, or if the table has expired. */
  seen(bucket: string, topologyEpoch: number): void {
    const known = this.#buckets.get(bucketOf(bucket));
    if (known?.table === undefined) return;
    const isExpired = known.table.discovers && performance.now() > known.refreshMs + IDENTITIES_LIFETIME_MS;
    if (isExpired || known.table.topologyEpoch !== topologyEpoch) this.#refresh(known);
  }

  /** Keeps a linearizable bucket's table fresh. A transaction reports no map version, and leaders can change without a new one. */
  wroteLinearizable(bucket: string): void {
    if (this.mode === 'round-robin' || ++this.#linearizableWrites < LINEARIZABLE_WRITES_MIN) return;
    const known = this.#bucket(bucket);
    if (known.table === undefined || performance.now() > known.refreshMs + IDENTITIES_LIFETIME_MS)
      this.#refresh(known);
  }

  /** Returns a key's placement, fetching the table if necessary. Throws KindredError, or Error for an unknown hash function. */
  async place(bucket: string, key: Key): Promise<KeyPlacement> {
    const known = this.#bucket(bucket);
    if (known.table === undefined) await this.#fetch(known);
    if (known.table === undefined)
      throw new Error("this client does not support the cluster's placement scheme");
    return known.table.place(bucket, key);
  }

  /**
   * Fetches a bucket's table, and adds the members that calls can fall back on. Returns false if the cluster offers none. The nodes
   * in `down` keep their known identities, because the table has no valid ones for them. Throws KindredError.
   */
  async learnMembers(bucket: string, down: readonly string[]): Promise<boolean> {
    this.#forgetIfSwitched();
    const known = this.#bucket(bucket);
    // A fetch in flight may predate the change that the caller has seen.
    await known.fetching;
    await this.#fetch(known, { signal: AbortSignal.any([this.#endpoints.closing]) });
    if (this.#switched !== this.#endpoints.switched) return true;
    for (const node of known.table?.nodes ?? []) if (!down.includes(node.id)) this.#permitted(node);
    return known.table !== undefined && (known.table.discovers || this.mode === 'direct');
  }

  #forgetIfSwitched(): void {
    if (this.#switched === this.#endpoints.switched) return;
    this.#switched = this.#endpoints.switched;
    this.#buckets.clear();
    this.#offered = undefined;
  }

  /** Picks among the connected candidates, in round-robin order so that a hot key doesn't load one node. */
  #member(bucket: string, key: Key, position: number | undefined, isWrite: boolean): Endpoint | undefined {
    const known = this.#buckets.get(bucketOf(bucket));
    if (known?.table === undefined) {
      if (++this.#misses % REQUESTS_PER_LOOKUP === 0) this.#refresh(this.#bucket(bucket));
      return undefined;
    }
    const { table } = known;
    if (!table.discovers && !known.canRouteAmongListed) return undefined;
    const { configured } = this.#endpoints;
    const homes = table.replicas(bucket, key);
    // With the replicas in a fixed order, a run of calls goes to the shards of one machine, which makes larger batches.
    const replicas = [...homes].sort((a, b) => a - b);
    const client = { inFlight: this.#attempts.inFlight, listed: configured.length, offset: this.#offset };
    const candidates = table.discovers ? candidatesOf(replicas, table.nodes.length, client) : replicas;
    const leader = isWrite ? this.#leader(table, homes[0], candidates) : undefined;
    if (leader !== undefined) return leader;
    const usable: Endpoint[] = [];
    for (const index of candidates) {
      const endpoint = this.#permitted(table.node(index));
      if (endpoint === undefined) continue;
      if (endpoint.isUsable) usable.push(endpoint);
      else this.#endpoints.missed(endpoint);
    }
    return usable.length === 0 ? undefined : usable[(position ?? this.#cursor++) % usable.length];
  }

  /** Returns a key's first replica if it is a leader that the client can use. */
  #leader(
    table: PlacementTable,
    first: number | undefined,
    candidates: readonly number[],
  ): Endpoint | undefined {
    if (!table.firstLeads || first === undefined || !candidates.includes(first)) return undefined;
    const endpoint = this.#permitted(table.node(first));
    return endpoint?.health.mayLead === true && endpoint.isConnected ? endpoint : undefined;
  }

  /** Returns a node's endpoint, unless the client must not connect to the node. */
  #permitted({ address, identity }: PlacementNode): Endpoint | undefined {
    const endpoints = this.#endpoints;
    const isPermitted =
      this.mode === 'direct' ||
      identity !== undefined ||
      endpoints.configured.some((one) => one.address === address);
    return isPermitted && endpoints.mayUse(address) ? endpoints.at(address, identity) : undefined;
  }

  /** Returns the cache entry for a bucket, ignoring any group in `name`. */
  #bucket(name: string): BucketTable {
    const bucket = bucketOf(name);
    let known = this.#buckets.get(bucket);
    if (known === undefined) {
      known = { bucket, table: undefined, canRouteAmongListed: false, fetching: undefined, refreshMs: 0 };
      this.#buckets.set(bucket, known);
    }
    return known;
  }

  /**
   * Fetches the table in the background unless it was requested recently. Operations use round-robin until a table is available.
   */
  #refresh(known: BucketTable): void {
    if (performance.now() < known.refreshMs) return;
    // Closing the client cancels background refreshes. The derived signal keeps concurrent refreshes from adding listeners to `closing`.
    this.#fetch(known, { signal: AbortSignal.any([this.#endpoints.closing]) }).catch(() => {
      // Ignore the error. A later operation will fetch the table again.
    });
  }

  #fetch(known: BucketTable, options: CallOptions = {}): Promise<void> {
    const { bucket } = known;
    const startMs = performance.now();
    const listed = this.#endpoints.configured.map(({ address }) => address);
    known.refreshMs = startMs + (this.mode === 'auto' ? FAILED_LOOKUP_PAUSE_MS : REFRESH_MS_MIN);
    known.fetching ??= this.#placement(bucket, listed, options)
      .then(async (response) => {
        if (this.mode === 'auto') this.#endpoints.discovery.fetched(response);
        const fetched = await PlacementTable.of(response);
        if (fetched === undefined) return;
        known.table = fetched;
        known.canRouteAmongListed = listed.length > 1 && fetched.canRouteAmong(listed);
        known.refreshMs = startMs + REFRESH_MS_MIN;
        const tables = [...this.#buckets.values()].flatMap(({ table }) => table ?? []);
        this.#endpoints.retain(new Set(tables.flatMap(({ nodes }) => nodes.map(({ address }) => address))));
      })
      .finally(() => {
        known.fetching = undefined;
      });
    return known.fetching;
  }

  async #placement(bucket: string, listed: string[], options: CallOptions): Promise<GetPlacementResponse> {
    const ask = (endpoints: string[]): Promise<GetPlacementResponse> =>
      this.#attempts.run(
        { isWrite: false, send: ({ topology }, call) => topology.getPlacement({ bucket, endpoints }, call) },
        options,
      );
    if (this.mode !== 'auto') return await ask([]);
    const response = await ask(listed);
    const offered = response.nodes.find(({ identity }) => identity !== undefined);
    this.#offered = offered ?? this.#offered;
    if (offered !== undefined || this.#offered === undefined) return response;
    // A listed node has left the cluster, which now takes its address for a proxy.
    const members = response.nodes.filter(({ region }) => region === this.#offered?.region);
    return members.length === 0 ? response : await ask(members.map(({ address }) => address));
  }
}

interface BucketTable {
  readonly bucket: string;
  table: PlacementTable | undefined;
  fetching: Promise<void> | undefined;
  canRouteAmongListed: boolean;
  /** The earliest time for the next background fetch. */
  refreshMs: number;
}

/** Returns a key's ring token: the xxh64 hash of the bytes that `placingPartOf` returns. */
export function tokenOf(hash64: Hash64, bucket: string, key: Key): bigint {
  return hash64(placingPartOf(bucket, keyBytes(key)));
}

export function tokenText(token: bigint): string {
  return token.toString(16).padStart(16, '0');
}

/** Returns the top `bits` bits of a token. */
export function partitionOf(token: bigint, bits: number): number {
  return Number(token >> BigInt(64 - bits));
}

/** Loads xxh64. The WebAssembly module is compiled once, on first use. */
export async function loadHash64(): Promise<Hash64> {
  loaded ??= xxhash();
  const { h64Raw } = await loaded;
  return (bytes) => h64Raw(bytes);
}

let loaded: ReturnType<typeof xxhash> | undefined;
