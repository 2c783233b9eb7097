/**
 * Typed handlers for generated service definitions. A handler receives a decoded request and a call. It returns the response, or
 * throws OperationError or StatusError. Handlers are independent of HTTP/2.
 */

import type { Failure } from '../core/failure.ts';
import type { Permission } from '../core/permission.ts';
import type { ItemStatus } from '../gen/kindred/v1/types.ts';
import type { Span } from '../observe/tracing/span.ts';
import type { Caller } from '../tls/core/caller.ts';
import type { CallerRights } from './core/caller-rights.ts';

/** A generated message type (ts-proto). */
export interface MessageType<T> {
  encode(message: T): { finish(): Uint8Array };
  decode(bytes: Uint8Array): T;
}

/** A generated method definition (ts-proto `generic-definitions`). */
export interface MethodDefinition {
  readonly name: string;
  // biome-ignore lint/suspicious/noExplicitAny: the handler types below recover the message types
  readonly requestType: MessageType<any>;
  readonly requestStream: boolean;
  // biome-ignore lint/suspicious/noExplicitAny: as above
  readonly responseType: MessageType<any>;
  readonly responseStream: boolean;
}

export interface ServiceDefinition {
  readonly fullName: string;
  readonly methods: Readonly<Record<string, MethodDefinition>>;
}

export interface Call {
  /** The method's name in the proto file, such as `Get`. */
  readonly method: string;
  /** Monotonic milliseconds. */
  readonly arrivedMs: number;
  /**
   * The monotonic time by which the response must be sent. It is the client's deadline, capped at the server's maximum, minus a
   * margin for delivering the response.
   */
  readonly deadlineMs: number;
  /** The encoded size of the request, or 0 for a request stream. */
  readonly requestBytes: number;
  /** True if the client's gRPC library marked this call as an automatic retry. */
  readonly isRetry: boolean;
  /** True if the client has stopped waiting for the response. */
  readonly cancelled: boolean;
  /** The caller's identity from its client certificate, or undefined if it presented no certificate. */
  readonly caller: Caller | undefined;
  /** The client's address, or undefined if the connection is closed. */
  readonly address: string | undefined;
  /** The node's port that the client connected to, or undefined if the connection is closed. */
  readonly localPort?: number | undefined;
  /** The same object for all calls on one connection. */
  readonly connection?: { readonly socket?: { readonly bytesRead: number } | undefined };
  /** The ID of the member or machine that a unary call is about, if the client named one. */
  readonly node?: string | undefined;
  /** The caller's rights, or undefined if access control is not configured, in which case everything is allowed. */
  readonly rights: CallerRights | undefined;
  /** The call's span, if it is sampled. A bidirectional stream has none. */
  readonly span?: Span | undefined;
  /** A unary handler can set a trailer for its response. */
  trailer?: readonly [name: string, value: string] | undefined;
}

export interface StreamingCall<Response> extends Call {
  /** Sends a response. Under backpressure, returns a promise that resolves when the next response may be sent. */
  send(response: Response): Promise<void> | undefined;
  /** Returns true if there is room to buffer one more response, counting unread responses and `pending` unfinished ones. */
  hasRoomFor(pending: number): boolean;
  /** Calls back once when the client disconnects, its deadline passes, or the node ends a watch. */
  onCancel(cancelled: () => void): void;
  /**
   * Keeps a watch open after its handler has returned, until it is canceled or `abort` is called. A pending handler and its wrappers
   * take a kilobyte, which matters for a method that a node serves thousands of at once.
   */
  keepOpen(stream: OpenStream): void;
  /** Ends a call that was kept open, as if its handler had thrown the error. */
  abort(error: unknown): void;
  /** The monotonic time at which the client last read part of a response, or 0 if that is unknown. */
  readonly movedMs: number;
  /** Ends the call at once and discards its unread responses. gRPC libraries report UNAVAILABLE. */
  reset(): void;
  /** Ends the call with a failure after its queued responses. The handler sees it as canceled. */
  stop(failure: Failure): void;
}

export interface OpenStream {
  /** Called once, when the call ends for any reason. */
  close(): void;
}

/** A bidirectional streaming call. No messages are read until `listen` is called. */
export interface DuplexCall<Request, Response> extends Call {
  /** Registers the listener. Must be called once, before any other method. */
  listen(listener: DuplexListener<Request>): void;
  pause(): void;
  resume(): void;
  /** Reports the memory of the received messages that are waiting for admission. The node reads less while they take too much. */
  keep(bytes: number): void;
  /** Sends a message. If this returns false, stop sending until `drained`. */
  send(response: Response): boolean;
  /** Ends the call with OK after all queued messages. */
  end(): void;
  /** Ends the call with a failure after all queued messages. */
  fail(item: ItemStatus): void;
}

export interface DuplexListener<Request> {
  /** `bytes` is the encoded size. `countedBytes` also covers the decoded objects, and is the size to admit the message with. */
  message(request: Request, bytes: number, countedBytes: number): void;
  /** Called when the client has finished sending. */
  halfClosed(): void;
  /** Called when the client disconnects or its deadline passes. Nothing more can be sent. */
  cancelled(): void;
  drained(): void;
  /** Called when the node drains or the connection reaches its maximum age. Finish the accepted operations, then end the call. */
  shutdown(): void;
}

export type RequestOf<M extends MethodDefinition> = ReturnType<M['requestType']['decode']>;
export type ResponseOf<M extends MethodDefinition> = ReturnType<M['responseType']['decode']>;

type HandlerOf<M extends MethodDefinition> = M['requestStream'] extends true
  ? (call: DuplexCall<RequestOf<M>, ResponseOf<M>>) => void
  : M['responseStream'] extends true
    ? (request: RequestOf<M>, call: StreamingCall<ResponseOf<M>>) => Promise<void>
    : (request: RequestOf<M>, call: Call) => Promise<ResponseOf<M>>;

export type Handlers<D extends ServiceDefinition> = {
  readonly [M in keyof D['methods']]: HandlerOf<D['methods'][M]>;
};

/** The permission that each method requires. Omitting a method is a compile error. */
export type Permissions<D extends ServiceDefinition> = {
  readonly [M in keyof D['methods']]: Permission<RequestOf<D['methods'][M]>>;
};

export interface Service {
  readonly definition: ServiceDefinition;
  // biome-ignore lint/suspicious/noExplicitAny: checked by `service`
  readonly handlers: Readonly<Record<string, any>>;
  // biome-ignore lint/suspicious/noExplicitAny: as above
  readonly permissions: Readonly<Record<string, Permission<any>>>;
  /** The methods that write. Their failures include a write outcome. */
  readonly writes: ReadonlySet<string>;
  /**
   * The proto names of methods that stream until the client cancels. They bypass admission control and have no maximum deadline.
   * They end with UNAVAILABLE when the node drains or their connection reaches its maximum age.
   */
  readonly watches: ReadonlySet<string>;
  /**
   * The methods in `watches` whose handlers limit their own number and memory. Their unread responses don't count toward admission
   * control, and `send` applies backpressure until the response has been written.
   */
  readonly selfLimited: ReadonlySet<string>;
  /** Tells which requests of a unary method renew a lease. They are queued and admitted separately, so that they are shed last. */
  // biome-ignore lint/suspicious/noExplicitAny: checked by `service`
  readonly renewals: Readonly<Record<string, ((request: any) => boolean) | undefined>>;
  /** True if the service bypasses admission control and keeps responding while the node drains. */
  readonly alwaysOn: boolean;
}

/** Combines a definition with its handlers. `writes` and `watches` use the method names from the proto file. */
export function service<D extends ServiceDefinition>(
  definition: D,
  handlers: Handlers<D>,
  permissions: Permissions<D>,
  options: {
    readonly writes?: readonly string[];
    readonly watches?: readonly string[];
    readonly selfLimited?: readonly string[];
    readonly renewals?: {
      readonly [M in keyof D['methods']]?: (request: RequestOf<D['methods'][M]>) => boolean;
    };
    readonly alwaysOn?: boolean;
  } = {},
): Service {
  return {
    definition,
    handlers,
    permissions,
    writes: new Set(options.writes),
    watches: new Set(options.watches),
    selfLimited: new Set(options.selfLimited),
    renewals: options.renewals ?? {},
    alwaysOn: options.alwaysOn ?? false,
  };
}
