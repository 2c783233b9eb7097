/**
 * How to write a service for the client port: typed handlers for a generated definition. A handler gets a decoded request and a
 * call, and resolves with the answer or throws OperationError or StatusError. It knows nothing about HTTP/2.
 */

import type { CallerRights } from '../core/access/caller-rights.ts';
import type { Permission } from '../core/access/permission.ts';
import type { Caller } from '../core/tls/caller.ts';
import type { ItemStatus } from '../gen/kindred/v1/types.ts';

/** A generated message type (ts-proto). */
export interface MessageType<T> {
  encode(message: T): { finish(): Uint8Array };
  decode(bytes: Uint8Array): T;
}

/** A generated method definition (ts-proto `generic-definitions`). */
export interface MethodDefinition {
  readonly name: string;
  // biome-ignore lint/suspicious/noExplicitAny: the handler types below take the message types out again
  readonly requestType: MessageType<any>;
  readonly requestStream: boolean;
  // biome-ignore lint/suspicious/noExplicitAny: as above
  readonly responseType: MessageType<any>;
  readonly responseStream: boolean;
}

/** A generated service definition. */
export interface ServiceDefinition {
  readonly fullName: string;
  readonly methods: Readonly<Record<string, MethodDefinition>>;
}

/** One call, as far as a handler needs to know it. */
export interface Call {
  /** `Get`: the method's name in the proto file. */
  readonly method: string;
  /** Monotonic milliseconds. */
  readonly arrivedMs: number;
  /**
   * Monotonic milliseconds at which the answer must leave: the client's deadline, cut to the limit, minus the time for the way
   * back.
   */
  readonly deadlineMs: number;
  /** Encoded length of the request; 0 on a stream of requests. */
  readonly requestBytes: number;
  /** The client's gRPC library says that it has sent this call before, by itself. */
  readonly isRetry: boolean;
  /** Nobody waits for the answer any more. */
  readonly cancelled: boolean;
  /** The caller. `undefined`: it has shown no certificate. */
  readonly caller: Caller | undefined;
  /** The address of the client's machine. `undefined`: the connection is gone. */
  readonly address: string | undefined;
  /** What the caller may do. `undefined`: everything, because no permissions were set up. */
  readonly rights: CallerRights | undefined;
}

/** A call with a stream of answers. */
export interface StreamingCall<Response> extends Call {
  /** Sends one answer. If the client reads slowly, this returns a promise that resolves when the next answer may be sent. */
  send(response: Response): Promise<void> | undefined;
  /**
   * Whether there is room for another answer, besides those that the client has not taken and `pending` answers that are being
   * made.
   */
  hasRoomFor(pending: number): boolean;
  /** Calls back once when the client is gone or its deadline has passed. For a watch, also when the node ends it. */
  onCancel(cancelled: () => void): void;
}

/** A call with streams in both directions. Nothing is read before `resume`. */
export interface DuplexCall<Request, Response> extends Call {
  /** Receives all events of the stream. Must be called once, before anything else. */
  listen(listener: DuplexListener<Request>): void;
  pause(): void;
  resume(): void;
  /** Sends one message. False: stop until `drained`. */
  send(response: Response): boolean;
  /** Ends the call with OK after everything that was sent. */
  end(): void;
  /** Ends the call with a failure after everything that was sent. */
  fail(item: ItemStatus): void;
}

export interface DuplexListener<Request> {
  message(request: Request, bytes: number): void;
  /** The client will send nothing more. */
  halfClosed(): void;
  /** The client is gone, or its deadline has passed. Nothing more can be sent. */
  cancelled(): void;
  drained(): void;
  /** The node shuts down, or the connection is old: answer what was accepted, then end. */
  shutdown(): void;
}

type RequestOf<M extends MethodDefinition> = ReturnType<M['requestType']['decode']>;
type ResponseOf<M extends MethodDefinition> = ReturnType<M['responseType']['decode']>;

type HandlerOf<M extends MethodDefinition> = M['requestStream'] extends true
  ? (call: DuplexCall<RequestOf<M>, ResponseOf<M>>) => void
  : M['responseStream'] extends true
    ? (request: RequestOf<M>, call: StreamingCall<ResponseOf<M>>) => Promise<void>
    : (request: RequestOf<M>, call: Call) => Promise<ResponseOf<M>>;

/** A handler for every method of a definition. */
export type Handlers<D extends ServiceDefinition> = {
  readonly [M in keyof D['methods']]: HandlerOf<D['methods'][M]>;
};

/** What each method demands of its callers. The compiler refuses a service that leaves a method out. */
export type Permissions<D extends ServiceDefinition> = {
  readonly [M in keyof D['methods']]: Permission<RequestOf<D['methods'][M]>>;
};

/** A service, ready to be served. */
export interface Service {
  readonly definition: ServiceDefinition;
  // biome-ignore lint/suspicious/noExplicitAny: checked where the service was made, by `service`
  readonly handlers: Readonly<Record<string, any>>;
  /** By the names of the methods. */
  // biome-ignore lint/suspicious/noExplicitAny: as above
  readonly permissions: Readonly<Record<string, Permission<any>>>;
  /** Methods that write. Their failures say what became of the write. */
  readonly writes: ReadonlySet<string>;
  /**
   * Methods with a stream of answers that goes on until the client ends it. They do not count as work, have no maximum deadline,
   * and end with UNAVAILABLE when the node drains or their connection is old. Names as in the proto file.
   */
  readonly watches: ReadonlySet<string>;
  /** Answered even while the node drains, and not counted as work. */
  readonly alwaysOn: boolean;
}

/** Combines a definition with its handlers. `writes` and `watches` are names as in the proto file. */
export function service<D extends ServiceDefinition>(
  definition: D,
  handlers: Handlers<D>,
  permissions: Permissions<D>,
  options: {
    readonly writes?: readonly string[];
    readonly watches?: readonly string[];
    readonly alwaysOn?: boolean;
  } = {},
): Service {
  return {
    definition,
    handlers,
    permissions,
    writes: new Set(options.writes),
    watches: new Set(options.watches),
    alwaysOn: options.alwaysOn ?? false,
  };
}
