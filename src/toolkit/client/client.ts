/**
 * Calls a cluster through any of several endpoints, and fails over when one is unreachable or unresponsive. Writes can fail over
 * too, because their request IDs ensure that they are applied only once.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { backoffMs } from '../../../clients/typescript/src/backoff.ts';
import {
  CLUSTER_HEADER,
  type ClusterChoice,
  type ClusterProbe,
} from '../../../clients/typescript/src/cluster-choice.ts';
import { EndpointHealth } from '../../../clients/typescript/src/ejection-policy.ts';
import { EndpointPicker } from '../../../clients/typescript/src/failover.ts';
import { clusterOf, type Flight, Monitor, type Monitored } from '../../../clients/typescript/src/monitor.ts';
import { type Progress, type ResendRules, retried } from '../../../clients/typescript/src/retry-loop.ts';
import { resolvedOrAborted } from '../../../clients/typescript/src/waiting.ts';
import { hasPhrase } from '../../core/released-messages.ts';
import { shellWord } from '../../core/shell-words.ts';
import type { WriteOptions } from '../../gen/kindred/v1/types.ts';
import { nodeHeader } from '../../grpc-server/incoming-call.ts';
import type { StreamOptions } from './call-response.ts';
import { asFailure, CallFailure, callFailure } from './failure.ts';
import { CallError, type ConnectionOptions, NodeConnection } from './node-connection.ts';
import type { TokenSource } from './token-source.ts';

/** A gRPC method definition, as generated in `src/gen`. */
interface Method {
  readonly name: string;
  // biome-ignore lint/suspicious/noExplicitAny: the request of any method
  readonly requestType: { encode(request: any): { finish(): Uint8Array } };
  readonly requestStream: boolean;
  readonly responseType: { decode(response: Uint8Array): unknown };
}

/** A gRPC service definition. The caller supplies it, so that each command loads only the services that it needs. */
interface Service<Methods> {
  readonly fullName: string;
  readonly methods: Methods;
}

type RequestOf<Of> = Of extends Method ? Parameters<Of['requestType']['encode']>[0] : never;
type ResponseOf<Of> = Of extends Method ? ReturnType<Of['responseType']['decode']> : never;

type UnaryCall = <Methods, Name extends keyof Methods>(
  service: Service<Methods>,
  method: Name,
  request: RequestOf<Methods[Name]>,
) => Promise<ResponseOf<Methods[Name]>>;

/** The target node of one attempt. */
export interface Node {
  readonly endpoint: string;
  readonly call: UnaryCall;
}

/** Decides whether a write that `origin` may have applied can be retried at `wanted`. */
export type RetryCheck = (client: ClusterClient, origin: string, wanted: string) => Promise<boolean>;

interface Endpoint extends Monitored {
  readonly address: string;
}

interface ClientOptions extends Omit<ConnectionOptions, 'token'> {
  readonly token?: string | TokenSource | undefined;
  /** Keeps the calls within one cluster. A client that gets its endpoints from a user must have it. */
  readonly cluster?: ClusterChoice | undefined;
  /** Returns the name of a cluster in the clusters file that has TLS settings for this endpoint. */
  readonly secureClusterAt?: (endpoint: string) => Promise<string | undefined>;
}

/** A call waits at most this long for a later survey, which lasts much longer if no endpoint responds. */
const surveyWaitMs = 1_000;
const keyWriteMethods: readonly PropertyKey[] = ['put', 'delete', 'touch', 'update', 'rewind', 'revert'];
/** The reasons with which a node gives up on a write at its start deadline. */
const deadlineReasons: readonly string[] = ['LATE_WRITE', 'REPLICA_FAILURE'];

/** A client for a cluster's endpoints. The caller must close it. */
export class ClusterClient {
  /** Undefined for a single endpoint, because its calls have nowhere else to go. */
  readonly monitor: Monitor | undefined;
  readonly #listed: readonly string[];
  readonly #monitored: readonly Endpoint[];
  readonly #options: ClientOptions & ConnectionOptions;
  readonly #connections = new Map<string, NodeConnection>();
  readonly #picker = new EndpointPicker<Endpoint>('as-listed');
  /** A survey that has used up one wait doesn't delay any further attempts. */
  #awaitedSurvey: Promise<void> | undefined;
  readonly #probeCluster: ClusterProbe = async (address, signal) =>
    clusterOf(await this.#connection(address).probe(signal, 'cluster'));

  constructor(endpoints: readonly string[], options: ClientOptions) {
    const { token } = options;
    this.#listed = endpoints;
    this.#monitored = endpoints.map((address) => ({
      address,
      health: new EndpointHealth(),
      probe: (signal) => this.#connection(address).probe(signal),
      receivedBytes: () => this.#connections.get(address)?.receivedBytes ?? 0,
    }));
    this.monitor = endpoints.length > 1 ? new Monitor(() => this.#monitored) : undefined;
    this.#options = { ...options, token: typeof token === 'string' ? () => token : token };
  }

  /** The endpoints, except those that are known to belong to another cluster than the majority. */
  get endpoints(): readonly string[] {
    const allowed = this.#listed.filter((address) => this.#options.cluster?.allows(address) !== false);
    return allowed.length > 0 ? allowed : this.#listed;
  }

  /** Waits until the client has chosen its cluster, if it is in doubt. */
  async chooseCluster(withinMs: number): Promise<void> {
    const survey = this.#options.cluster?.pending(this.#probeCluster);
    if (survey === undefined || survey === this.#awaitedSurvey) return;
    await resolvedOrAborted(survey, new AbortController().signal, withinMs);
    this.#awaitedSurvey = survey;
  }

  /** Names each cluster with its endpoints, if the endpoints belong to more than one. */
  async disagreement(): Promise<string | undefined> {
    return await this.#options.cluster?.fullDisagreement();
  }

  /** The current token. It changes when the token file is rotated. */
  get token(): string | undefined {
    return this.#options.token?.();
  }

  get timeoutMs(): number {
    return this.#options.timeoutMs;
  }

  /** Returns a client with the same endpoints and credentials, but with its own connections and timeouts. */
  withTimeouts(timeouts: Pick<ClientOptions, 'timeoutMs' | 'keepaliveMs' | 'cluster'>): ClusterClient {
    const { tls, token, cluster } = this.#options;
    return new ClusterClient(this.#listed, { tls, token, cluster, ...timeouts });
  }

  /** Yields each endpoint once, in the order in which a call should try them. */
  *candidates(): Generator<string, void, undefined> {
    const tried = new Set<Endpoint>();
    for (let endpoint = this.#take(tried); endpoint !== undefined; endpoint = this.#take(tried))
      yield endpoint.address;
  }

  /** Monitors a stream until it is passed to `monitor.end`, and calls `cancel` if its endpoint is unresponsive. */
  beginStream(address: string, cancel: () => void, kind: 'stream' | 'watch'): Flight | undefined {
    const endpoint = this.#monitored.find((one) => one.address === address);
    return endpoint && this.monitor?.begin(endpoint, kind, cancel);
  }

  /** A {@link read} that consists of one call. */
  readonly query: UnaryCall = (service, method, request) =>
    this.read((node) => node.call(service, method, request));

  /**
   * A {@link write} that consists of one call. A transaction, or a write to one key, also leaves an unresponsive node once that is
   * safe.
   */
  mutate<Methods, Name extends keyof Methods>(
    service: Service<Methods>,
    method: Name,
    request: RequestOf<Methods[Name]>,
    mayRetryAt?: RetryCheck,
  ): Promise<ResponseOf<Methods[Name]>> {
    const { options } = request as { readonly options?: WriteOptions };
    const isKeyWrite =
      keyWriteMethods.includes(method) && options !== undefined && options.requestId.length > 0;
    // The attempts change the options, so they get a copy.
    const keyWrite = isKeyWrite ? { ...request, options: { ...options } } : undefined;
    const send = (node: Node, { isUncertain }: Progress): Promise<ResponseOf<Methods[Name]>> => {
      if (keyWrite !== undefined && isUncertain) keyWrite.options.retry = true;
      return node.call(service, method, keyWrite ?? request);
    };
    const rules = { isWrite: true, keyWrite, isIdempotent: method === 'transact' };
    return this.#retried(rules, send, mayRetryAt).catch((error) => {
      const isUndecided = options?.retry === true && error instanceof CallFailure && !error.isFinal;
      throw isUndecided ? error.afterUnknown() : error;
    });
  }

  /** Runs `ask` against each endpoint in turn until one is reachable. Throws CallFailure. */
  async read<Response>(ask: (node: Node) => Promise<Response>): Promise<Response> {
    return this.#retried({ isWrite: false }, ask);
  }

  /**
   * Like {@link read}, but for a write that is safe to retry after it has failed. `isAgain` is true if another attempt came first.
   * Once an attempt may have been applied, the write skips the endpoints that `mayRetryAt` rejects. If no later attempt succeeds, the
   * outcome is unknown.
   */
  async write<Response>(
    ask: (node: Node, isAgain: boolean) => Promise<Response>,
    mayRetryAt?: RetryCheck,
  ): Promise<Response> {
    return this.#retried({ isWrite: true }, (node, { attempt }) => ask(node, attempt > 1), mayRetryAt);
  }

  /** Like {@link write}, but for a write without a request ID. Doesn't fail over once a node may have received the write. */
  async writeOnce<Response>(ask: (node: Node) => Promise<Response>): Promise<Response> {
    return this.write(ask, async () => false);
  }

  /** Runs `ask` against one endpoint, without failover. Abort `abandon` if the node is unresponsive. Throws CallFailure. */
  async at<Response>(
    endpoint: string,
    writes: boolean,
    ask: (node: Node) => Promise<Response>,
    abandon?: AbortSignal,
  ): Promise<Response> {
    return await this.#ask(this.#node(endpoint, abandon), writes, ask);
  }

  /** Like {@link at}, for administrative calls that the endpoint forwards to another member. */
  async through<Response>(
    endpoint: string,
    member: string,
    ask: (node: Node) => Promise<Response>,
  ): Promise<Response> {
    return await this.#ask(this.#node(endpoint, undefined, { [nodeHeader]: member }), false, ask);
  }

  async #ask<Response>(
    node: Node,
    writes: boolean,
    ask: (node: Node) => Promise<Response>,
  ): Promise<Response> {
    const { token } = this;
    try {
      if (this.#options.cluster !== undefined) await this.#requireMajority(writes);
      return await ask(node);
    } catch (error) {
      throw await this.#failureOf(error, { endpoint: node.endpoint, writes }, token);
    }
  }

  /** Calls a streaming method on one endpoint. A method that takes a stream of requests counts as a write. Throws CallFailure. */
  async *stream<Methods, Name extends keyof Methods>(
    endpoint: string,
    service: Service<Methods>,
    method: Name,
    requests: Iterable<RequestOf<Methods[Name]>> | AsyncIterable<RequestOf<Methods[Name]>>,
    options: StreamOptions,
  ): AsyncGenerator<ResponseOf<Methods[Name]>, void, undefined> {
    const { name, requestType, requestStream, responseType } = service.methods[method] as Method;
    async function* encoded(): AsyncGenerator<Uint8Array> {
      for await (const request of requests) yield requestType.encode(request).finish();
    }
    const { token } = this;
    try {
      if (this.#options.cluster !== undefined) await this.#requireMajority(requestStream);
      const responses = this.#connection(endpoint).stream(`/${service.fullName}/${name}`, encoded(), options);
      for await (const response of responses) yield responseType.decode(response) as never;
    } catch (error) {
      throw await this.#failureOf(error, { endpoint, writes: requestStream }, token);
    }
  }

  /** Waits until the endpoint is ready for a write, or until `stop` is aborted. Throws CallFailure. */
  async connect(endpoint: string, stop: AbortSignal): Promise<void> {
    await this.at(endpoint, true, () => this.#connection(endpoint).connect(stop));
  }

  /** Closes all connections. A later call connects again. */
  close(): void {
    this.monitor?.stop();
    for (const connection of this.#connections.values()) connection.close();
    this.#connections.clear();
  }

  async #requireMajority(writes: boolean): Promise<void> {
    await this.chooseCluster(surveyWaitMs);
    const message = this.#options.cluster?.tie;
    if (message !== undefined)
      throw new CallFailure({
        message,
        code: 'UNAVAILABLE',
        outcome: writes ? 'not-applied' : 'not-a-write',
        failedStep: 'cluster-choice',
      });
  }

  #connection(endpoint: string): NodeConnection {
    const connection = this.#connections.get(endpoint) ?? new NodeConnection(endpoint, this.#options);
    this.#connections.set(endpoint, connection);
    return connection;
  }

  #node(
    endpoint: string,
    abandon: AbortSignal | undefined,
    headers?: Readonly<Record<string, string>>,
  ): Node {
    const connection = this.#connection(endpoint);
    return {
      endpoint,
      call: async (service, method, request) => {
        const { name, requestType, responseType } = service.methods[method] as Method;
        const path = `/${service.fullName}/${name}`;
        return responseType.decode(
          await connection.call(path, requestType.encode(request).finish(), abandon, headers),
        ) as never;
      },
    };
  }

  /** Converts a CallError to a CallFailure, and returns any other error unchanged. */
  async #failureOf(
    error: unknown,
    call: Parameters<typeof callFailure>[1],
    sentToken: string | undefined,
  ): Promise<unknown> {
    if (!(error instanceof CallError)) return error;
    const cluster = hasPhrase(error.message, 'tls-only')
      ? await this.#options.secureClusterAt?.(call.endpoint)
      : undefined;
    if (cluster !== undefined)
      error.message += `. To use the certificates from your clusters file, add --cluster ${shellWord(cluster)}`;
    const failure = callFailure(error, call);
    if (failure.detail?.field === CLUSTER_HEADER) this.#options.cluster?.rejectedBy(call.endpoint);
    failure.hasNewToken = failure.code === 'UNAUTHENTICATED' && this.token !== sentToken;
    return failure;
  }

  /** Returns the best endpoint that isn't in `tried`, and adds it there. */
  #take(tried: Set<Endpoint>): Endpoint | undefined {
    const { endpoints } = this;
    const endpoint = this.#picker.next(
      this.#monitored,
      (one) => !tried.has(one) && endpoints.includes(one.address),
    );
    if (endpoint !== undefined) tried.add(endpoint);
    return endpoint;
  }

  /**
   * Runs the client library's retry loop. A command tries each endpoint once, without backoff, and gives each the full timeout. It then
   * returns to the endpoints where a quota has postponed the call, until the timeout has passed.
   */
  #retried<Response>(
    rules: ResendRules,
    ask: (node: Node, progress: Progress) => Promise<Response>,
    mayRetryAt?: RetryCheck,
  ): Promise<Response> {
    const tried = new Set<Endpoint>();
    let attempt = new AbortController();
    let reported: CallFailure | undefined;
    let missedDeadline = false;
    const postponed = new Map<Endpoint, number>();
    const giveUpMs = performance.now() + this.timeoutMs;
    const isLast = (): boolean => missedDeadline || tried.size >= this.endpoints.length;
    const abandon = (): void => attempt.abort();
    return retried<Endpoint, Response, CallFailure>(
      { ...rules, staysInRegion: mayRetryAt !== undefined },
      {
        monitor: this.monitor,
        remainingMs: this.#options.timeoutMs,
        choose: async () => {
          if (tried.size >= this.endpoints.length && postponed.size > 0) {
            const waitMs = backoffMs(1, Math.random(), Math.min(...postponed.values()));
            if (performance.now() + waitMs >= giveUpMs) throw reported;
            await sleep(waitMs);
            for (const endpoint of postponed.keys()) tried.delete(endpoint);
            postponed.clear();
          }
          const endpoint = this.#take(tried);
          if (endpoint === undefined) throw reported;
          return { kind: 'endpoint', endpoint };
        },
        passesProbe: async (endpoint, monitor) => {
          const isRejected = !isLast() && (await monitor.rejects(endpoint, this.#options.timeoutMs / 2));
          if (isRejected) tried.delete(endpoint);
          return !isRejected;
        },
        near: async (origin, wanted) =>
          origin === wanted || (await mayRetryAt?.(this, origin.address, wanted.address))
            ? wanted
            : undefined,
        isLast,
        abandon,
        send: async (endpoint, progress) => {
          attempt = new AbortController();
          const { address } = endpoint;
          try {
            if (rules.isWrite && !isLast()) {
              // Any write can move elsewhere while it waits for the connection, because it hasn't been sent.
              const connecting = this.monitor?.begin(endpoint, 'call', abandon);
              await this.connect(address, attempt.signal).finally(() => this.monitor?.end(connecting));
            }
            const signal = this.monitor && attempt.signal;
            const value = await this.at(address, rules.isWrite, (node) => ask(node, progress), signal);
            return { kind: 'succeeded', value };
          } catch (error) {
            return { kind: 'failed', failure: asFailure(error) };
          }
        },
        isLateWrite: ({ reason }) => reason === 'LATE_WRITE',
        mayBeApplied: ({ outcome }) => outcome === 'unknown',
        recover: async (failure, { isUncertain, last }, isOverdue, holdMs) => {
          reported = moreUseful(reported, isUncertain ? failure.afterUnknown() : failure);
          if (isOverdue && deadlineReasons.includes(failure.reason)) {
            // The node is responsive, so it gets another attempt, without a start deadline.
            missedDeadline = true;
            tried.delete(last as Endpoint);
            return;
          }
          if (failure.quotaWaitMs !== undefined) postponed.set(last as Endpoint, failure.quotaWaitMs);
          // NODE_OVERLOADED covers both an overloaded node and one that can't load the identity provider's keys.
          const mayMove = failure.isEndpointSpecific || failure.reason === 'NODE_OVERLOADED';
          if (!mayMove && !failure.wasLostInForwarding) throw reported;
          if (holdMs > 0) await sleep(holdMs);
        },
      },
    );
  }
}

/** Keeps an earlier configuration or overload error, because it is more useful than a report that another node is unreachable. */
function moreUseful(earlier: CallFailure | undefined, later: CallFailure): CallFailure {
  const saysLess = later.reason === 'CONNECTION' && !later.isMistake && later.outcome !== 'unknown';
  return saysLess && (earlier?.isMistake === true || earlier?.reason === 'NODE_OVERLOADED') ? earlier : later;
}
