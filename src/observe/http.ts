/**
 * The HTTP port: `/metrics` for Prometheus, `/healthz` for "restart me", `/readyz` for "send me requests". It answers
 * from memory, takes only GET and HEAD, and bounds connections, headers and time, so that a scraper cannot hurt the node.
 */

import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import {
  type AddressInfo,
  createServer as createNetServer,
  type Server as NetServer,
  type Socket,
} from 'node:net';
import { metricsContentType } from './metrics.ts';

/** Whether this node can serve requests now, and if not, why. */
export type Readiness = { readonly kind: 'ready' } | { readonly kind: 'unready'; readonly reason: string };

/** What the port shows. */
export interface HttpDependencies {
  /** The text of /metrics. */
  readonly metrics: { text(): Promise<string> };
  /** Storage works and enough peers are up for a quorum; asked at every /readyz. */
  readonly readiness: () => Readiness;
  /** Finds out who connects. Without it everybody may see everything, in plain text. */
  readonly gate?: HttpGate | undefined;
}

/** Lets a connection in. `problem`: why it may see nothing but health. `report` is called when it has asked for more. */
export interface HttpGate {
  admit(
    socket: Socket,
    enter: (socket: Socket, problem: string | undefined, report?: () => void) => void,
  ): void;
}

/** Somebody who may see nothing but health. */
interface Stranger {
  readonly problem: string;
  readonly report: (() => void) | undefined;
}

/** A running HTTP port. */
export interface HttpPort {
  /** The port in use (chosen by the system when 0 was asked for). */
  readonly port: number;
  /** Closes the port and every connection. */
  close(): Promise<void>;
}

export const httpConnectionsMax = 64;
const headerBytesMax = 8192;
const requestMsMax = 5000;

/** Opens the port. Rejects with the system's error (`EADDRINUSE`, `EACCES`) when it cannot be bound. */
export async function startHttp(
  dependencies: HttpDependencies,
  options: { readonly host: string; readonly port: number },
): Promise<HttpPort> {
  /** Scrapes at the same time share one answer. */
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
      // The gate ends the connections of strangers, which must not happen in the middle of a later answer.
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
        // Those that the server has not seen yet.
        for (const socket of open) socket.destroy();
      }),
  };
}

/** Passes connections on to `server` once it is known who they are. */
function gatedListener(
  server: Server,
  gate: HttpGate,
  { open, strangers }: { readonly open: Set<Socket>; readonly strangers: WeakMap<Socket, Stranger> },
): NetServer {
  return createNetServer((socket) => {
    open.add(socket);
    socket.on('close', () => open.delete(socket));
    // HTTP has its own listener, and cleans up.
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
      // One connection could not be accepted, for want of memory or files. The next one may be.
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
    // The body is not read: the connection ends with the answer.
    response.setHeader('Connection', 'close');
    reply(response, 405, 'only GET and HEAD\n');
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
