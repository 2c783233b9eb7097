/**
 * The real network: frames on gRPC streams. The peer port serves raw bytes under the methods of the peer protocol, and nothing
 * else: no reflection, no health, no client API. `peer-link.ts` and `peer-server.ts` handle encoding and meaning.
 *
 * It uses Kindred's own HTTP/2 (`src/http2`) and speaks gRPC itself, which takes little code for one stream of messages. What
 * grpc-js and node:http2 do for each message costs more than one of these frames (ADR 21).
 *
 * Each stream has a connection of its own. So control frames never wait behind data in one TCP connection, and a new connection
 * never inherits the backoff or the half-dead state of the one before.
 */

import type { Server, Socket } from 'node:net';
import { status } from '@grpc/grpc-js';
import { UploadBudget } from '../core/admission/upload-window.ts';
import type { Env } from '../env/env.ts';
import {
  type FrameStream,
  type Listener,
  type Network,
  NetworkError,
  type PeerChannel,
  peerChannels,
} from '../env/network.ts';
import { ClientConnection } from '../http2/client-connection.ts';
import type { ConnectionOptions } from '../http2/connection.ts';
import type { HeaderField } from '../http2/header-field.ts';
import { encodeFields } from '../http2/hpack-encoder.ts';
import type { RequestHead } from '../http2/request-head.ts';
import { ServerConnection } from '../http2/server-connection.ts';
import type { Http2Stream, Session } from '../http2/stream.ts';
import { tlsFailureText } from '../tls/tls-failure.ts';
import { connectionText } from './connection-text.ts';
import { GrpcFrameStream } from './frame-stream.ts';
import { type PeerSockets, tcpSockets } from './peer-sockets.ts';

/** Limits of the real network. */
export interface GrpcNetworkOptions {
  /** The largest frame in bytes. Must be equal on all nodes. Default 16 MiB: an 8 MiB record, and what surrounds it. */
  readonly frameBytesMax?: number;
  /**
   * `send` asks for a pause above this many bytes that the operating system has not taken yet. Default 1 MiB. More would cost
   * memory for each peer.
   */
  readonly sendBytesMax?: number;
  /** HTTP/2 receive window in bytes. Default 1 MiB: bandwidth x delay of 10 Gbit/s and 0.8 ms. */
  readonly windowBytes?: number;
  /** How often a connection is pinged. Default 10 s. */
  readonly keepaliveMs?: number;
  /** An unanswered ping breaks the connection after this long. Default 5 s. */
  readonly keepaliveTimeoutMs?: number;
  /** How long a closed stream may take to send what was queued. After that it is cut off. Default 1 s. */
  readonly closeGraceMs?: number;
  /** The most streams at once on one connection. A node opens one. Default 8. */
  readonly streamsPerConnectionMax?: number;
  /** The most accepted connections of one port. More are closed at once. Default 10,000: those of 2,000 other nodes. */
  readonly connectionsMax?: number;
}

/** These names are part of the protocol and may not change. */
const methodPaths: Readonly<Record<PeerChannel, string>> = {
  data: '/kindred.peer.v1.ReplicaService/Exchange',
  background: '/kindred.peer.v1.BackgroundService/Exchange',
  control: '/kindred.peer.v1.MembershipService/Heartbeat',
  gossip: '/kindred.peer.v1.MembershipService/Gossip',
  joining: '/kindred.peer.v1.JoiningService/Wait',
};
const channelOfPath: ReadonlyMap<string, PeerChannel> = new Map(
  peerChannels.map((channel) => [methodPaths[channel], channel]),
);

const contentType = ['content-type', 'application/grpc+proto'] as const;
const responseHeading = encodeFields([[':status', '200'], contentType]);
const okTrailers = encodeFields([['grpc-status', '0']]);
/** Frames up to this size are received in one piece. */
const http2FrameBytesMax = 64 * 1024;
/** A connection without an open stream ends after this. */
const idleMs = 30_000;
/** Nothing is sent ahead of its reader beyond the window of each stream. */
const uploads = new UploadBudget(0);
/** Right after the code that runs now, because the senders have already gathered everything of one tick. */
const flushLater = (flush: () => void): void => process.nextTick(flush);

/** Implements `Network` with gRPC over TCP, or over other sockets. */
export class GrpcNetwork implements Network {
  readonly #env: Env;
  readonly #sockets: PeerSockets;
  readonly #options: Required<GrpcNetworkOptions>;
  readonly #connectionOptions: ConnectionOptions;
  readonly #streams = new Set<GrpcFrameStream>();
  readonly #listeners = new Set<Listener>();

  constructor(
    dependencies: { readonly env: Env; readonly sockets?: PeerSockets | undefined },
    options: GrpcNetworkOptions = {},
  ) {
    this.#env = dependencies.env;
    this.#sockets = dependencies.sockets ?? tcpSockets;
    this.#options = {
      frameBytesMax: 16 * 1024 * 1024,
      sendBytesMax: 1024 * 1024,
      windowBytes: 1024 * 1024,
      keepaliveMs: 10_000,
      keepaliveTimeoutMs: 5_000,
      closeGraceMs: 1_000,
      streamsPerConnectionMax: 8,
      connectionsMax: 10_000,
      ...options,
    };
    const { windowBytes, keepaliveMs, keepaliveTimeoutMs, closeGraceMs, streamsPerConnectionMax } =
      this.#options;
    this.#connectionOptions = {
      streamsMax: streamsPerConnectionMax,
      streamWindow: windowBytes,
      frameBytesMax: http2FrameBytesMax,
      idleMs,
      ageGraceMs: closeGraceMs,
      keepaliveMs,
      keepaliveTimeoutMs,
    };
  }

  async listen(
    address: { readonly host: string; readonly port: number },
    accept: (channel: PeerChannel, stream: FrameStream) => void,
  ): Promise<Listener> {
    const env = this.#env;
    const accepted = new Set<GrpcFrameStream>();
    const connections = new Set<ServerConnection>();
    const serve = (stream: Http2Stream, head: RequestHead, session: Session): void => {
      const channel = channelOfRequest(stream, head);
      if (channel !== undefined) accept(channel, this.#accepted(stream, session, accepted));
    };
    const server = this.#sockets.createServer((socket, problem) => {
      socket.on('error', () => socket.destroy());
      const connection = new ServerConnection(
        {
          env,
          socket,
          uploads,
          flushLater,
          serve: problem === undefined ? serve : (stream) => decline(stream, status.UNAUTHENTICATED, problem),
        },
        this.#connectionOptions,
      );
      connections.add(connection);
      socket.on('close', () => connections.delete(connection));
    });
    // Includes sockets that cannot be used yet.
    const sockets = new Set<Socket>();
    server.on('connection', (socket) => {
      sockets.add(socket);
      socket.on('close', () => sockets.delete(socket));
    });
    server.maxConnections = this.#options.connectionsMax;
    const port = await listening(server, address);
    let closed: Promise<void> | undefined;
    const listener: Listener = {
      port,
      close: () => {
        closed ??= new Promise((resolve) => {
          this.#listeners.delete(listener);
          for (const stream of accepted) stream.close();
          // Streams have time to finish. Connections that are held open longer are cut.
          const force = env.timers.after(this.#options.closeGraceMs, () => {
            for (const socket of sockets) socket.destroy();
          });
          server.close(() => {
            force.cancel();
            resolve();
          });
          for (const connection of connections) connection.shutdown('shutdown');
        });
        return closed;
      },
    };
    this.#listeners.add(listener);
    return listener;
  }

  dial(address: { readonly host: string; readonly port: number }, channel: PeerChannel): FrameStream {
    const peer = target(address);
    const socket = this.#sockets.connect(address);
    let isConnected = false;
    let broken: string | undefined;
    socket.on('connect', () => {
      isConnected = true;
    });
    socket.on('error', (error: NodeJS.ErrnoException) => {
      const wallMs = this.#env.clock.wallMicros() / 1000;
      broken ??= tlsFailureText(error, wallMs) ?? connectionText([error.code, error.message].join(' '));
    });
    let response: Response = { kind: 'goes-on' };
    const connection = new ClientConnection(
      {
        env: this.#env,
        socket,
        uploads,
        flushLater,
        request: [
          [':method', 'POST'],
          [':scheme', 'http'],
          [':path', methodPaths[channel]],
          [':authority', peer],
          contentType,
          ['te', 'trailers'],
        ],
        onHeaders: (fields) => {
          if (response.kind === 'goes-on') response = responseOf(fields, peer);
        },
      },
      this.#connectionOptions,
    );
    const reason = (): NetworkError | undefined => {
      if (response.kind === 'refusal') return response.error;
      if (response.kind === 'ended') return undefined;
      const { fault, isEstablished } = connection;
      if (fault !== undefined && !isEstablished) {
        return new NetworkError('not-a-peer', `stream to ${peer}: ${fault}; ${notPeer}`);
      }
      const why = broken ?? fault ?? 'the connection broke';
      return new NetworkError(isConnected ? 'reset' : 'unreachable', `stream to ${peer}: ${why}`);
    };
    const finished = (): void => {
      this.#streams.delete(stream);
      // Every attempt has its own socket.
      socket.destroy();
    };
    const stream = this.#keep(
      new GrpcFrameStream(
        connection.stream,
        { peer, goodbye: 'none', reason, finished },
        this.#env,
        this.#options,
      ),
    );
    return stream;
  }

  /** Closes all listeners and all streams, and waits for their sockets. */
  async close(): Promise<void> {
    for (const stream of this.#streams) stream.close();
    await Promise.all([...this.#listeners].map((listener) => listener.close()));
    await Promise.all([...this.#streams].map((stream) => stream.closed()));
  }

  #keep(stream: GrpcFrameStream): GrpcFrameStream {
    this.#streams.add(stream);
    return stream;
  }

  #accepted(http2Stream: Http2Stream, { socket }: Session, among: Set<GrpcFrameStream>): GrpcFrameStream {
    const peer = `${socket.remoteAddress ?? 'a peer'}:${socket.remotePort ?? '?'}`;
    const reason = (): NetworkError => new NetworkError('reset', `stream with ${peer}: the connection broke`);
    const finished = (): void => {
      this.#streams.delete(stream);
      among.delete(stream);
    };
    const stream = this.#keep(
      new GrpcFrameStream(
        http2Stream,
        {
          peer,
          goodbye: okTrailers,
          reason,
          finished,
          impostor: (id) => this.#sockets.impostor?.(socket, id),
        },
        this.#env,
        this.#options,
      ),
    );
    among.add(stream);
    http2Stream.respond(responseHeading, false);
    return stream;
  }
}

/** The port on which `server` listens. Rejects with NetworkError if the address is not available. */
function listening(
  server: Server,
  address: { readonly host: string; readonly port: number },
): Promise<number> {
  return new Promise((resolve, reject) => {
    const decline = (error: Error): void => {
      const message = `cannot listen for peers on ${target(address)}: ${error.message}`;
      reject(new NetworkError('address-unavailable', message, { cause: error }));
    };
    server.once('error', decline);
    server.listen(address.port, address.host, () => {
      server.off('error', decline);
      // Once the server listens, errors concern single connections, which report them themselves.
      server.on('error', () => {});
      const bound = server.address();
      resolve(typeof bound === 'object' && bound !== null ? bound.port : address.port);
    });
  });
}

/** The requested channel. If there is none, this answers the call itself. */
function channelOfRequest(stream: Http2Stream, { fields, path }: RequestHead): PeerChannel | undefined {
  if (headerValue(fields, 'content-type')?.startsWith('application/grpc') !== true) {
    stream.respond(encodeFields([[':status', '415']]), true);
    return undefined;
  }
  const channel = channelOfPath.get(path);
  if (channel !== undefined) return channel;
  decline(stream, status.UNIMPLEMENTED, `The peer port does not implement ${path}`);
  return undefined;
}

function decline(stream: Http2Stream, code: status, message: string): void {
  const rejection = encodeFields([
    [':status', '200'],
    contentType,
    ['grpc-status', String(code)],
    ['grpc-message', encodeURI(message)],
  ]);
  stream.respond(rejection, true);
}

/** What the accepting side has sent besides frames. */
type Response =
  | { readonly kind: 'goes-on' }
  /** The stream has ended with the status OK. */
  | { readonly kind: 'ended' }
  | { readonly kind: 'refusal'; readonly error: NetworkError };

const notPeer = 'what answers there is not a Kindred peer port (is it the client port?)';

/** What headers or trailers mean. */
function responseOf(fields: readonly HeaderField[], peer: string): Response {
  const httpStatus = headerValue(fields, ':status');
  if (httpStatus !== undefined && httpStatus !== '200') {
    const text = `stream to ${peer}: HTTP status ${httpStatus}; ${notPeer}`;
    return { kind: 'refusal', error: new NetworkError('not-a-peer', text) };
  }
  const code = headerValue(fields, 'grpc-status');
  if (code === undefined) return { kind: 'goes-on' };
  if (Number(code) === status.OK) return { kind: 'ended' };
  const message = `stream to ${peer}: ${decodedMessage(headerValue(fields, 'grpc-message') ?? `status ${code}`)}`;
  return { kind: 'refusal', error: rejectionOf(Number(code), message) };
}

function rejectionOf(code: number, message: string): NetworkError {
  switch (code) {
    case status.UNIMPLEMENTED:
      return new NetworkError('not-a-peer', `${message}; ${notPeer}`);
    case status.RESOURCE_EXHAUSTED:
      return new NetworkError('frame-too-large', message);
    default:
      return new NetworkError('reset', message);
  }
}

function headerValue(fields: readonly HeaderField[], name: string): string | undefined {
  return fields.find((field) => field.name === name)?.value;
}

function decodedMessage(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // made by somebody else, and good enough as it is
  }
}

function target({ host, port }: { readonly host: string; readonly port: number }): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}
