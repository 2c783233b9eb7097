/**
 * The production network, which carries frames on gRPC streams. The peer port serves only the peer protocol's methods, as raw
 * bytes. It has no reflection, health checks or client API. `peer-link.ts` and `peer-server.ts` encode and interpret the frames.
 *
 * This module implements gRPC directly on Kindred's own HTTP/2 stack (`src/http2`), which takes little code for a single stream.
 * With grpc-js and node:http2, the overhead per message would exceed the cost of processing the frame itself (ADR 21).
 *
 * Each stream has its own TCP connection. As a result, control frames never wait behind data, and a new connection never inherits
 * the backoff or half-open state of the previous one.
 */

import type { Socket } from 'node:net';
import { status } from '@grpc/grpc-js';
import { UploadBudget } from '../core/admission/upload-window.ts';
import { hostPort } from '../core/host-port.ts';
import { type ConnectionSlots, slotOf } from '../env/connection-slots.ts';
import type { Env } from '../env/env.ts';
import { listen } from '../env/listen.ts';
import {
  type FrameStream,
  type ListenAddress,
  type Listener,
  type LookupProblem,
  type Network,
  NetworkError,
  type PeerChannel,
  peerChannels,
  type StreamAddresses,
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
import { HostNames, type ResolveName } from './host-names.ts';
import { type PeerSockets, tcpSockets } from './peer-sockets.ts';
import { UnknownCallers } from './unknown-callers.ts';

export interface GrpcNetworkOptions {
  /** The frame size limit, which must be the same on all nodes. Default 16 MiB, which fits an 8 MiB record and its overhead. */
  readonly frameBytesMax?: number;
  /**
   * `send` signals backpressure when more than this many bytes are waiting for the OS. This limits memory per peer. Default 1 MiB.
   */
  readonly sendBytesMax?: number;
  /** The HTTP/2 receive window. Default 1 MiB, the bandwidth-delay product of a 10 Gbit/s link with a 0.8 ms round trip. */
  readonly windowBytes?: number;
  /** The interval between pings. Default 10 s. */
  readonly keepaliveMs?: number;
  /** The connection is closed if a ping gets no response within this time. Default 5 s. */
  readonly keepaliveTimeoutMs?: number;
  /** How long a closed stream may keep sending queued frames before it's aborted. Default 1 s. */
  readonly closeGraceMs?: number;
  /** The maximum number of concurrent streams per connection. A node opens only one. Default 8. */
  readonly streamsPerConnectionMax?: number;
}

export interface GrpcNetworkDependencies {
  readonly env: Env;
  readonly sockets?: PeerSockets | undefined;
  /** Defaults to the system's resolver. */
  readonly resolve?: ResolveName;
  /** Limits the incoming connections. A network that only dials doesn't need it. */
  readonly slots?: ConnectionSlots;
}

/** These names are part of the protocol and must not change. */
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
/** The timeout for a connection without an open stream. */
const idleMs = 30_000;
/** No buffering is allowed beyond each stream's flow control window. */
const uploads = new UploadBudget(0);
/** Flushes as soon as the current callback returns. Waiting longer wouldn't help, because senders already batch per tick. */
const flushLater = (flush: () => void): void => process.nextTick(flush);

export class GrpcNetwork implements Network {
  readonly #env: Env;
  readonly #sockets: PeerSockets;
  readonly #names: HostNames;
  readonly #slots: ConnectionSlots | undefined;
  readonly #options: Required<GrpcNetworkOptions> & { frameBytesMax: number };
  readonly #connectionOptions: ConnectionOptions;
  readonly #streams = new Set<GrpcFrameStream>();
  readonly #listeners = new Set<Listener>();

  constructor(dependencies: GrpcNetworkDependencies, options: GrpcNetworkOptions = {}) {
    this.#env = dependencies.env;
    this.#sockets = dependencies.sockets ?? tcpSockets;
    this.#names = new HostNames(dependencies.env.timers, dependencies.resolve);
    this.#slots = dependencies.slots;
    this.#options = {
      frameBytesMax: 16 * 1024 * 1024,
      sendBytesMax: 1024 * 1024,
      windowBytes: 1024 * 1024,
      keepaliveMs: 10_000,
      keepaliveTimeoutMs: 5_000,
      closeGraceMs: 1_000,
      streamsPerConnectionMax: 8,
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

  /** Raises the frame size limit of all streams, including those that are open. */
  allowFrames(bytes: number): void {
    this.#options.frameBytesMax = Math.max(this.#options.frameBytesMax, bytes);
  }

  async listen(
    address: ListenAddress,
    accept: (channel: PeerChannel, stream: FrameStream) => void,
  ): Promise<Listener> {
    const env = this.#env;
    const accepted = new Set<GrpcFrameStream>();
    const connections = new Set<ServerConnection>();
    const unknown = new UnknownCallers();
    const serve = (stream: Http2Stream, head: RequestHead, session: Session): void => {
      unknown.openedStream(session.socket);
      const channel = channelOfRequest(stream, head);
      if (channel !== undefined) accept(channel, this.#accepted(stream, session, accepted));
    };
    const server = this.#sockets.createServer((socket, problem) => {
      if (socket.destroyed) return; // The port was full.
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
      unknown.add(socket);
      connections.add(connection);
      socket.on('close', () => connections.delete(connection));
    });
    // Track every socket, including those that haven't finished the TLS handshake.
    const sockets = new Set<Socket>();
    server.prependListener('connection', (socket) => {
      if (this.#slots?.admit(socket) === false) return;
      sockets.add(socket);
      socket.on('close', () => sockets.delete(socket));
    });
    const port = await listen(server, address).catch((cause: Error) => {
      const message = `cannot listen for peers on ${hostPort(address)}: ${cause.message}`;
      throw new NetworkError('address-unavailable', message, { cause });
    });
    let closed: Promise<void> | undefined;
    const listener: Listener = {
      port,
      close: () => {
        closed ??= new Promise((resolve) => {
          this.#listeners.delete(listener);
          for (const stream of accepted) stream.close();
          // Give streams time to finish, then destroy the remaining connections.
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
    const peer = hostPort(address);
    let lookupProblem: LookupProblem | undefined;
    const lookup = this.#names.lookupFor((problem) => {
      lookupProblem = problem;
    });
    const socket = this.#sockets.connect({ ...address, lookup });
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
      if (response.kind === 'rejection') return response.error;
      if (response.kind === 'ended') return undefined;
      const { fault, isEstablished } = connection;
      if (fault !== undefined && !isEstablished) {
        return new NetworkError('not-a-peer', `stream to ${peer}: ${fault}; ${notPeer}`);
      }
      const why = broken ?? fault ?? 'the connection was lost';
      return new NetworkError(isConnected ? 'reset' : 'unreachable', `stream to ${peer}: ${why}`);
    };
    const finished = (): void => {
      this.#streams.delete(stream);
      // The socket isn't shared, because each stream has its own connection.
      socket.destroy();
    };
    const stream = this.#keep(
      new GrpcFrameStream(
        connection.stream,
        {
          peer,
          goodbye: 'none',
          reason,
          finished,
          isConnected: () => isConnected,
          lookupProblem: () => lookupProblem,
        },
        this.#env,
        this.#options,
      ),
    );
    return stream;
  }

  /** Closes all listeners and all streams, and waits for their sockets to close. */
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
    const peer = hostPort({ host: socket.remoteAddress ?? 'a peer', port: socket.remotePort ?? 0 });
    const reason = (): NetworkError =>
      new NetworkError('reset', `stream with ${peer}: the connection was lost`);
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
          addresses: addressesOf(socket),
          impostor: (id) => this.#sockets.impostor?.(socket, id),
          trust: () => slotOf(socket)?.authenticate(),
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

/** A dual-stack listener reports IPv4 addresses in their IPv6 form. A socket that has closed reports none. */
function addressesOf({ localAddress, remoteAddress }: Socket): StreamAddresses | undefined {
  if (localAddress === undefined || remoteAddress === undefined) return undefined;
  const mapped = /^::ffff:(?=\d+\.)/;
  return { local: localAddress.replace(mapped, ''), remote: remoteAddress.replace(mapped, '') };
}

/** Returns the requested channel. If there is no such channel, rejects the call and returns `undefined`. */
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

/** The status that the accepting side has reported in its headers or trailers. */
type Response =
  | { readonly kind: 'goes-on' }
  /** The stream has ended with status OK. */
  | { readonly kind: 'ended' }
  | { readonly kind: 'rejection'; readonly error: NetworkError };

const notPeer = 'the address is not a Kindred peer port (is it the client port?)';

function responseOf(fields: readonly HeaderField[], peer: string): Response {
  const httpStatus = headerValue(fields, ':status');
  if (httpStatus !== undefined && httpStatus !== '200') {
    const text = `stream to ${peer}: HTTP status ${httpStatus}; ${notPeer}`;
    return { kind: 'rejection', error: new NetworkError('not-a-peer', text) };
  }
  const code = headerValue(fields, 'grpc-status');
  if (code === undefined) return { kind: 'goes-on' };
  if (Number(code) === status.OK) return { kind: 'ended' };
  const message = `stream to ${peer}: ${decodedMessage(headerValue(fields, 'grpc-message') ?? `status ${code}`)}`;
  return { kind: 'rejection', error: rejectionOf(Number(code), message) };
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
    return text; // The text came from another gRPC implementation, so use it as is.
  }
}
