/**
 * The server span of an HTTP request (https://opentelemetry.io/docs/specs/semconv/http/http-spans/). It starts before any check and
 * ends with the response, so it also covers rejected requests and the upload. The request's RPC adds to this span instead of starting
 * its own, so each request is sampled and counted once.
 */

import type { IncomingMessage, ServerResponse } from 'node:http';
import { status } from '@grpc/grpc-js';
import { endCallSpan } from '../grpc-server/call-span.ts';
import type { RpcError } from '../grpc-server/rpc-error.ts';
import type { Attributes, Span, SpanOptions, TraceCarrier, Tracer } from '../observe/tracing/span.ts';

/** What a request's method and path refer to. */
export interface Target {
  /** The path template, such as `/v1/buckets/{bucket}/keys`. */
  readonly route?: string | undefined;
  /** The full name of the RPC, such as `kindred.v1.KeyValueService/Get`. */
  readonly rpc?: string | undefined;
  /** The value of the `rpc.system` attribute. The plain routes have none. */
  readonly system?: 'connect_rpc' | 'grpc' | undefined;
}

const knownMethod = /^(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS|TRACE|QUERY)$/;
const spans = new WeakMap<ServerResponse, RequestSpan>();

/** Starts a span if the request is sampled. Returns the tracer for the request's RPCs. */
export function traceRequest(
  tracer: Tracer,
  response: ServerResponse,
  startMs: number,
  targetOf: (request: IncomingMessage, path: string) => Target,
): Pick<Tracer, 'request'> {
  const request = response.req;
  const started = tracer.request('HTTP', request.headers as TraceCarrier, startMs);
  if (started === undefined) return { request: () => undefined };
  const { method = '', url = '' } = request;
  const [path = ''] = url.split('?', 1);
  const target = targetOf(request, path);
  const { route, rpc } = target;
  const isKnown = knownMethod.test(method);
  started.rename(rpc ?? `${isKnown ? method : 'HTTP'} ${route ?? ''}`.trimEnd());
  started.set({
    'http.request.method': isKnown ? method : '_OTHER',
    'http.request.method_original': isKnown ? undefined : method,
    'http.route': route,
    'url.path': started.recordsKeys ? path : (route?.replace(/\{\w+\}/g, 'REDACTED') ?? '/REDACTED'),
    ...connectionAttributes(request),
  });
  const span = new RequestSpan(started);
  spans.set(response, span);
  response.once('close', () => span.finish(response, target));
  // A conditional write may read the key first. That read gets a child span.
  return { request: (name) => (name === rpc ? span : started.child(name)) };
}

/** Records the error that a response reports, if its request is traced. */
export function traceError(response: ServerResponse, error: RpcError): void {
  spans.get(response)?.reportError(error);
}

function connectionAttributes({ headers, socket, httpVersion }: IncomingMessage): Attributes {
  const scheme = 'encrypted' in socket ? 'https' : 'http';
  const server = URL.parse(`${scheme}://${ifShort(headers.host) ?? ''}`);
  return {
    'url.scheme': scheme,
    'server.address': server?.hostname.replace(/^\[|\]$/g, ''),
    'server.port': server?.port ? Number(server.port) : undefined,
    'client.address': socket.remoteAddress,
    'network.peer.address': socket.remoteAddress,
    'network.peer.port': socket.remotePort,
    'network.protocol.version': httpVersion,
    'user_agent.original': ifShort(headers['user-agent']),
  };
}

/** Drops an unusually long header, because thousands of spans can wait in the export queue. */
function ifShort(header: string | undefined): string | undefined {
  return header !== undefined && header.length <= 512 ? header : undefined;
}

/** Wraps a span so that it stays open after the RPC has ended it, until the HTTP status is known. */
class RequestSpan implements Span {
  readonly recordsKeys: boolean;
  readonly #span: Span;
  /** The attributes that the RPC has set. */
  #attributes: Attributes = {};
  #isCallEnded = false;
  #errorType: string | undefined;
  #error: RpcError | undefined;

  constructor(span: Span) {
    this.#span = span;
    this.recordsKeys = span.recordsKeys;
  }

  context(): ReturnType<Span['context']> {
    return this.#span.context();
  }

  child(name: string, options?: SpanOptions): Span {
    return this.#span.child(name, options);
  }

  rename(name: string): void {
    this.#span.rename(name);
  }

  set(attributes: Attributes): void {
    if (!this.#isCallEnded) this.#attributes = { ...this.#attributes, ...attributes };
  }

  end(errorType?: string): void {
    if (!this.#isCallEnded) this.#errorType = errorType;
    this.#isCallEnded = true;
  }

  reportError(error: RpcError): void {
    this.#error = error;
  }

  finish({ req, headersSent, statusCode }: ServerResponse, { rpc, system }: Target): void {
    if (rpc !== undefined) {
      // This has no effect if the RPC has run and reported its own status.
      endCallSpan(this, this.#error?.code ?? status.CANCELLED, this.#error?.detail);
      const code = String(this.#attributes['rpc.response.status_code']).toLowerCase();
      this.#span.set({
        ...this.#attributes,
        ...((req.method === 'GET' || req.method === 'HEAD') && { 'kindred.write.outcome': undefined }),
        // Released versions report `http` for every protocol on this port, so only `rpc.system` identifies Connect.
        'rpc.system.name': 'http',
        'rpc.system': system,
        'rpc.service': rpc.split('/', 1)[0],
        'rpc.method': rpc,
        'rpc.connect_rpc.error_code': system === 'connect_rpc' && code !== 'ok' ? code : undefined,
      });
    }
    if (headersSent) this.#span.set({ 'http.response.status_code': statusCode });
    if (statusCode >= 500) this.#span.end(this.#errorType ?? String(statusCode));
    // A 4xx status is the client's error. A stream can fail after it has sent 200.
    else this.#span.end(statusCode >= 400 ? undefined : this.#errorType);
  }
}
