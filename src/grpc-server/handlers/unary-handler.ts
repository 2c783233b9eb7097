/** Handles unary calls. Each call is queued, admitted, decoded and passed to the service. */

import { status } from '@grpc/grpc-js';
import type { QueuedCall } from '../call-queue.ts';
import { endCallSpan, traceQueue } from '../call-span.ts';
import { rejectionOf, whenVerified } from '../caller-access.ts';
import type { CallStream, IncomingUnaryCall, TakeUnaryCall } from '../incoming-call.ts';
import {
  decodeRequest,
  encodeResponse,
  isFailure,
  type Method,
  measureRequest,
  renewsLease,
  smallRequestBytes,
} from '../method.ts';
import type { Call } from '../service.ts';
import { RequestHandler } from './call-handler.ts';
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
    whenVerified(access, incoming, () => {
      const call = new UnaryHandler(parts, method, handle, incoming);
      if (call.isRenewal) queue.addRenewal(call);
      else queue.add(call, method.alwaysOn);
    });
}

class UnaryHandler<Q, A>
  extends RequestHandler<IncomingUnaryCall>
  implements Call, QueuedCall, UnreadResponse
{
  sinceMs = 0;
  trailer: Call['trailer'];
  readonly isRenewal: boolean;
  readonly #handle: HandleUnary<Q, A>;

  constructor(parts: HandlerParts, method: Method, handle: HandleUnary<Q, A>, incoming: IncomingUnaryCall) {
    super(parts, method, incoming);
    this.#handle = handle;
    this.isRenewal = renewsLease(method, incoming.request);
  }

  get cancelled(): boolean {
    return this.incoming.cancelled;
  }

  get stream(): CallStream {
    return this.incoming.stream;
  }

  /** Returns true, and ends the span, if the client has stopped waiting. */
  #endIfCancelled(): boolean {
    if (!this.incoming.cancelled) return false;
    endCallSpan(this.span, status.CANCELLED);
    return true;
  }

  rejectLate(): void {
    traceQueue(this.span, this.arrivedMs);
    const incoming = this.incoming;
    if (this.#endIfCancelled()) return;
    this.fail(this.parts.failures.rejectLate(this.definition, incoming, incoming.request));
  }

  begin(): void {
    traceQueue(this.span, this.arrivedMs);
    const incoming = this.incoming;
    if (this.#endIfCancelled()) return;
    const { admission, rules, failures, clock } = this.parts;
    const method = this.definition;
    const { rights } = this;
    const rejection = rules.rejection(method, incoming, rights);
    if (rejection !== undefined) {
      this.reject(rejection);
      return;
    }
    const bytes = measureRequest(method.fullName, incoming.request, admission);
    if (typeof bytes !== 'number') {
      this.reject(bytes);
      return;
    }
    const isCounted = !method.alwaysOn;
    const reserved =
      Math.max(bytes, incoming.bodyBytes ?? 0) + (method.writes ? 0 : admission.expectedResponseBytes);
    const usesReserve = this.isRenewal && reserved <= smallRequestBytes && admission.enterReserve();
    if (isCounted && !usesReserve && !admission.enter(reserved, incoming.connection)) {
      this.reject(failures.full());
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
      this.#leave(usesReserve, reserved);
      this.reject(problem);
      return;
    }
    this.#handle(request as Q, this).then(
      (response) => {
        this.#leave(usesReserve, reserved);
        this.#response(response);
      },
      (error: unknown) => {
        this.#leave(usesReserve, reserved);
        this.fail(failures.failed(method, error, incoming, incoming.request));
      },
    );
  }

  #leave(usesReserve: boolean, reserved: number): void {
    if (usesReserve) this.parts.admission.leaveReserve();
    else if (!this.definition.alwaysOn) this.parts.admission.leave(reserved);
  }

  #response(response: A): void {
    const incoming = this.incoming;
    if (this.#endIfCancelled()) return;
    const { admission, failures, untaken, clock } = this.parts;
    const method = this.definition;
    const { connection } = incoming;
    const mayReject = !method.writes && !method.alwaysOn;
    // If the node has no room to buffer the response, reject the call before spending time on encoding.
    if (mayReject && !admission.hasRoomFor(admission.expectedResponseBytes, connection)) {
      this.reject(failures.full());
      return;
    }
    let encoded: Buffer;
    try {
      encoded = encodeResponse(method, response);
    } catch (error) {
      this.fail(failures.failed(method, error, incoming, incoming.request));
      return;
    }
    const held = encoded.length + this.requestBytes + responseBytes;
    if (mayReject) {
      admission.answered(encoded.length);
      // Only reads are rejected here, because they can be retried. The outcome of a write is always sent.
      if (!admission.hasRoomFor(held, connection)) {
        this.reject(failures.full());
        return;
      }
    }
    // A connection has too few calls for small responses to add up, so they skip the cost of tracking its backlog.
    const reader = held > smallRequestBytes ? connection : undefined;
    admission.hold(held, reader);
    this.sinceMs = clock.monotonicMs();
    untaken.add(this);
    incoming.onceOver(() => {
      untaken.delete(this);
      admission.release(held, reader);
    });
    incoming.response(encoded, this.trailer);
    endCallSpan(this.span, status.OK);
  }
}
