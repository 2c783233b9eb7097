/**
 * The client port of a simulated node. It emulates gRPC in memory, including trailers, deadlines, cancellation and broken
 * connections, in front of the real handlers and encoding.
 */

import { EventEmitter } from 'node:events';
import {
  type handleBidiStreamingCall,
  type handleServerStreamingCall,
  type handleUnaryCall,
  Metadata,
  type StatusObject,
} from '@grpc/grpc-js';
import { handlerParts } from '../../../src/grpc-server/handlers/handler-parts.ts';
import { type Route, routesOf } from '../../../src/grpc-server/routes.ts';
import type { OpenClientPort } from '../../../src/node/node-overrides.ts';
import type { EventOwner } from '../kernel/scheduler.ts';
import type { SimulatedClock } from '../kernel/simulated-clock.ts';

/** Callbacks for the client side of a call. Each runs during one of the node's events. */
export interface CallListener {
  message(bytes: Uint8Array): void;
  /** Called when the call ends. `status` is `undefined` for OK. */
  ended(status: StatusObject | undefined): void;
}

/** The server side of a call, as grpc-js would pass it to a handler. */
export class ServerCall extends EventEmitter {
  readonly metadata: Metadata = new Metadata();
  readonly request: Buffer;
  /** The part of the underlying HTTP/2 stream that the handlers use. */
  readonly call: { readonly stream: { writableEnded: boolean; close: () => void; session?: object } };
  cancelled = false;
  readonly #deadlineEpochMs: number;
  readonly #listener: CallListener;
  #paused = true;
  #inbox: (Buffer | undefined)[] = [];
  #over = false;
  /** Set while the client isn't reading. One unsent message fills all buffers. */
  #asleep: { unsent: (() => void) | undefined } | undefined;

  constructor(request: Buffer, deadlineEpochMs: number, listener: CallListener) {
    super();
    this.request = request;
    this.#deadlineEpochMs = deadlineEpochMs;
    this.#listener = listener;
    this.call = { stream: { writableEnded: false, close: () => this.cancel() } };
  }

  getDeadline(): number {
    return this.#deadlineEpochMs;
  }

  // ---- from the handler ----

  write(message: Uint8Array, written: () => void): boolean {
    if (this.#asleep !== undefined) {
      this.#asleep.unsent = () => {
        if (!this.#over) this.#listener.message(message);
        written();
      };
      return false;
    }
    if (!this.#over) this.#listener.message(message);
    // The socket accepts the message and buffers it until the client reads it.
    queueMicrotask(written);
    return true;
  }

  end(): void {
    this.#finish(undefined);
  }

  override emit(event: string | symbol, ...args: unknown[]): boolean {
    if (event !== 'error') return super.emit(event, ...args);
    this.#finish(args[0] as StatusObject);
    return true;
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.#deliver();
  }

  override on(event: string | symbol, listener: (...args: never[]) => void): this {
    super.on(event, listener as (...args: unknown[]) => void);
    // As with any Node.js stream, adding a data listener starts the flow.
    if (event === 'data') this.resume();
    return this;
  }

  // ---- from the network ----

  sleep(): void {
    this.#asleep = { unsent: undefined };
  }

  /** Delivers all queued messages to the client, and returns their number. */
  wake(): number {
    const asleep = this.#asleep;
    let waiting = 0;
    while (asleep?.unsent !== undefined) {
      const { unsent } = asleep;
      asleep.unsent = undefined;
      waiting++;
      // The sender immediately writes its next message, if any.
      unsent();
    }
    this.#asleep = undefined;
    return waiting;
  }

  response(error: Partial<StatusObject> | null, message: Uint8Array | null | undefined): void {
    if (this.#over) return;
    if (error === null && message !== null && message !== undefined) this.#listener.message(message);
    this.#finish(error === null ? undefined : (error as StatusObject));
  }

  receive(message: Buffer | undefined): void {
    this.#inbox.push(message);
    this.#deliver();
  }

  /** Cancels the call because the client disconnected or its deadline passed. */
  cancel(): void {
    if (this.#over) return;
    this.#over = true;
    this.cancelled = true;
    this.call.stream.writableEnded = true;
    super.emit('cancelled');
  }

  #deliver(): void {
    while (!this.#paused && !this.#over) {
      if (this.#inbox.length === 0) return;
      const message = this.#inbox.shift();
      if (message === undefined) super.emit('end');
      else super.emit('data', message);
    }
  }

  #finish(status: StatusObject | undefined): void {
    if (this.#over) return;
    this.#over = true;
    this.call.stream.writableEnded = true;
    this.#listener.ended(status);
    // grpc-js emits this at the end of every call, even a successful one.
    super.emit('cancelled');
  }
}

/** The client port of one process. */
export class SimulatedClientPort {
  readonly owner: EventOwner;
  readonly #routes: ReadonlyMap<string, Route>;
  readonly #clock: SimulatedClock;
  readonly #calls = new Set<ServerCall>();
  readonly #breakListeners = new Set<() => void>();

  constructor(owner: EventOwner, clock: SimulatedClock, routes: ReadonlyMap<string, Route>) {
    this.owner = owner;
    this.#clock = clock;
    this.#routes = routes;
  }

  /** Starts a call. `timeoutMs` comes from the client's header. */
  begin(
    path: string,
    request: Buffer,
    options: {
      readonly timeoutMs: number;
      readonly attempts: number;
      readonly token?: string | undefined;
      readonly node?: string | undefined;
    },
    listener: CallListener,
  ): ServerCall {
    const route = this.#routes.get(path);
    if (route === undefined) throw new Error(`the node has no method ${path}`);
    // grpc-js computes the deadline from the server's wall clock.
    const call = new ServerCall(request, this.#clock.wallMicros() / 1000 + options.timeoutMs, {
      message: (bytes) => listener.message(bytes),
      ended: (status) => {
        this.#calls.delete(call);
        listener.ended(status);
      },
    });
    this.#calls.add(call);
    // The handlers cache a caller's rights by connection, so two processes must not share one.
    call.call.stream.session = this;
    if (options.token !== undefined) call.metadata.set('authorization', `Bearer ${options.token}`);
    if (options.node !== undefined) call.metadata.set('kindred-node', options.node);
    if (options.attempts > 0) call.metadata.set('grpc-previous-rpc-attempts', String(options.attempts));
    switch (route.type) {
      case 'unary':
        (route.handle as handleUnaryCall<Buffer, Buffer>)(call as never, (error, message) =>
          call.response(error as StatusObject | null, message),
        );
        break;
      case 'serverStream':
        (route.handle as handleServerStreamingCall<Buffer, Buffer>)(call as never);
        break;
      case 'bidi':
        (route.handle as handleBidiStreamingCall<Buffer, Buffer>)(call as never);
        break;
    }
    return call;
  }

  /** Registers a callback for when the open connections break. Returns a function that unregisters it. */
  onBreak(listener: () => void): () => void {
    this.#breakListeners.add(listener);
    return () => this.#breakListeners.delete(listener);
  }

  /** Closes the port and breaks its connections. If the node is alive, its calls are canceled too. */
  close(node: 'alive' | 'dead'): void {
    for (const listener of [...this.#breakListeners]) listener();
    this.#breakListeners.clear();
    if (node === 'alive') for (const call of [...this.#calls]) call.cancel();
    this.#calls.clear();
  }
}

/** Returns a port opener for one process. `opened` is called when the port opens and closes. */
export function clientPortOpener(
  owner: EventOwner,
  clock: SimulatedClock,
  opened: (port: SimulatedClientPort | undefined) => void,
): OpenClientPort {
  return async (dependencies, options) => {
    const parts = handlerParts(dependencies, options);
    const { admission } = parts;
    const routes = new Map<string, Route>();
    for (const service of dependencies.services) {
      for (const route of routesOf(parts, service)) routes.set(route.path, route);
    }
    const port = new SimulatedClientPort(owner, clock, routes);
    opened(port);
    const { timers } = dependencies.env;
    return {
      port: options.port,
      get requestsInFlight() {
        return admission.requests;
      },
      get bytesInFlight() {
        return admission.bytes;
      },
      connections: 0,
      drain(boundMs) {
        parts.rules.startDraining();
        return new Promise((resolve) => {
          const bound = timers.after(boundMs, () => resolve(false));
          admission.onIdle(() => {
            bound.cancel();
            resolve(true);
          });
        });
      },
      async close() {
        parts.rules.startDraining();
        opened(undefined);
        port.close('alive');
      },
    };
  };
}
