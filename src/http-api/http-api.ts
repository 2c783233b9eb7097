/**
 * The HTTP API and the console. This file applies the checks that all requests share, and then dispatches by path. It makes no
 * decisions about data: every operation runs as an RPC through the in-process transport.
 */

import type { IncomingMessage, Server, ServerOptions, ServerResponse } from 'node:http';
import type { Config } from '../config/config.ts';
import { raiseDescriptorLimit } from '../config/descriptor-budget.ts';
import { grouped } from '../core/failure.ts';
import type { InProcessTransport } from '../grpc-server/transports/in-process.ts';
import type { HttpApplication, Readiness, Stranger } from '../observe/http.ts';
import type { Logger } from '../observe/log.ts';
import type { Tracer } from '../observe/tracing/span.ts';
import { BodyReader, type BodyReaderDependencies } from './body-reader.ts';
import { BrowserGuard, servePreflight } from './browser-guard.ts';
import { endCall, protocolOf } from './connect-protocols.ts';
import { connectPrefix, connectTarget, serveConnect } from './connect-routes.ts';
import { type Connection, Connections } from './connections.ts';
import { ConsoleFiles, isConsoleUrl } from './console-files.ts';
import { Exchange, type ExchangeContext } from './exchange.ts';
import { endEvents } from './keys/event-stream.ts';
import { keysTarget, serveKeys } from './keys/key-routes.ts';
import { checkMessage } from './message-rules.ts';
import { Rejection, rpcErrorOf, sendProblem } from './problem.ts';
import { type Target, traceRequest } from './request-span.ts';

export interface HttpApiDependencies extends BodyReaderDependencies {
  readonly log: Logger;
  readonly tracer: Tracer | undefined;
  readonly readiness: () => Readiness;
  /** Returns the node's host names, including those in its current certificate. */
  readonly ownNames: () => readonly string[];
  /** Returns `http.connections_max`, or less if the node has too few file descriptors. */
  readonly connectionsMax: () => number;
}

/** The allowance for the URL, in addition to the limit on headers. */
const urlBytesMax = 16 * 1024;
/** The time limit for the headers of a request. */
const headersMsMax = 5_000;
/** Most proxies close an idle connection after 60 seconds. The node waits longer, so a proxy never reuses a closing connection. */
const idleMsMax = 65_000;
/** How long a client may stop reading its response. If memory is short, admission control disconnects the client sooner. */
const stalledMsMax = 60_000;
/** The grace period for in-flight responses when the node stops. */
const shutdownGraceMs = 1_000;
const pipelinedRequestsMax = 16;

export class HttpApi implements HttpApplication {
  readonly serverOptions: ServerOptions;
  readonly #deps: HttpApiDependencies;
  readonly #config: Config;
  readonly #guard: BrowserGuard;
  readonly #connections: Connections;
  readonly #console: ConsoleFiles | undefined;
  #context: ExchangeContext;
  #exchanges = 0;
  #isDraining = false;
  #onIdle: (() => void) | undefined;

  constructor(dependencies: HttpApiDependencies, config: Config) {
    const { env } = dependencies;
    const { http, limits } = config;
    this.#config = config;
    this.#deps = dependencies;
    this.#guard = new BrowserGuard({
      hosts: () => [...dependencies.ownNames(), ...http.allowedHosts],
      origins: http.allowedOrigins,
    });
    this.#connections = new Connections(
      { env, endStreamsOf: (connection) => this.#context.transport.endStreamsOf(connection) },
      { connectionsMax: dependencies.connectionsMax, ageMs: limits.connectionAgeMs, stalledMsMax },
    );
    this.#console = http.console ? new ConsoleFiles() : undefined;
    const bodies = new BodyReader(dependencies, { ...limits, bodyMsMax: http.bodyMsMax });
    this.#context = { env, bodies, transport: startingTransport(dependencies) };
    this.serverOptions = {
      maxHeaderSize: limits.headerBytesMax + urlBytesMax,
      headersTimeout: headersMsMax,
      // `BodyReader` times out first. This limit applies to a body that is being discarded.
      requestTimeout: 2 * headersMsMax + http.bodyMsMax,
      keepAliveTimeout: idleMsMax,
      // `checkMessage` reports a missing Host header with a problem document.
      requireHostHeader: false,
    };
  }

  attach(server: Server): void {
    this.#connections.attach(server);
    // Without these listeners, node:http would respond to an Expect header before the request has been checked.
    for (const event of ['checkContinue', 'checkExpectation'])
      server.on(event, (request, response) => server.emit('request', request, response));
  }

  /** Starts serving calls. Until then, they fail with 503. */
  open(transport: InProcessTransport): void {
    this.#context = { ...this.#context, transport };
  }

  /** Closes each connection after its next response, so that clients reconnect to another node. */
  startDraining(): void {
    this.#isDraining = true;
  }

  /** Resolves when all responses have been sent, or after a short grace period. */
  flush(): Promise<void> {
    if (this.#exchanges === 0) return Promise.resolve();
    return new Promise((resolve) => {
      const bound = this.#deps.env.timers.after(shutdownGraceMs, resolve);
      this.#onIdle = () => {
        bound.cancel();
        resolve();
      };
    });
  }

  serve(request: IncomingMessage, response: ServerResponse, stranger: Stranger | undefined): void {
    const tracer =
      this.#deps.tracer &&
      traceRequest(this.#deps.tracer, response, this.#deps.env.clock.monotonicMs(), targetOf);
    response.setHeader('X-Content-Type-Options', 'nosniff');
    const isStatic = isConsoleUrl(request.url ?? '');
    const rejection =
      checkMessage(request, response) ??
      this.#guard.checkHost(request) ??
      (isStatic ? undefined : this.#guard.checkOrigin(request, response));
    if (rejection === undefined && servePreflight(request, response)) return;
    // The console's files need no client certificate. They do need TLS, or the console would send its token in plaintext.
    const connection =
      rejection ?? this.#admit(response, isStatic && 'encrypted' in request.socket ? undefined : stranger);
    if (connection instanceof Rejection) reject(response, connection);
    else if (isStatic) this.#serveConsole(request, response);
    else {
      connection.requests++;
      // A pipelined request waits until its response owns the socket. This keeps writes in order, and only then does node:http
      // report a closed connection to the response.
      if (response.socket !== null) this.#dispatch(connection, response, tracer);
      else response.once('socket', () => queueMicrotask(() => this.#dispatch(connection, response, tracer)));
    }
  }

  #admit(response: ServerResponse, stranger: Stranger | undefined): Connection | Rejection {
    if (stranger !== undefined) {
      stranger.report?.();
      return new Rejection(401, stranger.problem);
    }
    const connection = this.#connections.of(response.req.socket);
    if (connection.requests < pipelinedRequestsMax) return connection;
    response.setHeader('Connection', 'close');
    return new Rejection(429, `a connection may pipeline at most ${pipelinedRequestsMax} requests`);
  }

  #rejectConnection(response: ServerResponse): void {
    const limit = this.#deps.connectionsMax();
    const advice =
      limit < this.#config.http.connectionsMax
        ? raiseDescriptorLimit
        : 'Reuse connections, or raise http.connections_max';
    response.setHeader('Connection', 'close');
    reject(
      response,
      new Rejection(429, `the node has reached its limit of ${grouped(limit)} HTTP connections. ${advice}`),
    );
  }

  #serveConsole(request: IncomingMessage, response: ServerResponse): void {
    if (this.#console !== undefined) this.#console.serve(request, response);
    else
      reject(response, new Rejection(404, 'the console is disabled. To enable it, set http.console to true'));
  }

  #dispatch(connection: Connection, response: ServerResponse, tracer: Exchange['tracer']): void {
    if (this.#isDraining || connection.phase !== 'fresh') response.shouldKeepAlive = false;
    const exchange = new Exchange(this.#context, connection, response, tracer);
    this.#exchanges++;
    response.on('close', () => {
      connection.requests--;
      exchange.finish();
      if (connection.phase === 'expired' && connection.requests === 0) connection.socket.end();
      if (--this.#exchanges === 0) this.#onIdle?.();
    });
    exchange.context.transport.identify(exchange, (isAuthenticated) => {
      if (exchange.isOver) return;
      exchange.isAuthenticated = isAuthenticated;
      if (isAuthenticated && !this.#connections.claim(connection)) this.#rejectConnection(response);
      else
        this.#route(exchange)?.catch((error: unknown) => sendProblem(response, rpcErrorOf(error, exchange)));
    });
  }

  #route(exchange: Exchange): Promise<void> | undefined {
    const { url = '' } = exchange.request;
    if (url.startsWith('/v1/')) return serveKeys(exchange);
    if (url.startsWith(connectPrefix)) return serveConnect(exchange, this.#config.limits.messageBytesMax);
    const problem =
      'not found. Keys are under /v1/buckets/{bucket}/keys/, and RPCs are at /kindred.v1.{Service}/{Method}';
    sendProblem(exchange.response, new Rejection(404, problem));
    return undefined;
  }
}

function targetOf(request: IncomingMessage, path: string): Target {
  if (isConsoleUrl(path)) return { route: path.startsWith('/console/') ? '/console/{path}' : path };
  return path.startsWith(connectPrefix) ? connectTarget(request, path) : keysTarget(request, path);
}

/** Replaces the transport while the node starts, and rejects every call with the reason for the wait. */
function startingTransport({ readiness, log }: HttpApiDependencies): ExchangeContext['transport'] {
  const starting = (): Rejection => {
    const state = readiness();
    const reason = state.kind === 'ready' ? 'the node is starting' : state.reason;
    return new Rejection(503, `${reason}; the request was not executed. Retry, or use another node`);
  };
  return {
    identify: (_origin, done) => done(false),
    rejectionOf: starting,
    unary: () => Promise.reject(starting()),
    stream: () => {
      throw starting();
    },
    endStreamsOf: () => undefined,
    hold: () => undefined,
    rejected: (_path, error) => error,
    reportIncident: (error) => {
      const incident = 'http-startup';
      log.error({ err: error, incident }, 'an HTTP request failed while the node was starting');
      return incident;
    },
  };
}

/** Reports an error in the format that the client expects. */
function reject(response: ServerResponse, error: Rejection): void {
  if (endEvents(response, error)) return;
  const protocol = response.req.url?.startsWith(connectPrefix) ? protocolOf(response.req) : undefined;
  if (protocol === undefined) sendProblem(response, error);
  else endCall(response, protocol, error);
}
