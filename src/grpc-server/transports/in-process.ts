/**
 * Runs calls that arrive through another protocol in this process, such as HTTP. They enter the same handlers as gRPC calls, so they
 * share the queue, admission control, deadlines, access control, metrics and draining.
 */

import { type StatusObject, status } from '@grpc/grpc-js';
import { grouped } from '../../core/failure.ts';
import type { Env, Timer } from '../../env/env.ts';
import { ErrorDetail, ErrorReason, WriteOutcome } from '../../gen/kindred/v1/types.ts';
import type { CallAuthenticator } from '../call-authenticator.ts';
import type { CallFailuresDependencies } from '../call-failures.ts';
import { whenVerified } from '../caller-access.ts';
import type { HandlerParts } from '../handlers/handler-parts.ts';
import type {
  CallStream,
  IncomingCall,
  IncomingStreamCall,
  IncomingUnaryCall,
  PresentedCredentials,
} from '../incoming-call.ts';
import type { Route } from '../routes.ts';
import { RpcError } from '../rpc-error.ts';

/**
 * The outer request that caused a call, such as an HTTP request. The call's responses count toward admission control until that
 * request is over.
 */
export interface CallOrigin extends IncomingCall {
  readonly protocol: 'http';
  /** True once the response has been sent or the client has disconnected. */
  readonly isOver: boolean;
  readonly stream: CallStream;
  /** Adds a listener that is called when `isOver` becomes true. */
  onceOver(listener: () => void): void;
}

interface Dependencies extends Pick<CallFailuresDependencies, 'env' | 'rejected' | 'reportIncident'> {
  readonly parts: Pick<HandlerParts, 'access' | 'admission' | 'rules' | 'untaken'>;
  readonly authenticator: CallAuthenticator;
}

export class InProcessTransport {
  readonly #dependencies: Dependencies;
  readonly #routes: ReadonlyMap<string, Route>;
  readonly #messageBytesMax: number;

  constructor(
    dependencies: Dependencies,
    routes: ReadonlyMap<string, Route>,
    { messageBytesMax }: { readonly messageBytesMax: number },
  ) {
    this.#dependencies = dependencies;
    this.#routes = routes;
    this.#messageBytesMax = messageBytesMax;
  }

  /** Reports whether the caller has valid credentials or needs none. This is synchronous unless a new JWT must be verified. */
  identify(origin: CallOrigin, done: (isAuthenticated: boolean) => void): void {
    const { authenticator, parts } = this.#dependencies;
    if (authenticator.isAuthenticated(origin)) done(true);
    else whenVerified(parts.access, origin, () => done(authenticator.isAuthenticated(origin)));
  }

  /** Returns the error for a call that needs credentials and has no valid ones. Call this before reading the request. */
  rejectionOf(path: string, origin: CallOrigin): RpcError | undefined {
    const rejection = this.#dependencies.authenticator.rejection(path, origin);
    return rejection && RpcError.of(rejection);
  }

  /** Resolves to the encoded response, or rejects with RpcError. */
  unary(path: string, request: Buffer, origin: CallOrigin): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      const take = this.#checked(this.#routes.get(path)?.take, path, request, origin);
      take(new UnaryCall(origin, request, resolve, reject));
    });
  }

  /** Returns the encoded responses. A response counts as unread until the caller asks for the next one. Throws RpcError. */
  stream(path: string, request: Buffer, origin: CallOrigin): AsyncIterableIterator<Uint8Array> {
    const take = this.#checked(this.#routes.get(path)?.takeStream, path, request, origin);
    const call = new StreamCall(origin, request, this.#dependencies.env);
    take(call);
    return call;
  }

  /** Counts a call that was rejected before it could start. Returns the error to report, which has no write outcome for a read. */
  rejected(path: string, error: RpcError): RpcError {
    const method = this.#routes.get(path)?.method;
    const { code, message, detail } = error;
    if (method === undefined || detail === undefined) return error;
    this.#dependencies.rejected(method.name, code, detail.reason);
    if (method.writes) return error;
    return new RpcError(code, message, { ...detail, writeOutcome: WriteOutcome.WRITE_OUTCOME_UNSPECIFIED });
  }

  /** Asks a connection's long-lived streams to finish. */
  endStreamsOf(connection: object): void {
    this.#dependencies.parts.rules.endStreamsOf(connection);
  }

  /** Charges a response to admission control until the request is over. Use it for a response that collects a whole stream. */
  hold(origin: CallOrigin, bytes: number): void {
    const { admission, untaken } = this.#dependencies.parts;
    const response = { sinceMs: this.#dependencies.env.clock.monotonicMs(), stream: origin.stream };
    admission.hold(bytes, origin.connection);
    untaken.add(response);
    origin.onceOver(() => {
      untaken.delete(response);
      admission.release(bytes, origin.connection);
    });
  }

  /** Logs an internal error and returns its incident ID. */
  reportIncident(error: unknown): string {
    return this.#dependencies.reportIncident(error);
  }

  #checked<Take>(take: Take | undefined, path: string, request: Buffer, origin: CallOrigin): Take {
    if (take === undefined) throw new RpcError(status.UNIMPLEMENTED, `this node does not serve ${path}`);
    if (origin.isOver) throw canceled;
    if (request.length <= this.#messageBytesMax) return take;
    const problem = `the request has ${grouped(request.length)} bytes, but limits.message_bytes_max is ${grouped(this.#messageBytesMax)}`;
    const detail = notAppliedDetail(ErrorReason.ERROR_REASON_TOO_LARGE, 'message');
    throw this.rejected(path, new RpcError(status.RESOURCE_EXHAUSTED, problem, detail));
  }
}

/** Returns the detail of a request that was rejected before any work started. */
export function notAppliedDetail(reason: ErrorReason, field: string): ErrorDetail {
  return {
    ...ErrorDetail.decode(new Uint8Array(0)),
    reason,
    field,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
    safeToRetry: true,
  };
}

const canceled = new RpcError(status.CANCELLED, 'the client closed the connection');
/** The longest delay that a timer supports. */
const timerMsMax = 2 ** 31 - 1;

class InProcessCall implements IncomingCall {
  request: Buffer;
  protected readonly origin: CallOrigin;
  protected listener: (() => void) | undefined;

  constructor(origin: CallOrigin, request: Buffer) {
    this.origin = origin;
    this.request = request;
  }

  get connection(): object {
    return this.origin.connection;
  }

  get shown(): PresentedCredentials {
    return this.origin.shown;
  }

  get stream(): CallStream {
    return this.origin.stream;
  }

  get protocol(): 'http' {
    return 'http';
  }

  get bodyBytes(): number | undefined {
    return this.origin.bodyBytes;
  }

  get tracer(): IncomingCall['tracer'] {
    return this.origin.tracer;
  }

  get traceparent(): string | undefined {
    return this.origin.traceparent;
  }

  get tracestate(): string | undefined {
    return this.origin.tracestate;
  }

  get node(): string | undefined {
    return this.origin.node;
  }

  headerBytes(): number {
    return this.origin.headerBytes();
  }

  isRetry(): boolean {
    return this.origin.isRetry();
  }

  deadlineEpochMs(): number {
    return this.origin.deadlineEpochMs();
  }

  onceOver(listener: () => void): void {
    this.listener = listener;
  }
}

class UnaryCall extends InProcessCall implements IncomingUnaryCall {
  readonly response: (message: Buffer) => void;
  readonly #reject: (error: RpcError) => void;

  constructor(
    origin: CallOrigin,
    request: Buffer,
    resolve: (message: Buffer) => void,
    reject: (error: RpcError) => void,
  ) {
    super(origin, request);
    this.response = resolve;
    this.#reject = reject;
    origin.onceOver(() => {
      // The handler sets its listener just before it responds.
      if (this.listener === undefined) reject(canceled);
      else this.listener();
    });
  }

  get cancelled(): boolean {
    return this.origin.isOver;
  }

  fail(failure: StatusObject): void {
    this.#reject(RpcError.of(failure));
  }
}

class StreamCall extends InProcessCall implements IncomingStreamCall, AsyncIterableIterator<Uint8Array> {
  cancelled = false;
  #error: RpcError | undefined;
  #message: Uint8Array | undefined;
  #written: (() => void) | undefined;
  #wake: (() => void) | undefined;
  readonly #deadline: Timer | undefined;

  constructor(origin: CallOrigin, request: Buffer, { clock, timers }: Env) {
    super(origin, request);
    origin.onceOver(() => this.#finish(canceled));
    const leftMs = origin.deadlineEpochMs() - clock.wallMicros() / 1000;
    if (leftMs > timerMsMax) return;
    this.#deadline = timers.after(Math.max(0, leftMs), () =>
      this.#finish(new RpcError(status.DEADLINE_EXCEEDED, 'the deadline passed before the stream ended')),
    );
  }

  write(message: Uint8Array, written: () => void): void {
    this.#message = message;
    this.#written = written;
    this.#wake?.();
  }

  end(): void {
    this.#finish(undefined);
  }

  fail(failure: StatusObject): void {
    this.#finish(RpcError.of(failure));
  }

  #finish(error: RpcError | undefined): void {
    if (this.cancelled) return;
    this.cancelled = true;
    this.#error = error;
    this.#message = undefined;
    this.#written = undefined;
    this.#deadline?.cancel();
    this.listener?.();
    this.#wake?.();
  }

  async next(): Promise<IteratorResult<Uint8Array>> {
    if (this.#message === undefined) {
      const written = this.#written;
      this.#written = undefined;
      written?.();
    }
    if (this.#message === undefined && !this.cancelled) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    const value = this.#message;
    this.#message = undefined;
    if (value !== undefined) return { done: false, value };
    if (this.#error !== undefined) throw this.#error;
    return { done: true, value };
  }

  async return(): Promise<IteratorResult<Uint8Array>> {
    this.#finish(undefined);
    return { done: true, value: undefined };
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}
