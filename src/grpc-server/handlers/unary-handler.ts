/** Handles unary calls. Each call is queued, admitted, decoded and passed to the service. */

import { type StatusObject, status } from '@grpc/grpc-js';
import type { CallerRights } from '../../access/core/caller-rights.ts';
import type { Span } from '../../observe/tracing/span.ts';
import { callerAt } from '../../tls/connection-caller.ts';
import type { Caller } from '../../tls/core/caller.ts';
import type { QueuedCall } from '../call-queue.ts';
import { endCallSpan, failCallSpan, startCallSpan, traceQueue } from '../call-span.ts';
import { addressAt, rejectionOf, rightsOf, whenVerified } from '../caller-access.ts';
import type { CallStream, IncomingUnaryCall, TakeUnaryCall } from '../incoming-call.ts';
import { decodeRequest, encodeResponse, isFailure, type Method } from '../method.ts';
import type { Call } from '../service.ts';
import type { HandlerParts } from './handler-parts.ts';
import type { UnreadResponse } from './unread-responses.ts';

export type HandleUnary<Q, A> = (request: Q, call: Call) => Promise<A>;

/** The memory overhead of a response, in addition to its encoded bytes. */
const responseBytes = 512;

/** Returns the method's entry point for all transports. */
export function unaryHandler<Q, A>(
  parts: HandlerParts,
  method: Method,
  handle: HandleUnary<Q, A>,
): TakeUnaryCall {
  const { access, queue } = parts;
  return (incoming) =>
    whenVerified(access, incoming, () =>
      queue.add(new UnaryHandler(parts, method, handle, incoming), method.alwaysOn),
    );
}

class UnaryHandler<Q, A> implements Call, QueuedCall, UnreadResponse {
  readonly method: string;
  readonly arrivedMs: number;
  readonly requestBytes: number;
  readonly span: Span | undefined;
  deadlineMs = 0;
  isRetry = false;
  sinceMs = 0;
  readonly #parts: HandlerParts;
  readonly #method: Method;
  readonly #handle: HandleUnary<Q, A>;
  readonly #incoming: IncomingUnaryCall;

  constructor(parts: HandlerParts, method: Method, handle: HandleUnary<Q, A>, incoming: IncomingUnaryCall) {
    this.#parts = parts;
    this.#method = method;
    this.#handle = handle;
    this.#incoming = incoming;
    this.method = method.name;
    this.arrivedMs = parts.clock.monotonicMs();
    this.requestBytes = incoming.request.length;
    this.span = method.alwaysOn
      ? undefined
      : startCallSpan(parts.tracer, method.fullName, incoming, this.arrivedMs);
  }

  get cancelled(): boolean {
    return this.#incoming.cancelled;
  }

  get stream(): CallStream {
    return this.#incoming.stream;
  }

  get connection(): object {
    return this.#incoming.connection;
  }

  get caller(): Caller | undefined {
    return callerAt(this.#incoming.connection);
  }

  get address(): string | undefined {
    return addressAt(this.#incoming.connection);
  }

  get rights(): CallerRights | undefined {
    return rightsOf(this.#parts.access, this.#incoming);
  }

  #fail(failure: StatusObject): void {
    failCallSpan(this.span, failure);
    this.#incoming.fail(failure);
  }

  /** Returns true, and ends the span, if the client has stopped waiting. */
  #endIfCancelled(): boolean {
    if (!this.#incoming.cancelled) return false;
    endCallSpan(this.span, status.CANCELLED);
    return true;
  }

  rejectLate(): void {
    traceQueue(this.span, this.arrivedMs);
    const incoming = this.#incoming;
    if (this.#endIfCancelled()) return;
    this.#fail(this.#parts.failures.rejectLate(this.#method, incoming, incoming.request));
  }

  begin(): void {
    traceQueue(this.span, this.arrivedMs);
    const incoming = this.#incoming;
    if (this.#endIfCancelled()) return;
    const { admission, rules, failures, clock } = this.#parts;
    const method = this.#method;
    const { rights } = this;
    const rejection = rules.rejection(method, incoming, rights);
    if (rejection !== undefined) {
      this.#fail(failures.reject(method, rejection, incoming, incoming.request));
      return;
    }
    const isCounted = !method.alwaysOn;
    const reserved = this.requestBytes + (method.writes ? 0 : admission.expectedResponseBytes);
    if (isCounted && !admission.enter(reserved)) {
      this.#fail(failures.reject(method, failures.full(), incoming, incoming.request));
      return;
    }
    this.deadlineMs = rules.giveUpMs(incoming, this.arrivedMs, false);
    this.isRetry = incoming.isRetry();
    // Skip decoding if the deadline has already passed.
    const request =
      isCounted && this.deadlineMs <= clock.monotonicMs()
        ? ({ kind: 'expired', outcome: method.writes ? 'not-applied' : 'not-a-write' } as const)
        : decodeRequest<Q>(method, incoming.request);
    const problem = isFailure(request) ? request : rejectionOf(method.permission, request, rights);
    if (problem !== undefined) {
      if (isCounted) admission.leave(reserved);
      this.#fail(failures.reject(method, problem, incoming, incoming.request));
      return;
    }
    this.#handle(request as Q, this).then(
      (response) => {
        if (isCounted) admission.leave(reserved);
        this.#response(response);
      },
      (error: unknown) => {
        if (isCounted) admission.leave(reserved);
        this.#fail(failures.failed(method, error, incoming, incoming.request));
      },
    );
  }

  #response(response: A): void {
    const incoming = this.#incoming;
    if (this.#endIfCancelled()) return;
    const { admission, failures, untaken, clock } = this.#parts;
    const method = this.#method;
    const mayReject = !method.writes && !method.alwaysOn;
    // If the node has no room to buffer the response, reject the call before spending time on encoding.
    if (mayReject && !admission.hasRoomFor(admission.expectedResponseBytes)) {
      this.#fail(failures.reject(method, failures.full(), incoming, incoming.request));
      return;
    }
    let encoded: Buffer;
    try {
      encoded = encodeResponse(method, response);
    } catch (error) {
      this.#fail(failures.failed(method, error, incoming, incoming.request));
      return;
    }
    const held = encoded.length + this.requestBytes + responseBytes;
    if (mayReject) {
      admission.answered(encoded.length);
      // Only reads are rejected here, because they can be retried. The outcome of a write is always sent.
      if (!admission.hasRoomFor(held)) {
        this.#fail(failures.reject(method, failures.full(), incoming, incoming.request));
        return;
      }
    }
    admission.hold(held);
    this.sinceMs = clock.monotonicMs();
    untaken.add(this);
    incoming.onceOver(() => {
      untaken.delete(this);
      admission.release(held);
    });
    incoming.response(encoded);
    endCallSpan(this.span, status.OK);
  }
}
