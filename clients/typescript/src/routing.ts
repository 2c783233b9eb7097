/**
 * Direct routing sends each request straight to a replica of its key, which saves a network hop. It is only an optimization,
 * because any node can serve any key. By default, the client routes only among the endpoints that the program listed.
 */

import xxhash from 'xxhash-wasm';
import type { Attempts } from './attempts.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import type { GetPlacementResponse } from './gen/kindred/v1/topology.ts';
import { bucketOf, placingPartOf } from './group.ts';
import { type Key, keyBytes } from './options.ts';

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
/** Without direct routing, the client waits this long after a fetch that didn't produce a table. */
const FAILED_LOOKUP_PAUSE_MS = 60_000;

/** Where requests go: to any replica, to the replicas among the listed endpoints, or to each listed endpoint in turn. */
export type RoutingMode = 'direct' | 'listed' | 'round-robin';

/** Maps the keys of one bucket to their replicas. */
export class PlacementTable {
  readonly topologyEpoch: number;
  readonly #response: GetPlacementResponse;
  readonly #hash64: Hash64;

  private constructor(response: GetPlacementResponse, hash64: Hash64) {
    this.topologyEpoch = response.topologyEpoch;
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

  /** The addresses of all nodes. */
  get nodes(): readonly string[] {
    return this.#response.nodes.map(({ address }) => address);
  }

  place(bucket: string, key: Key): KeyPlacement {
    const token = this.#token(bucket, key);
    return { token: tokenText(token), homes: this.#replicas(token).map((index) => this.#node(index).id) };
  }

  /** Returns the addresses of a key's replicas, in order of preference. */
  addresses(bucket: string, key: Key): readonly string[] {
    return this.#replicas(this.#token(bucket, key)).map((index) => this.#node(index).address);
  }

  /**
   * Reports whether it helps to choose among these addresses. It doesn't if each of them stores every key. An address that doesn't
   * belong to exactly one node may be a load balancer, which routing would starve of requests.
   */
  canRouteAmong(addresses: readonly string[]): boolean {
    const { nodes } = this;
    return (
      nodes.length > this.#response.replication &&
      addresses.every((address) => nodes.filter((node) => node === address).length === 1)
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

  #node(index: number): GetPlacementResponse['nodes'][number] {
    return this.#response.nodes[index] as GetPlacementResponse['nodes'][number];
  }
}

/** Caches placement tables by bucket. A table is fetched on first use and refreshed when the cluster map changes. */
export class Routing {
  readonly #endpoints: Endpoints;
  readonly #attempts: Attempts;
  readonly #buckets = new Map<string, BucketTable>();
  readonly mode: RoutingMode;
  /** Identifies the period in one region for which the tables were fetched. A table lists only that region's replicas. */
  #switched: AbortSignal | undefined;
  #misses = 0;
  #cursor = 0;

  constructor(endpoints: Endpoints, attempts: Attempts, mode: RoutingMode) {
    this.#endpoints = endpoints;
    this.#attempts = attempts;
    this.mode = mode === 'listed' && endpoints.configured.length === 1 ? 'round-robin' : mode;
  }

  /**
   * Returns a replica of the key that is connected or connecting. Returns undefined if there is no table yet, or no replica is
   * reachable. `position` overrides the round-robin position among the listed replicas.
   */
  preferred(bucket: string, key: Key, position?: number): Endpoint | undefined {
    if (this.mode === 'round-robin') return undefined;
    if (this.#switched !== this.#endpoints.switched) {
      this.#switched = this.#endpoints.switched;
      this.#buckets.clear();
    }
    if (this.mode === 'listed') return this.#listedReplica(bucket, key, position);
    const known = this.#bucket(bucket);
    if (known.table === undefined) {
      this.#refresh(known);
      return undefined;
    }
    for (const address of known.table.addresses(bucket, key)) {
      if (!this.#endpoints.mayUse(address)) continue;
      const endpoint = this.#endpoints.at(address);
      if (endpoint.isUsable || endpoint.worthWaitingMs > 0) return endpoint;
    }
    return undefined;
  }

  /** Refreshes the bucket's table if a response reports a different cluster map version. */
  seen(bucket: string, topologyEpoch: number): void {
    const known = this.#buckets.get(bucketOf(bucket));
    if (known?.table !== undefined && known.table.topologyEpoch !== topologyEpoch) this.#refresh(known);
  }

  /** Returns a key's placement, fetching the table if necessary. Throws KindredError, or Error for an unknown hash function. */
  async place(bucket: string, key: Key): Promise<KeyPlacement> {
    const known = this.#bucket(bucket);
    if (known.table === undefined) await this.#fetch(known);
    if (known.table === undefined)
      throw new Error("this client does not support the cluster's placement scheme");
    return known.table.place(bucket, key);
  }

  /** Picks among the listed endpoints that are connected replicas, in round-robin order so that a hot key doesn't load one node. */
  #listedReplica(bucket: string, key: Key, position: number | undefined): Endpoint | undefined {
    const known = this.#buckets.get(bucketOf(bucket));
    if (known?.table === undefined) {
      if (++this.#misses % REQUESTS_PER_LOOKUP === 0) this.#refresh(this.#bucket(bucket));
      return undefined;
    }
    if (!known.canRouteAmongListed) return undefined;
    const addresses = known.table.addresses(bucket, key);
    const usable = this.#endpoints.configured.filter((endpoint) => {
      if (!addresses.includes(endpoint.address)) return false;
      if (endpoint.isUsable) return true;
      endpoint.connect();
      return false;
    });
    return usable.length === 0 ? undefined : usable[(position ?? this.#cursor++) % usable.length];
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
    this.#fetch(known).catch(() => {
      // Ignore the error. A later operation will fetch the table again.
    });
  }

  #fetch(known: BucketTable): Promise<void> {
    const { bucket } = known;
    const startMs = performance.now();
    known.refreshMs = startMs + (this.mode === 'listed' ? FAILED_LOOKUP_PAUSE_MS : REFRESH_MS_MIN);
    known.fetching ??= this.#attempts
      .run({ isWrite: false, send: ({ topology }, call) => topology.getPlacement({ bucket }, call) }, {})
      .then(async (response) => {
        const fetched = await PlacementTable.of(response);
        if (fetched === undefined) return;
        known.table = fetched;
        known.canRouteAmongListed = fetched.canRouteAmong(
          this.#endpoints.configured.map(({ address }) => address),
        );
        known.refreshMs = startMs + REFRESH_MS_MIN;
        const tables = [...this.#buckets.values()].flatMap(({ table }) => table ?? []);
        this.#endpoints.retain(new Set(tables.flatMap(({ nodes }) => nodes)));
      })
      .finally(() => {
        known.fetching = undefined;
      });
    return known.fetching;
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
