/**
 * Limits the connections of the HTTP port while the API is enabled. A connection takes one of the API's slots with its first
 * authenticated request. The port has room for more connections than that, so health checks and scrapes can always connect.
 */

import { type Server, type ServerResponse, STATUS_CODES } from 'node:http';
import type { Socket } from 'node:net';
import { slotOf } from '../env/connection-slots.ts';
import type { Env } from '../env/env.ts';
import type { PresentedCredentials } from '../grpc-server/incoming-call.ts';
import { ageGraceMs } from '../grpc-server/transports/own-connections.ts';
import { problemOf, Rejection } from './problem.ts';

export interface Connection {
  readonly socket: Socket;
  /** The credentials of the latest request. They cache the caller's permissions for later requests. */
  shown: PresentedCredentials;
  /** The number of requests whose responses are unfinished. It exceeds 1 only if the client pipelines requests. */
  requests: number;
  /** The response to the current request, once the node has started to read that request's body. */
  uploading?: ServerResponse | undefined;
  /** An `aged` connection closes after the response to its next request. An `expired` one closes after any response. */
  phase: 'fresh' | 'aged' | 'expired';
}

export interface ConnectionsDependencies {
  readonly env: Pick<Env, 'timers'>;
  /** Asks a connection's long-lived streams to finish. */
  readonly endStreamsOf: (connection: Connection) => void;
}

export interface ConnectionsOptions {
  readonly connectionsMax: () => number;
  readonly ageMs: number;
  /** How long a response may wait for a client that reads nothing. */
  readonly stalledMsMax: number;
}

export class Connections {
  readonly #dependencies: ConnectionsDependencies;
  readonly #options: ConnectionsOptions;
  readonly #known = new WeakMap<Socket, Connection>();
  /** The connections that hold one of the API's slots. */
  readonly #api = new Set<Connection>();

  constructor(dependencies: ConnectionsDependencies, options: ConnectionsOptions) {
    this.#dependencies = dependencies;
    this.#options = options;
  }

  attach(server: Server): void {
    server.setTimeout(this.#options.stalledMsMax, (socket: Socket) => {
      // A stream that has nothing to send may stay silent indefinitely.
      if (socket.writableLength > 0 || !this.#isBusy(socket)) socket.destroy();
    });
    server.on('clientError', (error: NodeJS.ErrnoException, socket: Socket) => {
      const response = this.#known.get(socket)?.uploading;
      const isBodyBroken = response?.req.complete === false && !response.headersSent;
      // If a complete request is in progress, the client would mistake this error for the outcome of that request.
      if (socket.writable && (isBodyBroken || !this.#isBusy(socket)))
        socket.write(malformedResponse(error.code));
      socket.destroy();
    });
  }

  of(socket: Socket): Connection {
    let connection = this.#known.get(socket);
    if (connection === undefined) {
      connection = { socket, shown: { authorization: undefined }, requests: 0, phase: 'fresh' };
      this.#known.set(socket, connection);
      this.#limitAge(connection);
      // Without TCP keepalive, a client that disappears during a silent stream would keep its slot.
      socket.setKeepAlive(true, this.#options.stalledMsMax);
    }
    return connection;
  }

  /** Reserves one of the API's slots for an authenticated connection. Returns false if other connections hold all the slots. */
  claim(connection: Connection): boolean {
    if (this.#api.has(connection)) return true;
    const { socket } = connection;
    if (socket.destroyed || this.#api.size >= this.#options.connectionsMax()) return false;
    this.#api.add(connection);
    socket.once('close', () => this.#api.delete(connection));
    slotOf(socket)?.authenticate();
    return true;
  }

  /** Closes old connections on the same schedule as the client port, so that client certificates are checked again. */
  #limitAge(connection: Connection): void {
    const { env, endStreamsOf } = this.#dependencies;
    const { ageMs } = this.#options;
    const timers = [
      env.timers.after(ageMs, () => {
        connection.phase = 'aged';
      }),
      env.timers.after(ageMs + ageGraceMs / 2, () => {
        connection.phase = 'expired';
        endStreamsOf(connection);
      }),
      env.timers.after(ageMs + ageGraceMs, () => connection.socket.destroy()),
    ];
    connection.socket.once('close', () => {
      for (const timer of timers) timer.cancel();
    });
  }

  #isBusy(socket: Socket): boolean {
    return (this.#known.get(socket)?.requests ?? 0) > 0;
  }
}

/** Returns the raw response to a request that node:http could not parse. */
function malformedResponse(code: string | undefined): string {
  // The method is unknown, so include the outcome in case the request is a write.
  const { status, headers, document } = problemOf(malformedRequest(code), undefined);
  const body = `${JSON.stringify(document)}\n`;
  const fields = Object.entries({
    ...headers,
    'Content-Length': Buffer.byteLength(body),
    Connection: 'close',
  });
  const lines = fields.map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${lines.join('')}\r\n${body}`;
}

function malformedRequest(code: string | undefined): Rejection {
  if (code === 'ERR_HTTP_REQUEST_TIMEOUT') return new Rejection(408, 'the request did not arrive in time');
  if (code === 'HPE_HEADER_OVERFLOW') {
    return new Rejection(
      431,
      'the URL and headers are too large. Send a smaller token or fewer headers, or raise limits.header_bytes_max',
    );
  }
  return new Rejection(
    400,
    `the request is not valid HTTP/1.1 (${code}). gRPC clients must use the client port`,
  );
}
