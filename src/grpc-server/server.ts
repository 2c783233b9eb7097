/**
 * The client port: all services, health and reflection. Kindred has a listener of its own, because grpc-js limits neither the
 * number of connections nor how long one may stay silent before its first byte. `src/http2` or Node speaks HTTP/2. Plain unary
 * calls go straight to their handlers (`unary-call.ts`), and everything else goes through grpc-js.
 */

import { createServer, type Server as NetServer, type Socket } from 'node:net';
import { Server, ServerCredentials } from '@grpc/grpc-js';
import type { LimitConfig, ListenConfig, TimeoutConfig } from '../config/config.ts';
import type { ServeStream } from '../http2/server-connection.ts';
import type { Gate } from '../tls/gate.ts';
import { failureBlock } from './failure-block.ts';
import { type HandlerDependencies, handlerParts } from './handlers/handler-parts.ts';
import { unaryCalls } from './handlers/unary-call.ts';
import { Health } from './health.ts';
import { type CallRoutes, previousAttemptsHeader, type TakeUnaryCall } from './incoming-call.ts';
import type { Method } from './method.ts';
import { reflectionServices } from './reflection.ts';
import { routesOf } from './routes.ts';
import type { Service } from './service.ts';
import { grpcJsStreams } from './transports/grpc-js-stream.ts';
import { type NodeHttp2Dependencies, serveNodeHttp2 } from './transports/node-http2.ts';
import { keepaliveMs, keepaliveTimeoutMs, OwnConnections } from './transports/own-connections.ts';

/** All options except `host` and `port` come unchanged from the configuration. */
export interface ServerOptions
  extends Pick<TimeoutConfig, 'requestMs' | 'requestMsMax' | 'deadlineMarginMs'>,
    Pick<
      LimitConfig,
      | 'messageBytesMax'
      | 'headerBytesMax'
      | 'queueMsMax'
      | 'streamsPerConnectionMax'
      | 'connectionsMax'
      | 'connectionIdleMs'
      | 'connectionAgeMs'
    >,
    Pick<ListenConfig, 'http2'> {
  readonly host: string;
  /** 0: any free port. */
  readonly port: number;
}

export interface ServerDependencies extends HandlerDependencies {
  readonly services: readonly Service[];
  /** The encoded FileDescriptorSet for reflection. */
  readonly descriptors: Uint8Array;
  /** Decides which connections may enter. Without it the port takes plain text from everybody. */
  readonly gate?: Pick<Gate, 'admit'> | undefined;
}

/** The running client port. */
export interface ClientServer {
  /** The port in use. */
  readonly port: number;
  readonly requestsInFlight: number;
  readonly bytesInFlight: number;
  readonly connections: number;
  /**
   * Accepts no new work (health: NOT_SERVING; calls: UNAVAILABLE + NODE_DRAINING). Resolves when everything that was accepted has
   * been answered (true), or after `boundMs` (false). The port stays open, so that clients learn why they are refused.
   */
  drain(boundMs: number): Promise<boolean>;
  /** Closes the port and all connections. Calls in flight are cut off, so drain first. */
  close(): Promise<void>;
}

/** A connection that has sent nothing for this long after it was opened is closed. */
const silentMsMax = 10_000;
/**
 * Refused clients are asked to leave before the gate cuts their connections. Otherwise the outcome of a write on its way would be
 * unknown.
 */
const rejectedAgeMs = 2_000;
/** Answers on their way have this long before connections are cut. */
const goodbyeMs = 1_000;

/** Opens the client port. Rejects when the address cannot be bound. */
export async function startServer(
  dependencies: ServerDependencies,
  options: ServerOptions,
): Promise<ClientServer> {
  const { env, admission, services } = dependencies;
  const parts = handlerParts(dependencies, options);
  const names = services.map((each) => each.definition.fullName);
  const health = new Health(names);
  const grpc = new Server({
    'grpc.enable_channelz': 0,
    'grpc.max_concurrent_streams': options.streamsPerConnectionMax,
    'grpc.max_receive_message_length': options.messageBytesMax,
    'grpc.max_connection_idle_ms': options.connectionIdleMs,
    'grpc.keepalive_time_ms': keepaliveMs,
    'grpc.keepalive_timeout_ms': keepaliveTimeoutMs,
  });
  const healthService = health.service();
  const listed = [healthService.definition.fullName, ...names];
  const reflection = reflectionServices(dependencies.descriptors, listed);
  const unary = new Map<string, TakeUnaryCall>();
  const methods = new Map<string, Method>();
  for (const each of [...services, healthService, ...reflection]) {
    for (const { path, method, type, handle, take } of routesOf(parts, each)) {
      grpc.register(path, handle, asItIs, asItIs, type);
      methods.set(path, method);
      if (take !== undefined) unary.set(path, take);
    }
  }
  const routes: CallRoutes = {
    unary,
    rejectUnread: (request) => parts.failures.rejectUnread(methods.get(request.path), request),
  };
  const endStreamsOf = (connection: object): void => parts.rules.endStreamsOf(connection);
  const own = new OwnConnections({ env, uploads: admission.uploads, endStreamsOf }, options);
  const carrier =
    options.http2 === 'own'
      ? ownCarrier(dependencies, grpc, own, routes, options)
      : nodeCarrier(dependencies, grpc, { routes, endStreamsOf }, options);
  /** Fails every call on a rejected connection with the reason for the rejection. */
  const reject = (socket: Socket, problem: string): void => {
    const calls: ServeStream = (stream, { path, fields }) => {
      const isRetry = fields.some(({ name, value }) => name === previousAttemptsHeader && Number(value) > 0);
      stream.respond(failureBlock(parts.failures.rejectCaller(methods.get(path), problem, isRetry)), true);
    };
    own.accept(socket, calls, rejectedAgeMs);
  };
  const { gate } = dependencies;

  const sockets = new Set<Socket>();
  const listener = createServer({ noDelay: true }, (socket) => {
    sockets.add(socket);
    // HTTP/2 has a listener of its own and cleans up.
    socket.on('error', () => socket.destroy());
    const silence = env.timers.after(silentMsMax, () => {
      if (socket.bytesRead === 0) socket.destroy();
    });
    socket.on('close', () => {
      silence.cancel();
      sockets.delete(socket);
    });
    if (gate === undefined) carrier.accept(socket);
    else {
      gate.admit(socket, (admitted, problem) => {
        if (problem === undefined) carrier.accept(admitted);
        else reject(admitted, problem);
      });
    }
  });
  listener.maxConnections = options.connectionsMax;
  await listen(listener, options);
  const address = listener.address();
  const port = typeof address === 'object' && address !== null ? address.port : options.port;

  return {
    port,
    get requestsInFlight() {
      return admission.requests;
    },
    get bytesInFlight() {
      return admission.bytes;
    },
    get connections() {
      return sockets.size;
    },
    drain(boundMs) {
      health.stopServing();
      parts.rules.startDraining();
      return new Promise((resolve) => {
        const bound = env.timers.after(boundMs, () => resolve(false));
        admission.onIdle(() => {
          bound.cancel();
          resolve(true);
        });
      });
    },
    async close() {
      parts.rules.startDraining();
      health.close();
      // Resolves when the last connection is gone. tryShutdown cannot be used for this: in this version of Node, sessions count
      // as closed as soon as they are asked to close, while answers are still on their way.
      const closed = new Promise<void>((resolve) => listener.close(() => resolve()));
      carrier.shutdown();
      own.shutdown();
      await new Promise<void>((resolve) => {
        const bound = env.timers.after(goodbyeMs, resolve);
        void closed.then(() => {
          bound.cancel();
          resolve();
        });
      });
      grpc.forceShutdown();
      // Without channelz, grpc-js does not know its sessions and closes none of them.
      for (const socket of sockets) socket.destroy();
      await closed;
    },
  };
}

/** Speaks HTTP/2 on the connections that were let in. */
interface Carrier {
  accept(socket: Socket): void;
  /** Ends every connection when its calls are done. */
  shutdown(): void;
}

function ownCarrier(
  { env }: ServerDependencies,
  grpc: Server,
  own: OwnConnections,
  routes: CallRoutes,
  options: ServerOptions,
): Carrier {
  const others = grpcJsStreams(grpc, routes.rejectUnread);
  const serve = unaryCalls({ clock: env.clock, routes, others }, options);
  return { accept: (socket) => own.accept(socket, serve), shutdown: () => {} };
}

function nodeCarrier(
  { env, admission: { uploads } }: ServerDependencies,
  grpc: Server,
  calls: Pick<NodeHttp2Dependencies, 'routes' | 'endStreamsOf'>,
  options: ServerOptions,
): Carrier {
  const injector = grpc.createConnectionInjector(ServerCredentials.createInsecure());
  serveNodeHttp2(grpc, { env, uploads, ...calls }, options);
  return {
    accept: (socket) => injector.injectConnection(socket),
    shutdown: () => grpc.tryShutdown(() => {}),
  };
}

function listen(listener: NetServer, options: ServerOptions): Promise<void> {
  return new Promise((resolve, reject) => {
    listener.once('error', reject);
    listener.listen({ host: options.host, port: options.port }, () => {
      listener.off('error', reject);
      // One connection could not be accepted for lack of memory or file descriptors. The next one may succeed.
      listener.on('error', () => {});
      resolve();
    });
  });
}

/** Handlers decode requests after they have been admitted, and they return encoded answers, so that both can be counted. */
function asItIs(bytes: Buffer): Buffer {
  return bytes;
}
