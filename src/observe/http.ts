/**
 * The HTTP port, which serves `/metrics`, `/healthz` (liveness) and `/readyz` (readiness). It responds from memory, accepts only
 * GET and HEAD, and limits connections, header size and request time, so that a scraper can't harm the node. If the HTTP API is
 * enabled, it receives the requests for all other paths.
 */

import {
  createServer,
  type IncomingMessage,
  type Server,
  type ServerOptions,
  type ServerResponse,
} from 'node:http';
import { createServer as createNetServer, type Server as NetServer, type Socket } from 'node:net';
import { ConnectionSlots } from '../env/connection-slots.ts';
import { listen } from '../env/listen.ts';
import type { ListenAddress } from '../env/network.ts';
import { systemEnv } from '../env/system-env.ts';
import { metricsContentType } from './metrics.ts';
import { PipelinedRequests } from './pipelined-requests.ts';

export type Readiness =
  /** `isLastResort` means that this shard's machine should pass the `synced` check even if another of its shards is down. */
  | { readonly kind: 'ready'; readonly isLastResort?: true }
  | { readonly kind: 'unready'; readonly reason: string };

/** The parameters of `/readyz` that select a stricter check than the plain one. */
const readinessChecks = ['strict', 'synced'] as const;
export type ReadinessCheck = (typeof readinessChecks)[number];

export interface HttpDependencies {
  readonly metrics: { text(): Promise<string> };
  /** Called for each `/readyz` request. */
  readonly readiness: (check?: ReadinessCheck) => Readiness;
  /** Authenticates connections. Without it, all endpoints are public and use plaintext. */
  readonly gate?: HttpGate | undefined;
  readonly api?: HttpApplication | undefined;
  /** Limits the connections. By default, the limit is `httpConnectionsMax`. */
  readonly slots?: ConnectionSlots;
  /** A shard also serves connections to its machine's port. There, `/metrics` and `/readyz` describe all of the machine's shards. */
  readonly machine?: Monitoring & { readonly port: number };
}

interface Monitoring {
  metricsText(): Promise<string>;
  readiness(check?: ReadinessCheck): Readiness | Promise<Readiness>;
}

/** Serves the paths that aren't monitoring endpoints. */
export interface HttpApplication {
  /**
   * These options override the port's default limits, which are too tight for tokens, uploads and streams.
   */
  readonly serverOptions: ServerOptions;
  /** Called once, before the server accepts connections. */
  attach(server: Server): void;
  serve(request: IncomingMessage, response: ServerResponse, stranger: Stranger | undefined): void;
}

/**
 * Authenticates each new connection, and then calls `enter` with its socket. If `problem` is set, the connection may use only the
 * health endpoints, and the server calls `report` when the connection requests `/metrics`.
 */
export interface HttpGate {
  admit(
    socket: Socket,
    enter: (socket: Socket, problem: string | undefined, report?: () => void) => void,
  ): void;
  /** Returns a rejection if the connection was admitted in plaintext, but the endpoint requires TLS. */
  plainTextRejection?(socket: Socket, endpoint: 'metrics' | 'api'): Stranger | undefined;
  /** Returns the reason to withhold the metrics from a request on an admitted connection, if any. */
  metricsProblem?(request: IncomingMessage): Promise<string | undefined>;
}

/** A connection that may use only the health endpoints. */
export interface Stranger {
  readonly problem: string;
  readonly report: (() => void) | undefined;
}

export interface HttpPort {
  /** The bound port, which the system chooses if 0 was requested. */
  readonly port: number;
  /** Serves a connection that another process accepted. */
  adopt?(socket: Socket): void;
  /** Closes the port and every connection. */
  close(): Promise<void>;
}

export const httpConnectionsMax = 64;
const headerBytesMax = 8192;
const requestMsMax = 5000;
const monitoringPath = /^\/(?:metrics|healthz|readyz)(?:\?|$)/;

/** Rejects with the system error (`EADDRINUSE`, `EACCES`) if the port can't be bound. */
export async function startHttp(dependencies: HttpDependencies, options: ListenAddress): Promise<HttpPort> {
  /** Concurrent scrapes share one result. */
  let scrape: Promise<string> | undefined;
  const metricsText = (): Promise<string> => {
    scrape ??= dependencies.metrics.text().finally(() => {
      scrape = undefined;
    });
    return scrape;
  };
  const strangers = new WeakMap<Socket, Stranger>();
  const pipelined = new PipelinedRequests();
  const { gate, api, machine, readiness } = dependencies;
  const server = createServer(
    {
      maxHeaderSize: headerBytesMax,
      requestTimeout: requestMsMax,
      headersTimeout: requestMsMax,
      keepAliveTimeout: requestMsMax,
      connectionsCheckingInterval: 1000,
      ...api?.serverOptions,
    },
    (request, response) => {
      if (response.socket === null && !pipelined.admit(request, response)) return;
      toOriginForm(request);
      const { socket } = request;
      const isApi = api !== undefined && !monitoringPath.test(request.url ?? '');
      const stranger = strangers.get(socket) ?? gate?.plainTextRejection?.(socket, isApi ? 'api' : 'metrics');
      // Disable keep-alive. Otherwise, `HttpGate` could close the connection in the middle of a later response.
      if (stranger !== undefined) response.setHeader('Connection', 'close');
      if (isApi) {
        api.serve(request, response, stranger);
        return;
      }
      const monitoring =
        machine !== undefined && socket.localPort === machine.port ? machine : { metricsText, readiness };
      answer(request, response, monitoring, stranger, gate).catch((error: Error) => {
        if (response.headersSent) response.destroy();
        else reply(response, 500, `${error.message}\n`);
      });
    },
  );
  server.maxRequestsPerSocket = 1000;
  server.on('dropRequest', (request: IncomingMessage) => pipelined.admit(request));
  api?.attach(server);
  const open = new Set<Socket>();
  const listener = gate === undefined ? server : gatedListener(server, gate, { open, strangers });
  const slots =
    dependencies.slots ??
    new ConnectionSlots({ timers: systemEnv().timers, connectionsMax: () => httpConnectionsMax });
  listener.on('connection', (socket: Socket) => slots.admit(socket));
  const port = await listen(listener, options);
  // node:http enforces its timeouts only after this event, which a server behind the gate would never emit.
  if (listener !== server) server.emit('listening');
  return {
    port,
    adopt: (socket) => {
      // Match the connections that the listener accepts itself.
      socket.allowHalfOpen = listener === server;
      listener.emit('connection', socket);
    },
    close: () =>
      new Promise((resolve, reject) => {
        listener.close((error) => (error === undefined ? resolve() : reject(error)));
        if (listener !== server) server.close();
        server.closeAllConnections();
        // Also close the connections that are still being authenticated.
        for (const socket of open) socket.destroy();
      }),
  };
}

/**
 * Rewrites a request whose target is an absolute URL. The URL's host replaces the Host header (RFC 9112, section 3.2.2). A URL parser
 * would resolve dot segments, and so change the key in the path.
 */
export function toOriginForm(request: IncomingMessage): void {
  const match = /^https?:\/\/([^/?]*)\/?(.*)$/i.exec(request.url ?? '');
  if (match === null) return;
  request.headers.host = match[1];
  request.url = `/${match[2]}`;
}

/** Creates a listener that passes each connection to `server` once `gate` has checked it. */
function gatedListener(
  server: Server,
  gate: HttpGate,
  { open, strangers }: { readonly open: Set<Socket>; readonly strangers: WeakMap<Socket, Stranger> },
): NetServer {
  return createNetServer((socket) => {
    open.add(socket);
    socket.on('close', () => open.delete(socket));
    // The HTTP server adds its own error listener once it gets the socket.
    socket.on('error', () => socket.destroy());
    gate.admit(socket, (admitted, problem, report) => {
      if (problem !== undefined) strangers.set(admitted, { problem, report });
      server.emit('connection', admitted);
    });
  });
}

async function answer(
  request: IncomingMessage,
  response: ServerResponse,
  { metricsText, readiness }: Monitoring,
  stranger: Stranger | undefined,
  gate: HttpGate | undefined,
): Promise<void> {
  if (request.method !== 'GET' && request.method !== 'HEAD') {
    response.setHeader('Allow', 'GET, HEAD');
    // The body isn't read, so the connection can't be reused.
    response.setHeader('Connection', 'close');
    reply(response, 405, `only GET and HEAD are allowed${apiAdvice(request)}\n`);
    return;
  }
  const [path, query] = (request.url ?? '').split('?', 2);
  switch (path) {
    case '/metrics': {
      stranger?.report?.();
      const problem = stranger?.problem ?? (await gate?.metricsProblem?.(request));
      if (problem === undefined) reply(response, 200, await metricsText(), metricsContentType);
      else reply(response, 403, `${problem}\n`);
      return;
    }
    case '/healthz':
      reply(response, 200, 'alive\n');
      return;
    case '/readyz': {
      const parameters = new URLSearchParams(query);
      const state = await readiness(readinessChecks.find((check) => parameters.has(check)));
      if (state.kind === 'ready') reply(response, 200, 'ready\n');
      else reply(response, 503, `not ready: ${state.reason}\n`);
      return;
    }
    default:
      reply(response, 404, `not found; try /metrics, /healthz or /readyz${apiAdvice(request)}\n`);
  }
}

/** Returns a sentence that names the setting to enable, if the request is meant for the API or the console. */
function apiAdvice({ url = '' }: IncomingMessage): string {
  if (!/^\/(?:$|v1\/|console|kindred\.v1\.)/.test(url)) return '';
  return '. To enable the HTTP API, set http.api to true. For the console, also set http.console';
}

function reply(
  response: ServerResponse,
  status: number,
  body: string,
  type = 'text/plain; charset=utf-8',
): void {
  response.writeHead(status, {
    'Content-Type': type,
    'Content-Length': Buffer.byteLength(body),
    'Cache-Control': 'no-store',
  });
  response.end(response.req.method === 'HEAD' ? undefined : body);
}
