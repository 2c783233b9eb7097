/**
 * Calls to a cluster through any of several endpoints. Reads go on to the next endpoint when one cannot be reached; so
 * do writes, because every write of the command line has a request id and therefore counts once, wherever it arrives.
 */

import { isIPv6 } from 'node:net';
import { hostProblem } from '../../config/host.ts';
import { UsageError } from '../output/terminal.ts';
import { CallFailure, callFailure } from './failure.ts';
import { CallError, NodeConnection } from './node-connection.ts';
import type { StreamEnds } from './response-stream.ts';
import type { ClientTls } from './secure-socket.ts';
import type { TokenSource } from './token-source.ts';

/** A method that takes one message and answers one, as `src/gen` defines it. */
interface UnaryMethod {
  readonly name: string;
  // biome-ignore lint/suspicious/noExplicitAny: the request of any method
  readonly requestType: { encode(request: any): { finish(): Uint8Array } };
  readonly requestStream: false;
  readonly responseType: { decode(response: Uint8Array): unknown };
  readonly responseStream: false;
}

/** A method that takes one message and answers with a stream. */
interface StreamMethod extends Omit<UnaryMethod, 'responseStream'> {
  readonly responseStream: true;
}

type RequestOf<Method> = Method extends UnaryMethod | StreamMethod
  ? Parameters<Method['requestType']['encode']>[0]
  : never;
type ResponseOf<Method> = Method extends UnaryMethod | StreamMethod
  ? ReturnType<Method['responseType']['decode']>
  : never;

/** One node, for the calls of one attempt. */
export interface Node {
  readonly endpoint: string;
  /** Calls a unary method. The service is named by its definition, so that a command loads only those that it calls. */
  call<Methods, Name extends keyof Methods>(
    service: { readonly fullName: string; readonly methods: Methods },
    method: Name,
    request: RequestOf<Methods[Name]>,
  ): Promise<ResponseOf<Methods[Name]>>;
  /** Calls a method that answers with a stream. */
  stream<Methods, Name extends keyof Methods>(
    service: { readonly fullName: string; readonly methods: Methods },
    method: Name,
    request: RequestOf<Methods[Name]>,
    ends: StreamEnds,
  ): AsyncIterable<ResponseOf<Methods[Name]>>;
}

/** Where clients find a node when nothing else is said. */
export const DEFAULT_ENDPOINT = '127.0.0.1:7400';

const ENDPOINTS_MAX = 100;

/** Endpoints from `--endpoint` (repeatable, comma separated), else KINDRED_ENDPOINT, else the default. */
export function parseEndpoints(flags: readonly string[], environment: string | undefined): string[] {
  const given =
    flags.length > 0 ? flags : environment === undefined || environment === '' ? [] : [environment];
  const endpoints = given.flatMap((text) => text.split(',')).map((text) => text.trim());
  for (const endpoint of endpoints) {
    const problem = endpointProblem(endpoint);
    if (problem !== undefined) throw new UsageError(`endpoint "${endpoint}" ${problem}`);
  }
  if (endpoints.length > ENDPOINTS_MAX)
    throw new UsageError(`${endpoints.length} endpoints; at most ${ENDPOINTS_MAX}`);
  return endpoints.length > 0 ? [...new Set(endpoints)] : [DEFAULT_ENDPOINT];
}

/** Says why `endpoint` is not `host:port`. Undefined when it is. */
function endpointProblem(endpoint: string): string | undefined {
  if (/^[a-z][a-z0-9+.-]*:\/\//i.test(endpoint))
    return 'must be host:port, as 127.0.0.1:7400, without a scheme such as http://';
  if (isIPv6(endpoint) || isIPv6(endpoint.replace(/:\d+$/, '')))
    return 'must have its IPv6 address in brackets, as [::1]:7400';
  const [, bracketed, plain, port] = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(endpoint) ?? [];
  if (port === undefined || Number(port) < 1 || Number(port) > 65_535)
    return 'must be host:port, as 127.0.0.1:7400';
  if (bracketed !== undefined)
    return isIPv6(bracketed) ? undefined : 'must have an IPv6 address in its brackets';
  const problem = hostProblem(plain ?? '');
  return problem === undefined ? undefined : `must be host:port, and its host ${problem}`;
}

/** Calls through the first endpoint that works. Close it when done. */
export class ClusterClient {
  readonly endpoints: readonly string[];
  /** `undefined`: plain text. */
  readonly tls: ClientTls | undefined;
  /** Pass this to another client, so that it also follows a rotated token file. */
  readonly tokenSource: TokenSource | undefined;
  private readonly secureClusterAt: ((endpoint: string) => Promise<string | undefined>) | undefined;
  private readonly timeoutMs: number;
  private readonly connections = new Map<string, NodeConnection>();

  constructor(
    endpoints: readonly string[],
    options: {
      readonly timeoutMs: number;
      readonly tls?: ClientTls | undefined;
      readonly token?: string | TokenSource | undefined;
      readonly secureClusterAt?: (endpoint: string) => Promise<string | undefined>;
    },
  ) {
    this.endpoints = endpoints;
    this.tls = options.tls;
    const { token } = options;
    this.tokenSource = typeof token === 'string' ? () => token : token;
    this.secureClusterAt = options.secureClusterAt;
    this.timeoutMs = options.timeoutMs;
  }

  /** The token to send now. It changes when its file is rotated. */
  get token(): string | undefined {
    return this.tokenSource?.();
  }

  /**
   * The answer of `ask`, through one endpoint after the other while none can be reached. Throws CallFailure; when an
   * earlier attempt of a write may have happened, its outcome is unknown whatever the later ones said.
   */
  async read<Response>(ask: (node: Node) => Promise<Response>): Promise<Response> {
    return this.attempt(false, ask);
  }

  /** As {@link read}, for a write that carries a request id. `isAgain`: another node was sent it before. */
  async write<Response>(ask: (node: Node, isAgain: boolean) => Promise<Response>): Promise<Response> {
    return this.attempt(true, ask);
  }

  /** As {@link write}, without a request id: when a node may have got it, no other one is asked. */
  async writeOnce<Response>(ask: (node: Node) => Promise<Response>): Promise<Response> {
    return this.attempt(true, ask, true);
  }

  /** The answer of `ask` through this endpoint and no other. Throws CallFailure. */
  async at<Response>(
    endpoint: string,
    writes: boolean,
    ask: (node: Node) => Promise<Response>,
  ): Promise<Response> {
    const { token } = this;
    try {
      return await ask(this.node(endpoint));
    } catch (error) {
      if (!(error instanceof CallError)) throw error;
      const cluster = error.message.includes('takes TLS only')
        ? await this.secureClusterAt?.(endpoint)
        : undefined;
      if (cluster !== undefined)
        error.message += `. To use the certificates of your clusters file, add --cluster ${cluster}`;
      const failure = callFailure(error, { endpoint, writes });
      failure.hasNewToken = failure.code === 'UNAUTHENTICATED' && this.token !== token;
      throw failure;
    }
  }

  close(): void {
    for (const connection of this.connections.values()) connection.close();
    this.connections.clear();
  }

  private node(endpoint: string): Node {
    let connection = this.connections.get(endpoint);
    if (connection === undefined) {
      connection = new NodeConnection(endpoint, {
        timeoutMs: this.timeoutMs,
        tls: this.tls,
        token: this.tokenSource,
      });
      this.connections.set(endpoint, connection);
    }
    return {
      endpoint,
      call: async (service, method, request) => {
        const { name, requestType, responseType } = service.methods[method] as UnaryMethod;
        const bytes = requestType.encode(request).finish();
        return responseType.decode(await connection.call(`/${service.fullName}/${name}`, bytes)) as never;
      },
      stream: async function* (service, method, request, ends) {
        const { name, requestType, responseType } = service.methods[method] as StreamMethod;
        const bytes = requestType.encode(request).finish();
        for await (const response of connection.stream(`/${service.fullName}/${name}`, bytes, ends))
          yield responseType.decode(response) as never;
      },
    };
  }

  private async attempt<Response>(
    writes: boolean,
    ask: (node: Node, isAgain: boolean) => Promise<Response>,
    isOnce = false,
  ): Promise<Response> {
    let mayHaveHappened = false;
    let last: CallFailure | undefined;
    for (const endpoint of this.endpoints) {
      try {
        const isAgain = last !== undefined;
        return await this.at(endpoint, writes, (node) => ask(node, isAgain));
      } catch (error) {
        if (!(error instanceof CallFailure)) throw error;
        const failure = mayHaveHappened ? error.afterUnknown() : error;
        // An error that somebody has to fix is more useful than the news that another node is down.
        const saysLess =
          (last?.isMistake === true || last?.reason === 'NODE_OVERLOADED') &&
          failure.reason === 'CONNECTION' &&
          !failure.isMistake;
        if (!saysLess || failure.outcome === 'unknown') last = failure;
        // A node also reports overload when it can't load the identity provider's keys.
        const mayWorkElsewhere = error.isOfThisEndpoint || error.reason === 'NODE_OVERLOADED';
        if (!mayWorkElsewhere || (isOnce && error.outcome === 'unknown')) break;
        if (error.outcome === 'unknown') mayHaveHappened = true;
      }
    }
    throw last as CallFailure;
  }
}
