/**
 * The connections of a client, one channel for each endpoint. Operations go in turn to those that are connected; broken
 * ones are passed over while gRPC connects them again.
 */

import { isIP } from 'node:net';
import { checkServerIdentity } from 'node:tls';
import { ChannelCredentials, connectivityState } from '@grpc/grpc-js';
import { type Channel, ClientError, createChannel, createClientFactory } from 'nice-grpc';
import { type ConnectionProblem, connectionProblem } from './connection-problem.ts';
import { type BucketServiceClient, BucketServiceDefinition } from './gen/kindred/v1/bucket.ts';
import { type KeyValueServiceClient, KeyValueServiceDefinition } from './gen/kindred/v1/kv.ts';
import { type TopologyServiceClient, TopologyServiceDefinition } from './gen/kindred/v1/topology.ts';
import { type WatchServiceClient, WatchServiceDefinition } from './gen/kindred/v1/watch.ts';
import { deferred, resolvedOrAborted } from './waiting.ts';

/** How to secure the connections. All are PEM. */
export interface TlsOptions {
  /** The authorities to trust. Default: those of Node. */
  readonly ca?: Buffer | undefined;
  /** The client's certificate and key, for a server that asks for one. */
  readonly cert?: Buffer | undefined;
  readonly key?: Buffer | undefined;
}

const CONNECT_MS_MAX = 1000;
/** Of a call that ends at once, unless the endpoint has just come back. */
const PROBLEM_MS_MAX = 100;
/** An address that only this machine reaches. */
const LOOPBACK = /^(localhost|127(\.\d{1,3}){3}|\[::1\]):\d+$/i;

/** One node's address, with the stubs of its services. */
export class Endpoint {
  readonly address: string;
  readonly keyValue: KeyValueServiceClient;
  readonly topology: TopologyServiceClient;
  readonly bucket: BucketServiceClient;
  readonly watch: WatchServiceClient;
  readonly #channel: Channel;
  readonly #onChange: () => void;
  /** Since when it was wanted and has not been connected. */
  #connectingSinceMs: number | undefined;

  constructor(address: string, credentials: ChannelCredentials, onChange: () => void, options: object = {}) {
    this.address = address;
    this.#onChange = onChange;
    this.#channel = createChannel(address, credentials, {
      // Retries are the client's: only it knows which are safe, and what they mean for the outcome.
      'grpc.enable_retries': 0,
      // Together, these detect a hung node within 15 seconds.
      'grpc.keepalive_time_ms': 10_000,
      'grpc.keepalive_timeout_ms': 5000,
      'grpc.initial_reconnect_backoff_ms': 100,
      'grpc.max_reconnect_backoff_ms': 2000,
      // A record with all its siblings may have 8 MiB and more.
      'grpc.max_receive_message_length': 16 * 1024 * 1024,
      // Otherwise an answer from far away brings 64 KiB in a round trip.
      'grpc-node.flow_control_window': 4 * 1024 * 1024,
      // Two clients of one process do not share connections: closing one is nothing to the other.
      'grpc.use_local_subchannel_pool': 1,
      'grpc.primary_user_agent': 'kindred-typescript',
      ...options,
    });
    const factory = createClientFactory();
    this.keyValue = factory.create(KeyValueServiceDefinition, this.#channel);
    this.topology = factory.create(TopologyServiceDefinition, this.#channel);
    this.bucket = factory.create(BucketServiceDefinition, this.#channel);
    this.watch = factory.create(WatchServiceDefinition, this.#channel);
    this.#watch();
  }

  get isConnected(): boolean {
    return this.#channel.getConnectivityState(false) === connectivityState.READY;
  }

  /** Connects if there is no connection, and says whether that looks possible: false after an attempt that failed. */
  connect(): boolean {
    const state = this.#channel.getConnectivityState(true);
    return state !== connectivityState.TRANSIENT_FAILURE && state !== connectivityState.SHUTDOWN;
  }

  /**
   * How long it is worth to wait for a connection to this very endpoint, in milliseconds. 0: an attempt has failed, or takes
   * too long already, as one to an address that nobody answers at.
   */
  get worthWaitingMs(): number {
    if (!this.connect()) return 0;
    this.#connectingSinceMs ??= performance.now();
    return Math.max(0, this.#connectingSinceMs + CONNECT_MS_MAX - performance.now());
  }

  /** Why the last attempt to connect has failed. gRPC tells only calls, so this makes one: without a connection it is not sent. */
  async problem(): Promise<ConnectionProblem> {
    let details: string | undefined;
    try {
      await this.topology.getTopology({}, { signal: AbortSignal.timeout(PROBLEM_MS_MAX) });
    } catch (error) {
      // Anything else is about the client, which is closed, or about the time.
      if (error instanceof ClientError) details = error.details;
    }
    return connectionProblem(this.address, details, Date.now());
  }

  close(): void {
    this.#channel.close();
  }

  #watch(): void {
    const state = this.#channel.getConnectivityState(false);
    if (state === connectivityState.SHUTDOWN) return;
    if (state === connectivityState.READY) this.#connectingSinceMs = undefined;
    this.#channel.watchConnectivityState(state, Number.POSITIVE_INFINITY, () => {
      this.#onChange();
      this.#watch();
    });
  }
}

/**
 * grpc-js sends the host as the TLS server name (SNI) even if it is an IP address, which RFC 6066 forbids and Node 25 and later
 * reject. grpc-js can't omit the name, so an IP address gets a placeholder, and the certificate is verified against the address.
 */
function securityOf(
  address: string,
  tls: TlsOptions | undefined,
): { readonly credentials: ChannelCredentials; readonly tlsOptions?: object } {
  if (tls === undefined) return { credentials: ChannelCredentials.createInsecure() };
  const pems = [tls.ca ?? null, tls.key ?? null, tls.cert ?? null] as const;
  const host = address.replace(/:\d+$/, '').replace(/^\[|\]$/g, '');
  if (isIP(host) === 0) return { credentials: ChannelCredentials.createSsl(...pems) };
  return {
    credentials: ChannelCredentials.createSsl(...pems, {
      checkServerIdentity: (_placeholder, certificate) => checkServerIdentity(host, certificate),
    }),
    tlsOptions: { 'grpc.ssl_target_name_override': 'ip-address.invalid', 'grpc.default_authority': address },
  };
}

/** The endpoints of a client. */
export class Endpoints {
  readonly #tls: TlsOptions | undefined;
  /** A token in plain text must not leave this machine. */
  readonly #staysHere: boolean;
  readonly #inTurn: readonly Endpoint[];
  /** By address; holds also those that direct routing has learned of, which take no turns. */
  readonly #byAddress = new Map<string, Endpoint>();
  #turn = 0;
  #changed = deferred();
  #problems: Promise<readonly ConnectionProblem[]> | undefined;
  readonly #closing = new AbortController();

  /** Throws TypeError for what is no address, and for one to which a token would go in plain text. */
  constructor(addresses: readonly string[], tls: TlsOptions | undefined, hasToken = false) {
    this.#staysHere = hasToken && tls === undefined;
    if (addresses.length === 0) throw new TypeError('a client needs at least one endpoint');
    for (const address of addresses) {
      if (!/^[^/]+:\d+$/.test(address))
        throw new TypeError(`endpoint "${address}" must be host:port, as 127.0.0.1:7400`);
      if (!this.mayUse(address))
        throw new TypeError(`others could read the token on its way to ${address}: connect with tls`);
    }
    this.#tls = tls;
    this.#inTurn = [...new Set(addresses)].map((address) => this.at(address));
  }

  get isClosed(): boolean {
    return this.closing.aborted;
  }

  /** Aborted when the client is closed: for what would never end by itself. */
  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /** Whether calls may go to this address. */
  mayUse(address: string): boolean {
    return !this.#staysHere || LOOPBACK.test(address);
  }

  /** The endpoint of this address, which takes no turns unless the client was made with it. */
  at(address: string): Endpoint {
    const known = this.#byAddress.get(address);
    if (known !== undefined) return known;
    // A proxy is another machine.
    const options = this.#staysHere ? { 'grpc.enable_http_proxy': 0 } : {};
    const { credentials, tlsOptions } = securityOf(address, this.#tls);
    const endpoint = new Endpoint(address, credentials, () => this.#wake(), { ...options, ...tlsOptions });
    this.#byAddress.set(address, endpoint);
    return endpoint;
  }

  /** Closes those that direct routing learned of and that have no such address. What is under way there may end first. */
  retain(addresses: ReadonlySet<string>): void {
    for (const [address, endpoint] of this.#byAddress) {
      if (addresses.has(address) || this.#inTurn.includes(endpoint)) continue;
      this.#byAddress.delete(address);
      endpoint.close();
    }
  }

  /**
   * The next endpoint that is connected, another one than `last` if there is one. Undefined: none is. Where all that take turns
   * are down, because their nodes have left the cluster, say, it is any that direct routing has learned of.
   */
  next(last?: Endpoint): Endpoint | undefined {
    let again: Endpoint | undefined;
    for (let passed = 0; passed < this.#inTurn.length; passed++) {
      const endpoint = this.#inTurn[this.#turn++ % this.#inTurn.length] as Endpoint;
      if (endpoint.isConnected) {
        if (endpoint !== last) return endpoint;
        again = endpoint;
      } else {
        endpoint.connect();
      }
    }
    return again ?? [...this.#byAddress.values()].find(({ isConnected }) => isConnected);
  }

  /**
   * As {@link next}, but waits until one is connected. `unreachable` when all endpoints have failed; `given-up` when
   * `signal` was aborted first.
   */
  async connected(signal: AbortSignal, last?: Endpoint): Promise<Endpoint | 'unreachable' | 'given-up'> {
    for (;;) {
      const changed = this.#changed.promise;
      const endpoint = this.next(last);
      if (endpoint !== undefined) return endpoint;
      if (signal.aborted) return 'given-up';
      if (this.isClosed || !this.#inTurn.some((one) => one.connect())) return 'unreachable';
      await resolvedOrAborted(changed, signal);
    }
  }

  /** Why none of the endpoints that take turns can be reached. All that ask at the same time get the same answer. */
  problems(): Promise<readonly ConnectionProblem[]> {
    this.#problems ??= Promise.all(this.#inTurn.map((endpoint) => endpoint.problem())).finally(() => {
      this.#problems = undefined;
    });
    return this.#problems;
  }

  /** Waits for a connection to this very endpoint, if that is worth it. Whether it is connected then. */
  async connectedSoon(endpoint: Endpoint, signal: AbortSignal): Promise<boolean> {
    while (!endpoint.isConnected) {
      const changed = this.#changed.promise;
      const withinMs = endpoint.worthWaitingMs;
      if (withinMs === 0 || signal.aborted) return false;
      await resolvedOrAborted(changed, signal, withinMs);
    }
    return true;
  }

  close(): void {
    this.#closing.abort();
    for (const endpoint of this.#byAddress.values()) endpoint.close();
    this.#wake();
  }

  #wake(): void {
    this.#changed.resolve();
    this.#changed = deferred();
  }
}
