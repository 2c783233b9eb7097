/**
 * The client port, including health and reflection. Kindred runs its own listener, because grpc-js can't limit the number of
 * connections or time out a connection that never sends a byte. HTTP/2 is handled by `src/http2` or node:http2. With `src/http2`,
 * plain unary calls and watches go straight to their handlers (`unary-call.ts`). All other calls go through grpc-js.
 */

import { type AddressInfo, createServer, type Server as NetServer, type Socket } from 'node:net';
import { Server, ServerCredentials } from '@grpc/grpc-js';
import type { LimitConfig, ListenConfig } from '../config/config.ts';
import type { Failure } from '../core/failure.ts';
import { ConnectionSlots } from '../env/connection-slots.ts';
import { listen } from '../env/listen.ts';
import type { ListenAddress } from '../env/network.ts';
import type { ServeStream } from '../http2/server-connection.ts';
import type { Gate } from '../tls/gate.ts';
import { CallAuthenticator } from './call-authenticator.ts';
import type { CallRulesOptions } from './call-rules.ts';
import { failCallSpan, startCallSpan } from './call-span.ts';
import { failureBlock } from './failure-block.ts';
import type { PlainCallLimits } from './grpc-protocol.ts';
import { type HandlerDependencies, type HandlerParts, handlerParts } from './handlers/handler-parts.ts';
import { unaryCalls } from './handlers/unary-call.ts';
import { Health } from './health.ts';
import {
  type CallRoutes,
  previousAttemptsHeader,
  type TakeStreamCall,
  type TakeUnaryCall,
} from './incoming-call.ts';
import { reflectionServices } from './reflection.ts';
import { type Route, routesOf } from './routes.ts';
import type { Service } from './service.ts';
import { addressedStreams } from './transports/addressed-streams.ts';
import { authenticatedStreams } from './transports/authenticated-streams.ts';
import { intakeInterceptor } from './transports/grpc-js-intake.ts';
import { grpcJsStreams } from './transports/grpc-js-stream.ts';
import { InProcessTransport } from './transports/in-process.ts';
import { type NodeHttp2Dependencies, raiseHeaderLimits, serveNodeHttp2 } from './transports/node-http2.ts';
import {
  keepaliveMs,
  keepaliveTimeoutMs,
  OwnConnections,
  type OwnConnectionsOptions,
} from './transports/own-connections.ts';

/** All options except `host` and `port` come unchanged from the configuration. */
export interface ServerOptions
  extends CallRulesOptions,
    OwnConnectionsOptions,
    Pick<LimitConfig, 'messageBytesMax' | 'queueMsMax'>,
    Pick<ListenConfig, 'http2'>,
    ListenAddress {}

export interface ServerDependencies extends HandlerDependencies {
  readonly services: readonly Service[];
  /** The encoded FileDescriptorSet for reflection. */
  readonly descriptors: Uint8Array;
  /** Authenticates new connections. If unset, the port accepts plaintext from any client. */
  readonly gate?: Pick<Gate, 'admit'> | undefined;
  /** The node's `ProbeResponse.identity`. If unset, the port rejects every call that names a node. */
  readonly identity?: number | undefined;
  /** Returns the cluster's UID. While there is none, the port serves calls that name any cluster. */
  readonly clusterUid?: (() => string | undefined) | undefined;
  /** Decides the health of the services. By default, they are healthy until the port drains. */
  readonly isReady?: (() => boolean) | undefined;
  /** If set, the port serves only health checks, and fails all other calls with the result. */
  readonly unavailable?: () => Failure;
  /** Limits the connections. By default, the limit is `connectionsMax`. */
  readonly slots?: ConnectionSlots;
}

export interface ClientServer {
  readonly port: number;
  readonly requestsInFlight: number;
  readonly bytesInFlight: number;
  readonly connections: number;
  /** The entry point for the HTTP API. The simulator's client port has none. */
  readonly inProcess?: InProcessTransport;
  /** Serves a connection that another process accepted. */
  adopt?(socket: Socket): void;
  /**
   * Stops accepting work: health reports NOT_SERVING, and calls fail with UNAVAILABLE and NODE_DRAINING. Resolves to true when all
   * accepted calls have finished, or to false after `boundMs`. The port stays open, so that clients can see why they are rejected.
   */
  drain(boundMs: number): Promise<boolean>;
  /** Closes the port and all connections. This aborts in-flight calls, so drain first. */
  close(): Promise<void>;
}

/** The time limit for a new connection to send its first byte. */
const silentMsMax = 10_000;
/**
 * How long a rejected connection stays open before it gets a GOAWAY. The GOAWAY must arrive before `gate` closes the connection, or
 * an in-flight write would have an unknown outcome.
 */
const rejectedAgeMs = 2_000;
/** The grace period for in-flight responses before connections are closed. */
const goodbyeMs = 1_000;

/** Opens the client port. Rejects if the address can't be bound. */
export async function startServer(
  dependencies: ServerDependencies,
  options: ServerOptions,
): Promise<ClientServer> {
  const { env, admission, services } = dependencies;
  const parts = handlerParts(dependencies, options);
  const names = services.map((each) => each.definition.fullName);
  const health = new Health(env, names, dependencies.isReady);
  const limits = { env, memory: parts.memory, messageBytesMax: options.messageBytesMax };
  const grpc = new Server({
    interceptors: [intakeInterceptor(limits, (request) => routes.rejectUnread(request))],
    'grpc.enable_channelz': 0,
    'grpc.max_concurrent_streams': options.streamsPerConnectionMax,
    'grpc.max_connection_idle_ms': options.connectionIdleMs,
    'grpc.keepalive_time_ms': keepaliveMs,
    'grpc.keepalive_timeout_ms': keepaliveTimeoutMs,
  });
  const healthService = health.service();
  const listed = [healthService.definition.fullName, ...names];
  const reflection = reflectionServices(dependencies.descriptors, listed);
  const byPath = new Map<string, Route>();
  for (const each of [...services, healthService, ...reflection]) {
    for (const route of routesOf(parts, each)) {
      const { path, type, handle } = route;
      grpc.register(path, handle, passThrough, passThrough, type);
      byPath.set(path, route);
    }
  }
  const routes: CallRoutes = {
    ...plainRoutes(byPath),
    rejectUnread(request) {
      const method = byPath.get(request.path)?.method;
      const rejection = parts.failures.rejectUnread(method, request);
      if (method?.alwaysOn !== true) {
        const name = method?.fullName ?? '_OTHER';
        failCallSpan(startCallSpan(parts.tracer, name, request.carrier, env.clock.monotonicMs()), rejection);
      }
      return rejection;
    },
  };
  const endStreamsOf = (connection: object): void => parts.rules.endStreamsOf(connection);
  const own = new OwnConnections({ env, uploads: admission.uploads, endStreamsOf }, options);
  const authenticator = new CallAuthenticator(parts, byPath);
  const identity = String(dependencies.identity);
  const addressee = { ...dependencies, identity, routes: byPath, failures: parts.failures };
  const carrier =
    options.http2 === 'own'
      ? ownCarrier(dependencies, grpc, own, { routes, authenticator, addressee }, limits)
      : nodeCarrier(dependencies, grpc, { routes, authenticator, addressee, endStreamsOf }, options);
  const accept = (socket: Socket): void => {
    // A connection needs no token if permissions aren't enforced, or if its certificate identifies the caller.
    authenticator.authenticate({ connection: { socket }, shown: { authorization: undefined } });
    carrier.accept(socket);
  };
  const {
    gate,
    slots = new ConnectionSlots({ timers: env.timers, connectionsMax: () => options.connectionsMax }),
  } = dependencies;

  const sockets = new Set<Socket>();
  const listener = createServer({ noDelay: true }, (socket) => {
    if (!slots.admit(socket)) return;
    sockets.add(socket);
    // The HTTP/2 layer has its own error listener, which cleans up.
    socket.on('error', () => socket.destroy());
    const silence = env.timers.after(silentMsMax, () => {
      if (socket.bytesRead === 0) socket.destroy();
    });
    socket.on('close', () => {
      silence.cancel();
      sockets.delete(socket);
    });
    if (gate === undefined) accept(socket);
    else {
      gate.admit(socket, (admitted, problem) => {
        if (problem === undefined) accept(admitted);
        else own.accept(admitted, rejectedCalls(parts, byPath, problem), rejectedAgeMs);
      });
    }
  });
  await listen(listener, options);

  return {
    port: (listener.address() as AddressInfo).port,
    adopt: (socket) => void listener.emit('connection', socket),
    inProcess: new InProcessTransport({ ...dependencies, parts, authenticator }, byPath, options),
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
      // Resolves when the last connection has closed. tryShutdown doesn't work for this: in this version of Node, a session counts
      // as closed as soon as it starts closing, while responses are still in flight.
      const closed = closeListener(listener, sockets);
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
      // Without channelz, grpc-js doesn't track its sessions and can't close them.
      for (const socket of sockets) socket.destroy();
      await closed;
    },
  };
}

/** Returns the methods that can bypass grpc-js. */
function plainRoutes(byPath: ReadonlyMap<string, Route>): Pick<CallRoutes, 'unary' | 'streams'> {
  const unary = new Map<string, TakeUnaryCall>();
  const streams = new Map<string, TakeStreamCall>();
  for (const [path, { method, take, takeStream }] of byPath) {
    if (take !== undefined) unary.set(path, take);
    if (takeStream !== undefined && method.selfLimited === true) streams.set(path, takeStream);
  }
  return { unary, streams };
}

/** Fails every call on a rejected connection with the reason for the rejection. */
function rejectedCalls(
  { failures }: HandlerParts,
  byPath: ReadonlyMap<string, Route>,
  problem: string,
): ServeStream {
  return (stream, { path, fields }) => {
    const isRetry = fields.some(({ name, value }) => name === previousAttemptsHeader && Number(value) > 0);
    stream.respond(
      failureBlock(
        failures.rejectCaller(byPath.get(path)?.method, { kind: 'unauthenticated', problem }, isRetry),
      ),
      true,
    );
  };
}

/** The HTTP/2 implementation that serves a connection once it has been accepted. */
interface Carrier {
  accept(socket: Socket): void;
  /** Closes each connection after its calls finish. */
  shutdown(): void;
}

function ownCarrier(
  { env }: ServerDependencies,
  grpc: Server,
  own: OwnConnections,
  { routes, authenticator, addressee }: Pick<NodeHttp2Dependencies, 'routes' | 'authenticator' | 'addressee'>,
  limits: PlainCallLimits,
): Carrier {
  const others = grpcJsStreams(grpc, routes.rejectUnread);
  const serve = addressedStreams(
    addressee,
    authenticatedStreams(authenticator, unaryCalls({ clock: env.clock, routes, others }, limits)),
  );
  return { accept: (socket) => own.accept(socket, serve), shutdown: () => {} };
}

function nodeCarrier(
  { env, admission: { uploads } }: ServerDependencies,
  grpc: Server,
  calls: Pick<NodeHttp2Dependencies, 'routes' | 'authenticator' | 'addressee' | 'endStreamsOf'>,
  options: ServerOptions,
): Carrier {
  raiseHeaderLimits(grpc);
  const injector = grpc.createConnectionInjector(ServerCredentials.createInsecure());
  serveNodeHttp2(grpc, { env, uploads, ...calls }, options);
  return {
    accept: (socket) => injector.injectConnection(socket),
    shutdown: () => grpc.tryShutdown(() => {}),
  };
}

/** Resolves when the port and its connections have closed. The listener doesn't count the connections that were adopted. */
function closeListener(listener: NetServer, sockets: ReadonlySet<Socket>): Promise<unknown> {
  return Promise.all([
    new Promise((resolve) => listener.close(resolve)),
    ...[...sockets].map((socket) => new Promise((resolve) => socket.once('close', resolve))),
  ]);
}

/**
 * The identity codec for grpc-js. Handlers decode requests after admission and encode their own responses, so that admission
 * control can count the size of both.
 */
function passThrough(bytes: Buffer): Buffer {
  return bytes;
}
