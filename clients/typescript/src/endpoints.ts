/**
 * A client's connections, with one channel per endpoint for short calls. Operations go round-robin to the connected endpoints, and skip broken ones
 * while gRPC reconnects them.
 */

import { isIP } from 'node:net';
import { checkServerIdentity } from 'node:tls';
import { ChannelCredentials, connectivityState } from '@grpc/grpc-js';
import {
  type Channel,
  ClientError,
  createChannel,
  createClientFactory,
  type Metadata,
  Status,
} from 'nice-grpc';
import { Batcher } from './batcher.ts';
import { CallWindow } from './call-window.ts';
import { CLUSTER_HEADER, ClusterChoice, type ClusterProbe } from './cluster-choice.ts';
import { type ConnectionProblem, connectionProblem } from './connection-problem.ts';
import { DiscoveryStatus } from './discovery-status.ts';
import { EndpointHealth } from './ejection-policy.ts';
import { EndpointPicker } from './failover.ts';
import { DETAILS_TRAILER, readDetail } from './failure.ts';
import { type BucketServiceClient, BucketServiceDefinition } from './gen/kindred/v1/bucket.ts';
import { type HistoryServiceClient, HistoryServiceDefinition } from './gen/kindred/v1/history.ts';
import { type KeyValueServiceClient, KeyValueServiceDefinition } from './gen/kindred/v1/kv.ts';
import { type OperationServiceClient, OperationServiceDefinition } from './gen/kindred/v1/operation.ts';
import {
  type ProbeServiceClient,
  ProbeServiceDefinition,
  type TopologyServiceClient,
  TopologyServiceDefinition,
} from './gen/kindred/v1/topology.ts';
import { clusterOf, Monitor, type ProbeResult } from './monitor.ts';
import { receivedBytes, withAbortedAttempts } from './pending-connections.ts';
import type { Regions } from './regions.ts';
import { StreamConnections } from './stream-connections.ts';
import { deferred, resolvedOrAborted } from './waiting.ts';

/** TLS settings. All values are PEM-encoded. */
export interface TlsOptions {
  /** The certificate authorities to trust. Default: Node's built-in list. */
  readonly ca?: Buffer | undefined;
  /** The client's certificate and key, for servers that require mutual TLS. */
  readonly cert?: Buffer | undefined;
  readonly key?: Buffer | undefined;
}

const CONNECT_MS_MAX = 1000;
/** The timeout of the diagnostic call that `problem` makes. The call fails immediately unless the endpoint has just recovered. */
const PROBLEM_MS_MAX = 100;
const LOOPBACK = /^(localhost|127(\.\d{1,3}){3}|\[::1\]):\d+$/i;

/** A node's address and the stubs for its services. */
export class Endpoint {
  readonly address: string;
  readonly keyValue: KeyValueServiceClient;
  readonly topology: TopologyServiceClient;
  readonly bucket: BucketServiceClient;
  readonly operation: OperationServiceClient;
  readonly history: HistoryServiceClient;
  /** Use these connections for long-lived streams, instead of the stubs above. */
  readonly streams: StreamConnections;
  /** Renewals and releases of locks use these connections, so that they never wait behind other calls. */
  readonly leases: StreamConnections;
  readonly channel: Channel;
  readonly batcher: Batcher;
  readonly largeWrites: CallWindow = new CallWindow('bytes');
  readonly health: EndpointHealth = new EndpointHealth();
  readonly #probes: ProbeServiceClient;
  readonly #onChange: () => void;
  /** The time at which a caller first started waiting for the current connection attempt. */
  #connectingSinceMs: number | undefined;
  /** The identity that a discovered node must report. Undefined if the endpoint needs no verification. */
  #expected: number | undefined;
  /** The result of probing the current connection. */
  #reported: { result?: ProbeResult } = {};

  constructor(
    address: string,
    credentials: ChannelCredentials,
    onChange: () => void,
    options: object = {},
    cluster?: ClusterChoice,
  ) {
    this.address = address;
    this.#onChange = onChange;
    const channelOptions = {
      // Disable gRPC's retries. Only the client can tell whether a retry is safe and how it affects the write outcome.
      'grpc.enable_retries': 0,
      // Together, the keepalive settings detect a hung node within 15 seconds.
      'grpc.keepalive_time_ms': 10_000,
      'grpc.keepalive_timeout_ms': 5000,
      'grpc.initial_reconnect_backoff_ms': 100,
      'grpc.max_reconnect_backoff_ms': 2000,
      // By default, gRPC would keep trying the old address of a name for 30 seconds.
      'grpc.dns_min_time_between_resolutions_ms': 1000,
      // The query for a service configuration can't be canceled, so a silent DNS server would keep a closed client's process alive.
      'grpc.service_config_disable_resolution': 1,
      // This is the size of the largest protobuf message. Replicas never reject a merge, so a lower limit could make a key unreadable.
      'grpc.max_receive_message_length': 2 ** 31 - 1,
      // The default window limits a response to 64 KiB per round trip, which is slow over long distances.
      'grpc-node.flow_control_window': 4 * 1024 * 1024,
      // Don't share connections between clients in one process, so that closing one client doesn't affect another.
      'grpc.use_local_subchannel_pool': 1,
      'grpc.primary_user_agent': 'kindred-typescript',
      ...options,
    };
    const open = (): Channel =>
      withDestination(withAbortedAttempts(createChannel(address, credentials, channelOptions)), {
        identity: () => this.#expected,
        clusterUid: () => cluster?.uid,
        onOtherCluster: () => cluster?.rejectedBy(address),
      });
    this.channel = open();
    this.streams = new StreamConnections(open);
    this.leases = new StreamConnections(open);
    this.batcher = new Batcher(address, this.channel);
    const factory = createClientFactory();
    this.keyValue = factory.create(KeyValueServiceDefinition, this.channel);
    this.topology = factory.create(TopologyServiceDefinition, this.channel);
    this.bucket = factory.create(BucketServiceDefinition, this.channel);
    this.operation = factory.create(OperationServiceDefinition, this.channel);
    this.history = factory.create(HistoryServiceDefinition, this.channel);
    this.#probes = factory.create(ProbeServiceDefinition, this.channel);
    this.#watch();
  }

  get isConnected(): boolean {
    return this.isVerified && this.channel.getConnectivityState(false) === connectivityState.READY;
  }

  get isVerified(): boolean {
    return this.#expected === undefined || this.#expected === this.#reported.result?.identity;
  }

  /** From now on, a connection counts only after it has reported this identity. An advertised address can lead to another cluster. */
  expect(identity: number): void {
    const isFirst = this.#expected === undefined;
    this.#expected = identity;
    if (isFirst) this.#verify();
  }

  /** True if the endpoint is connected and not ejected. */
  get isUsable(): boolean {
    return !this.health.isEjected && this.isConnected;
  }

  receivedBytes(): number {
    return receivedBytes(this.channel);
  }

  async probe(signal?: AbortSignal): Promise<ProbeResult> {
    try {
      let clusterUid: string | undefined;
      const onTrailer = (trailer: Metadata): void => {
        clusterUid = trailer.get(CLUSTER_HEADER);
      };
      const response = await this.#probes.probe({}, { onTrailer, ...(signal && { signal }) });
      return { code: 'OK', ...response, clusterUid };
    } catch (error) {
      return { code: Status[error instanceof ClientError ? error.code : Status.CANCELLED] };
    }
  }

  /** Starts connecting if necessary. Returns false if the last attempt failed or reached the wrong node, or if the channel is closed. */
  connect(): boolean {
    const state = this.channel.getConnectivityState(true);
    if (!this.isVerified && this.#reported.result !== undefined) return false;
    return state !== connectivityState.TRANSIENT_FAILURE && state !== connectivityState.SHUTDOWN;
  }

  /**
   * How many more milliseconds to wait for a connection to this endpoint. It is 0 if an attempt has failed or has already taken too
   * long, as happens with an unresponsive address.
   */
  get worthWaitingMs(): number {
    if (!this.connect() || this.health.isEjected) return 0;
    this.#connectingSinceMs ??= performance.now();
    return Math.max(0, this.#connectingSinceMs + CONNECT_MS_MAX - performance.now());
  }

  /**
   * Returns why the last connection attempt failed. gRPC reports the reason only in the error of a call, so this method makes a
   * call. Nothing is sent while there is no connection.
   */
  async problem(): Promise<ConnectionProblem> {
    let details: string | undefined;
    try {
      await this.topology.getTopology({}, { signal: AbortSignal.timeout(PROBLEM_MS_MAX) });
    } catch (error) {
      // Only a ClientError has details. Any other error means that the client is closed or the call timed out.
      if (error instanceof ClientError) details = error.details;
    }
    return connectionProblem(this.address, details, Date.now());
  }

  close(): void {
    this.batcher.close();
    this.channel.close();
    this.streams.close();
    this.leases.close();
  }

  #verify(): void {
    const reported: { result?: ProbeResult } = {};
    this.#reported = reported;
    if (this.#expected === undefined || this.channel.getConnectivityState(false) !== connectivityState.READY)
      return;
    void this.probe().then((result) => {
      reported.result = result;
      this.#onChange();
    });
  }

  #watch(): void {
    const state = this.channel.getConnectivityState(false);
    if (state === connectivityState.SHUTDOWN) return;
    if (state === connectivityState.READY) this.#connectingSinceMs = undefined;
    this.#verify();
    this.channel.watchConnectivityState(state, Number.POSITIVE_INFINITY, () => {
      this.#onChange();
      this.#watch();
    });
  }
}

interface Destination {
  identity(): number | undefined;
  clusterUid(): string | undefined;
  onOtherCluster(): void;
}

/**
 * Makes each call name the node and the cluster that it is meant for, so that any other node rejects it. gRPC can send a call on a new
 * connection before the client has verified that connection.
 */
function withDestination(channel: Channel, destination: Destination): Channel {
  const createCall = channel.createCall.bind(channel);
  channel.createCall = (...parameters) => {
    const call = createCall(...parameters);
    const identity = destination.identity();
    const uid = destination.clusterUid();
    if (identity === undefined && uid === undefined) return call;
    const start = call.start.bind(call);
    call.start = (metadata, listener) => {
      if (identity !== undefined) metadata.set('kindred-identity', String(identity));
      if (uid !== undefined) metadata.set(CLUSTER_HEADER, uid);
      start(metadata, {
        onReceiveMetadata: (headers) => listener.onReceiveMetadata(headers),
        onReceiveMessage: (message) => listener.onReceiveMessage(message),
        onReceiveStatus: (status) => {
          const isRejected = Number(status.code) === Status.UNAVAILABLE;
          if (isRejected && readDetail(status.metadata.get(DETAILS_TRAILER)[0])?.field === CLUSTER_HEADER)
            destination.onOtherCluster();
          listener.onReceiveStatus(status);
        },
      });
    };
    return call;
  };
  return channel;
}

/**
 * Builds the credentials and TLS options for an address. grpc-js always sends the host as the TLS server name (SNI). RFC 6066
 * forbids an IP address as the server name, and Node 25 and later reject one. For an IP address, the client therefore sends a
 * placeholder name, and verifies the certificate against the real address.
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

export class Endpoints {
  readonly #tls: TlsOptions | undefined;
  /** True if the client has a token but doesn't use TLS. In that case, it may connect only to loopback addresses. */
  readonly #isLoopbackOnly: boolean;
  /** The endpoints that were passed to the constructor. */
  readonly listed: readonly Endpoint[];
  readonly discovery: DiscoveryStatus = new DiscoveryStatus();
  #rotation: readonly Endpoint[];
  readonly #cluster: ClusterChoice;
  readonly #probeCluster: ClusterProbe = async (address, signal) =>
    clusterOf(await this.at(address).probe(signal));
  /** The cluster and the region that `#switching` belongs to. */
  #place: { readonly uid?: string | undefined; readonly region?: string | undefined } = {};
  #switching = new AbortController();
  /** Undefined unless the client is restricted to a region. */
  #regions: Regions | undefined;
  /** All endpoints by address, including the discovered ones. Round-robin skips the discovered endpoints. */
  readonly #byAddress = new Map<string, Endpoint>();
  readonly #picker = new EndpointPicker<Endpoint>('round-robin');
  readonly #fallbackPicker = new EndpointPicker<Endpoint>('round-robin');
  #monitor: Monitor | undefined;
  #changed = deferred();
  #problems: Promise<readonly ConnectionProblem[]> | undefined;
  #operations = 0;
  #isDisconnected = false;
  readonly #closing = new AbortController();

  /** Throws TypeError if an address is invalid, or if the token would be sent to another machine in plaintext. */
  constructor(
    addresses: readonly string[],
    tls: TlsOptions | undefined,
    hasToken = false,
    timeoutMs: number = Number.POSITIVE_INFINITY,
  ) {
    this.#isLoopbackOnly = hasToken && tls === undefined;
    if (addresses.length === 0) throw new TypeError('a client needs at least one endpoint');
    for (const address of addresses) {
      if (/[,@]|:\/\//.test(address)) {
        throw new TypeError(
          "each endpoint in an array must be one host:port; pass a URL or a comma-separated list as a string, as in new Client('kindred://a,b')",
        );
      }
      if (!/^[^/]+:\d+$/.test(address))
        throw new TypeError(`endpoint "${address}" must be host:port, such as 127.0.0.1:7400`);
      if (this.#isLoopbackOnly && !LOOPBACK.test(address))
        throw new TypeError(`cannot send the token to ${address} in plaintext: connect with tls`);
    }
    if (tls?.cert?.includes('PRIVATE KEY') && tls.key?.includes('PRIVATE KEY') === false)
      throw new TypeError('the client certificate and its private key are swapped');
    this.#tls = tls;
    const distinct = [...new Set(addresses)];
    const warn = (warning: string): void => process.emitWarning(warning, 'KindredWarning');
    this.#cluster = new ClusterChoice(distinct, warn, () => this.#restrict());
    this.#cluster.timeoutMs = timeoutMs;
    this.listed = distinct.map((address) => this.at(address));
    this.#rotation = this.listed;
  }

  /** Uses only the endpoints in the current region. Call this again whenever `regions` has changed. */
  restrictTo(regions: Regions): void {
    this.#regions = regions;
    this.#restrict();
  }

  #restrict(): void {
    this.#rotation = this.listed.filter((endpoint) => this.isAllowed(endpoint));
    const { uid, region } = this.#place;
    this.#place = { uid: this.#cluster.uid, region: this.#regions?.current };
    this.#wake();
    const hasLeftCluster = uid !== undefined && uid !== this.#place.uid;
    if (hasLeftCluster) this.retain(new Set());
    if (!hasLeftCluster && (region === undefined || region === this.#place.region)) return;
    const ended = this.#switching;
    this.#switching = new AbortController();
    ended.abort();
  }

  /** Aborted at the next switch to another region or cluster. */
  get switched(): AbortSignal {
    return this.#switching.signal;
  }

  /** True while no call may start, because the client is still choosing its cluster or the endpoints have no majority. */
  get #isUndecided(): boolean {
    return this.#cluster.pending(this.#probeCluster) !== undefined || this.#cluster.tie !== undefined;
  }

  /** The listed endpoints that calls may use, which are those in the client's cluster and current region. */
  get configured(): readonly Endpoint[] {
    return this.#rotation;
  }

  /** Undefined while the client knows only one endpoint. */
  get monitor(): Monitor | undefined {
    return this.#monitor;
  }

  get isClosed(): boolean {
    return this.closing.aborted;
  }

  /** True once the client is closed and its last operation has ended. */
  get isDisconnected(): boolean {
    return this.#isDisconnected;
  }

  /** Aborted when the client is closed, to stop long-lived streams. */
  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /** Returns false if the client is using a cluster or a region that the endpoint isn't in. */
  isAllowed({ address }: Pick<Endpoint, 'address'>): boolean {
    return this.#cluster.allows(address) && this.#regions?.isCurrent(address) !== false;
  }

  /** Reports whether a call may start on this endpoint now. */
  mayCall(endpoint: Endpoint): boolean {
    return !this.#isUndecided && this.isAllowed(endpoint);
  }

  /** Reports whether calls are allowed to this address. */
  mayUse(address: string): boolean {
    return (!this.#isLoopbackOnly || LOOPBACK.test(address)) && this.isAllowed({ address });
  }

  /**
   * Returns the endpoint for an address, creating it if necessary. Round-robin uses only the addresses passed to the constructor.
   * Any other endpoint must report `identity`, if that is given.
   */
  at(address: string, identity?: number): Endpoint {
    const endpoint = this.#byAddress.get(address) ?? this.#add(address);
    if (identity !== undefined && !this.listed.includes(endpoint)) endpoint.expect(identity);
    return endpoint;
  }

  #add(address: string): Endpoint {
    // Bypass any HTTP proxy, because it could forward the plaintext token to another machine.
    const options = this.#isLoopbackOnly ? { 'grpc.enable_http_proxy': 0 } : {};
    const { credentials, tlsOptions } = securityOf(address, this.#tls);
    const onChange = (): void => {
      if (!this.listed.includes(endpoint)) this.discovery.changed(endpoint);
      else if (endpoint.isConnected) this.#cluster.connected();
      this.#wake();
    };
    const endpoint: Endpoint = new Endpoint(
      address,
      credentials,
      onChange,
      { ...options, ...tlsOptions },
      this.#cluster,
    );
    this.#byAddress.set(address, endpoint);
    if (this.#isDisconnected) endpoint.close();
    if (this.#byAddress.size > 1) this.#cluster.discovered();
    if (this.#byAddress.size > 1)
      this.#monitor ??= new Monitor(() =>
        [...this.#byAddress.values()].filter((one) => one.isVerified && this.isAllowed(one)),
      );
    return endpoint;
  }

  /** Opens the connections for a lock's renewals in advance, because a node that is busy with a burst is slow to accept one. */
  connectForRenewals(): void {
    for (const { isUsable, leases } of this.#rotation) {
      if (!isUsable) continue;
      const { channel, release } = leases.reserve();
      channel.getConnectivityState(true);
      release();
    }
  }

  /** Starts connecting to a member that a call couldn't use. */
  missed(endpoint: Endpoint): void {
    endpoint.connect();
    if (!this.listed.includes(endpoint)) this.discovery.missed(endpoint);
  }

  /** Closes the discovered endpoints, except those in `addresses`. In-flight calls are allowed to finish. */
  retain(addresses: ReadonlySet<string>): void {
    for (const [address, endpoint] of this.#byAddress) {
      if (addresses.has(address) || this.listed.includes(endpoint)) continue;
      this.#byAddress.delete(address);
      endpoint.close();
    }
  }

  /**
   * Returns the next connected endpoint in round-robin order, avoiding `last` if possible. If all configured endpoints are down,
   * for example because those nodes left the cluster, falls back to a discovered endpoint. Returns undefined
   * if no endpoint is connected.
   */
  next(last?: Endpoint): Endpoint | undefined {
    if (this.#isUndecided) return undefined;
    const listed = this.#picker.next(this.#rotation, checkConnected, last);
    // A retry prefers a slow listed endpoint to the discovered ones, which include the other shards of a draining machine.
    if (listed !== undefined && (last === undefined ? !listed.health.isEjected : listed.health.mayLead))
      return listed;
    const isKnown = (one: Endpoint): boolean => one.isConnected && this.isAllowed(one);
    const known = this.#fallbackPicker.next([...this.#byAddress.values()], isKnown, last);
    return known?.health.mayLead === true ? known : (listed ?? known);
  }

  /** Returns the configured endpoint at a round-robin position, if it is usable. */
  connectedAt(position: number | undefined): Endpoint | undefined {
    const endpoint = position === undefined ? undefined : this.#rotation[position % this.#rotation.length];
    return endpoint?.isUsable === true ? endpoint : undefined;
  }

  /**
   * Works like {@link next}, but waits for a connection. Returns `unreachable` if all endpoints have failed, or `given-up` if
   * `signal` is aborted first.
   */
  async connected(signal: AbortSignal, last?: Endpoint): Promise<Endpoint | 'unreachable' | 'given-up'> {
    this.#regions?.start();
    for (;;) {
      const changed = this.#changed.promise;
      const endpoint = this.next(last);
      if (endpoint !== undefined) return endpoint;
      if (signal.aborted) return 'given-up';
      const isChoosingRegion = this.#regions?.isPending === true && !this.isClosed;
      const isChoosingCluster = this.#cluster.pending(this.#probeCluster) !== undefined;
      const memberMs = this.#connectToMembers();
      const mayConnect =
        this.#rotation.some((one) => one.connect()) || isChoosingRegion || memberMs !== undefined;
      if (!isChoosingCluster && (!mayConnect || this.#cluster.tie !== undefined)) return 'unreachable';
      await resolvedOrAborted(changed, signal, memberMs);
    }
  }

  /**
   * Tries the listed endpoints and then the discovered members, one at a time. Returns how long to wait for the current one, or
   * undefined if there are no members left to try.
   */
  #connectToMembers(): number | undefined {
    if (this.#byAddress.size === this.listed.length) return undefined;
    for (const endpoint of this.#byAddress.values()) {
      const waitMs = this.isAllowed(endpoint) ? endpoint.worthWaitingMs : 0;
      if (waitMs > 0) return waitMs;
    }
    return undefined;
  }

  /**
   * Returns the connected endpoint with the fewest streams, preferring those that aren't in `tried`. `first` wins a tie, unless
   * `isRandom` is set. Watches break ties randomly, so that clients with one watch each don't all use the same node.
   */
  leastLoaded(first: Endpoint, tried: ReadonlySet<Endpoint>, isRandom: boolean): Endpoint {
    const connected = [...new Set([first, ...this.#rotation])].filter(({ isUsable }) => isUsable);
    const untried = connected.filter((endpoint) => !tried.has(endpoint));
    if (untried.length === 0) return first;
    const fewest = Math.min(...untried.map(({ streams }) => streams.count));
    const tied = untried.filter(({ streams }) => streams.count === fewest);
    return tied[isRandom ? Math.floor(Math.random() * tied.length) : 0] ?? first;
  }

  /** Explains that the client's region has no endpoint. Undefined if it has one, or if the client has no region. */
  get regionProblem(): string | undefined {
    return this.#rotation.length === 0 ? this.#regions?.problem : undefined;
  }

  /** Returns why each configured endpoint is unreachable. Concurrent callers share one result. */
  problems(): Promise<readonly ConnectionProblem[] | string> {
    const problem = this.#cluster.tie ?? this.regionProblem;
    if (problem !== undefined) return Promise.resolve(problem);
    this.#problems ??= Promise.all(this.#rotation.map((endpoint) => endpoint.problem())).finally(() => {
      this.#problems = undefined;
    });
    return this.#problems;
  }

  /** Waits up to `worthWaitingMs` for this endpoint to connect, and reports whether it did. */
  async connectedSoon(endpoint: Endpoint, signal: AbortSignal): Promise<boolean> {
    while (!endpoint.isConnected) {
      const changed = this.#changed.promise;
      const withinMs = endpoint.worthWaitingMs;
      if (withinMs === 0 || signal.aborted) return false;
      const flight = this.#monitor?.begin(endpoint, 'call', () => this.#wake());
      await resolvedOrAborted(changed, signal, withinMs);
      this.#monitor?.end(flight);
    }
    return true;
  }

  /** Keeps the connections open until the matching call of `operationEnded`, even if the client is closed. */
  operationStarted(): void {
    this.#operations += 1;
  }

  operationEnded(): void {
    this.#operations -= 1;
    this.#disconnectIfDone();
  }

  close(): void {
    this.#closing.abort();
    for (const { batcher } of this.#byAddress.values()) batcher.close();
    this.#wake();
    this.#disconnectIfDone();
  }

  #disconnectIfDone(): void {
    if (this.#operations > 0 || !this.isClosed || this.#isDisconnected) return;
    this.#isDisconnected = true;
    this.#monitor?.stop();
    this.#cluster.stop();
    for (const endpoint of this.#byAddress.values()) endpoint.close();
    this.#wake();
  }

  #wake(): void {
    this.#changed.resolve();
    this.#changed = deferred();
  }
}

/** Reports whether the endpoint is connected, and starts connecting if it isn't. */
function checkConnected(endpoint: Endpoint): boolean {
  if (endpoint.isConnected) return true;
  endpoint.connect();
  return false;
}
