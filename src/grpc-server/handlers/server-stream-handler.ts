/** Handles one server-streaming call, such as a batch or a watch. */

import { constants } from 'node:http2';
import { type StatusObject, status } from '@grpc/grpc-js';
import type { Failure } from '../../core/failure.ts';
import { bytesOfName, nameOf } from '../../env/key-name.ts';
import type { QueuedCall } from '../call-queue.ts';
import type { LongStream } from '../call-rules.ts';
import { endCallSpan, failCallSpan, traceQueue } from '../call-span.ts';
import { rejectionOf } from '../caller-access.ts';
import type { IncomingStreamCall } from '../incoming-call.ts';
import {
  decodeRequest,
  encodeResponse,
  isFailure,
  type Method,
  measureRequest,
  smallRequestBytes,
} from '../method.ts';
import type { OpenStream, StreamingCall } from '../service.ts';
import { noRequest, RequestHandler } from './call-handler.ts';
import type { HandlerParts } from './handler-parts.ts';
import { MessageSender, responseSender } from './message-sender.ts';

/** The limit on one batch's buffered and pending response bytes. */
const streamBytesMax = 4 * 1024 * 1024;
/** A response of up to this size is sent even if the node is flooded with unread responses. */
const smallResponseBytes = 4096;
/** A dropped response also leaves behind the records that it was built from, and those that were read ahead. */
const responseCopies = 4;

export class ServerStreamHandler<Q, A>
  extends RequestHandler<IncomingStreamCall>
  implements StreamingCall<A>, LongStream, QueuedCall
{
  readonly #handle: (request: Q, call: StreamingCall<A>) => Promise<void>;
  readonly #sender: MessageSender;
  /** Resolves when backpressure ends. All senders on the call share this promise. */
  #room: PromiseWithResolvers<void> | undefined;
  /** True once the node has ended this watch with a status. */
  #stopped = false;
  #onCancel: (() => void)[] | undefined;
  #kept: OpenStream | 'closed' | undefined;
  /** A watch's request. It is a string, which takes a fraction of the memory of a buffer or of the decoded message. */
  #watched: string | undefined;
  /** See `CallerRights.rejection`. */
  #reported: Set<string> | undefined;

  constructor(
    parts: HandlerParts,
    method: Method,
    handle: (request: Q, call: StreamingCall<A>) => Promise<void>,
    call: IncomingStreamCall,
  ) {
    super(parts, method, call);
    this.#handle = handle;
    // A self-limited handler accounts for its memory itself, and sends one message at a time.
    this.#sender =
      method.selfLimited === true
        ? new MessageSender(call, this, undefined, 1)
        : responseSender(parts, call, this);
    call.onceOver(this.#left.bind(this));
  }

  #left(): void {
    // The span has already ended, unless the client left before the call finished.
    endCallSpan(this.span, status.CANCELLED);
    this.#sender.close();
    this.#over();
  }

  get cancelled(): boolean {
    return this.incoming.cancelled || this.#stopped;
  }

  /** Ends a watch. The client can resume it on another connection or node. */
  shutdown(): void {
    this.stop({ kind: 'draining' });
  }

  get movedMs(): number {
    return this.incoming.stream.movedMs ?? 0;
  }

  reset(): void {
    this.#stopped = true;
    this.#sender.close();
    // A status would have to wait behind the unread data. This is the only code that gRPC maps to UNAVAILABLE, so that clients resume.
    this.incoming.stream.close(constants.NGHTTP2_REFUSED_STREAM);
    this.#over();
  }

  stop(failure: Failure): void {
    this.#stopped = true;
    this.#end(this.parts.failures.reject(this.definition, failure, this.incoming, this.incoming.request));
    this.#over();
  }

  /** Ends the call after its queued messages. */
  #end(failure: StatusObject | undefined): void {
    if (failure === undefined) endCallSpan(this.span, status.OK);
    else failCallSpan(this.span, failure);
    // The call stays open until the client has read its responses, but its request is no longer counted.
    this.incoming.request = noRequest;
    this.#sender.end(failure);
  }

  /**
   * A long-lived stream keeps its request without counting it, and the handler limits only the fields that it uses. A large request is
   * therefore encoded again, which drops its unknown and overwritten fields.
   */
  #decode(): Q | Failure {
    const { definition: method, incoming } = this;
    const request = decodeRequest<Q>(method, incoming.request);
    if (!method.watches || incoming.request.length <= smallRequestBytes || isFailure(request)) return request;
    incoming.request = Buffer.from(method.requestType.encode(request).finish());
    return decodeRequest<Q>(method, incoming.request);
  }

  #over(): void {
    this.drained();
    for (const cancelled of this.#onCancel?.splice(0) ?? []) cancelled();
    const kept = this.#kept;
    if (typeof kept !== 'object') return;
    this.#kept = 'closed';
    this.#stopped = true;
    this.parts.rules.closeWatch(this);
    kept.close();
  }

  drained(): void {
    this.#room?.resolve();
    this.#room = undefined;
  }

  keepOpen(stream: OpenStream): void {
    this.#kept = stream;
    if (this.cancelled) this.#over();
  }

  abort(error: unknown): void {
    if (this.#kept === 'closed') return;
    this.#end(this.parts.failures.failed(this.definition, error, this.incoming, this.incoming.request));
    this.#over();
  }

  #rejectionOf(request: Q): Failure | undefined {
    const { rights, definition } = this;
    if (definition.watches && rights?.isCounted === true) this.#reported ??= new Set();
    return rejectionOf(definition.permission, request, rights, this.#reported);
  }

  /** Rechecks a watch's permission before each message, because it may be revoked while the watch is open. */
  #revoked(): Failure | undefined {
    if (this.#watched === undefined || this.rights?.isCounted !== true) return undefined;
    return this.#rejectionOf(this.definition.requestType.decode(bytesOfName(this.#watched)));
  }

  send(response: A): Promise<void> | undefined {
    if (this.#stopped) return undefined;
    const rejection = this.#revoked();
    if (rejection !== undefined) {
      this.stop(rejection);
      return undefined;
    }
    const encoded = encodeResponse(this.definition, response);
    const { writes, watches, alwaysOn } = this.definition;
    if (!writes && !watches && !alwaysOn) this.parts.admission.answered(encoded.length);
    if (encoded.length > smallResponseBytes && this.#isFlooded()) {
      this.parts.admission.countGarbage(responseCopies * encoded.length);
      this.stop(this.parts.failures.full());
      return undefined;
    }
    if (this.#sender.send(encoded)) return undefined;
    this.#room ??= Promise.withResolvers();
    return this.#room.promise;
  }

  /** The outcome of a write is always sent. */
  #isFlooded(): boolean {
    const { writes, alwaysOn, selfLimited = false } = this.definition;
    return (
      !writes &&
      !alwaysOn &&
      !selfLimited &&
      this.parts.admission.isFlooded(this.#sender.heldBytes, this.connection)
    );
  }

  hasRoomFor(pending: number): boolean {
    const { admission } = this.parts;
    const bytes = (pending + 1) * admission.expectedResponseBytes;
    return this.#sender.heldBytes + bytes <= streamBytesMax && admission.hasRoomFor(bytes, this.connection);
  }

  onCancel(cancelled: () => void): void {
    this.#onCancel ??= [];
    this.#onCancel.push(cancelled);
  }

  rejectLate(): void {
    traceQueue(this.span, this.arrivedMs);
    const call = this.incoming;
    if (call.cancelled) return;
    this.fail(this.parts.failures.rejectLate(this.definition, call, call.request));
  }

  begin(): void {
    traceQueue(this.span, this.arrivedMs);
    const call = this.incoming;
    if (call.cancelled) return;
    const { admission, rules, failures } = this.parts;
    const method = this.definition;
    const { rights } = this;
    const rejection = rules.rejection(method, this.incoming, rights);
    if (rejection !== undefined) {
      this.reject(rejection);
      return;
    }
    const bytes = measureRequest(method.fullName, call.request, admission);
    if (typeof bytes !== 'number') {
      this.reject(bytes);
      return;
    }
    const isCounted = !method.alwaysOn && !method.watches;
    const isFull = this.#isFlooded() || (isCounted && !admission.enter(bytes, this.connection));
    if (isFull || !isCounted) admission.discard(call.request.length);
    if (isFull) {
      this.reject(failures.full());
      return;
    }
    const tooMany = !isCounted ? rules.openWatch(this, method) : undefined;
    if (tooMany !== undefined) {
      this.reject(failures.overloaded(tooMany));
      return;
    }
    const leave = (): void => {
      if (isCounted) admission.leave(bytes);
      else rules.closeWatch(this);
    };
    this.deadlineMs = rules.giveUpMs(this.incoming, this.arrivedMs, !isCounted);
    this.isRetry = this.incoming.isRetry();
    const request = this.#decode();
    const problem = isFailure(request) ? request : this.#rejectionOf(request);
    if (problem !== undefined) {
      leave();
      this.reject(problem);
      return;
    }
    if (method.watches) {
      this.#watched = nameOf(call.request);
      call.request = noRequest;
    }
    this.#handle(request as Q, this).then(
      () => {
        if (this.#kept !== undefined) return;
        leave();
        this.#end(undefined);
      },
      (error: unknown) => {
        leave();
        this.#end(failures.failed(method, error, call, call.request));
      },
    );
  }
}
