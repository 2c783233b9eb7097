/**
 * The HTTP port, which serves `/metrics`, `/healthz` (liveness) and `/readyz` (readiness). It responds from memory, accepts only
 * GET and HEAD, and limits connections, header size and request time, so that a scraper can't harm the node.
 */

import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import {
  type AddressInfo,
  createServer as createNetServer,
  type Server as NetServer,
  type Socket,
} from 'node:net';
import { metricsContentType } from './metrics.ts';

export type Readiness = { readonly kind: 'ready' } | { readonly kind: 'unready'; readonly reason: string };

export interface HttpDependencies {
  readonly metrics: { text(): Promise<string> };
  /** Called for each `/readyz` request. A node is ready if its storage works and enough peers are up for a quorum. */
  readonly readiness: () => Readiness;
  /** Authenticates connections. Without it, all endpoints are public and use plaintext. */
  readonly gate?: HttpGate | undefined;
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
}

/** A connection that may use only the health endpoints. */
interface Stranger {
  readonly problem: string;
  readonly report: (() => void) | undefined;
}

export interface HttpPort {
  /** The bound port, which the system chooses if 0 was requested. */
  readonly port: number;
  /** Closes the port and every connection. */
  close(): Promise<void>;
}

export const httpConnectionsMax = 64;
const headerBytesMax = 8192;
const requestMsMax = 5000;

/** Rejects with the system error (`EADDRINUSE`, `EACCES`) if the port can't be bound. */
export async function startHttp(
  dependencies: HttpDependencies,
  options: { readonly host: string; readonly port: number },
): Promise<HttpPort> {
  /** Concurrent scrapes share one result. */
  let scrape: Promise<string> | undefined;
  const metricsText = (): Promise<string> => {
    scrape ??= dependencies.metrics.text().finally(() => {
      scrape = undefined;
    });
    return scrape;
  };
  const strangers = new WeakMap<Socket, Stranger>();
  const server = createServer(
    {
      maxHeaderSize: headerBytesMax,
      requestTimeout: requestMsMax,
      headersTimeout: requestMsMax,
      keepAliveTimeout: requestMsMax,
      connectionsCheckingInterval: 1000,
    },
    (request, response) => {
      const stranger = strangers.get(request.socket);
      // Disable keep-alive. Otherwise, `HttpGate` could close the connection in the middle of a later response.
      if (stranger !== undefined) response.setHeader('Connection', 'close');
      answer(request, response, metricsText, dependencies.readiness, stranger).catch((error: Error) => {
        if (response.headersSent) response.destroy();
        else reply(response, 500, `${error.message}\n`);
      });
    },
  );
  server.maxRequestsPerSocket = 1000;
  const { gate } = dependencies;
  const open = new Set<Socket>();
  const listener = gate === undefined ? server : gatedListener(server, gate, { open, strangers });
  listener.maxConnections = httpConnectionsMax;
  await listen(listener, options);
  return {
    port: (listener.address() as AddressInfo).port,
    close: () =>
      new Promise((resolve, reject) => {
        listener.close((error) => (error === undefined ? resolve() : reject(error)));
        server.closeAllConnections();
        // Also close the connections that are still being authenticated.
        for (const socket of open) socket.destroy();
      }),
  };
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

function listen(server: NetServer, { host, port }: { host: string; port: number }): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(port, host, () => {
      server.off('error', reject);
      // Ignore accept errors, such as running out of memory or file descriptors. The next accept may succeed.
      server.on('error', () => {});
      resolve();
    });
  });
}

async function answer(
  request: IncomingMessage,
  response: ServerResponse,
  metricsText: () => Promise<string>,
  readiness: () => Readiness,
  stranger: Stranger | undefined,
): Promise<void> {
  if (request.method !== 'GET' && request.method !== 'HEAD') {
    response.setHeader('Allow', 'GET, HEAD');
    // The body isn't read, so the connection can't be reused.
    response.setHeader('Connection', 'close');
    reply(response, 405, 'only GET and HEAD are allowed\n');
    return;
  }
  const path = request.url?.split('?', 1)[0];
  switch (path) {
    case '/metrics':
      if (stranger !== undefined) {
        stranger.report?.();
        reply(response, 403, `${stranger.problem}\n`);
        return;
      }
      reply(response, 200, await metricsText(), metricsContentType);
      return;
    case '/healthz':
      reply(response, 200, 'alive\n');
      return;
    case '/readyz': {
      const state = readiness();
      if (state.kind === 'ready') reply(response, 200, 'ready\n');
      else reply(response, 503, `not ready: ${state.reason}\n`);
      return;
    }
    default:
      reply(response, 404, 'not found; try /metrics, /healthz or /readyz\n');
  }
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
