/** Handles one bidirectional streaming call: a pipeline or server reflection. */

import type { ServerDuplexStream, StatusObject } from '@grpc/grpc-js';
import type { ItemStatus } from '../../gen/kindred/v1/types.ts';
import type { QueuedCall } from '../call-queue.ts';
import type { LongStream } from '../call-rules.ts';
import { decodeRequest, encodeResponse, isFailure, type Method } from '../method.ts';
import type { DuplexCall, DuplexListener } from '../service.ts';
import { grpcStatusOf } from '../status.ts';
import { GrpcJsCall, GrpcJsSink, requestReceived, streamOf } from '../transports/grpc-js-call.ts';
import { CallHandler } from './call-handler.ts';
import type { HandlerParts } from './handler-parts.ts';
import { type MessageSender, responseSender } from './message-sender.ts';

// biome-ignore lint/suspicious/noExplicitAny: the message types are those of the handler, checked by `service`
type AnyDuplexCall = DuplexCall<any, any>;

export class DuplexHandler extends CallHandler<GrpcJsCall> implements AnyDuplexCall, LongStream, QueuedCall {
  readonly requestBytes = 0;
  readonly #handle: (call: never) => void;
  readonly #call: ServerDuplexStream<Buffer, Buffer>;
  readonly #sender: MessageSender;
  #listener: DuplexListener<unknown> | undefined;
  #delivered = false;
  #ended = false;

  constructor(
    parts: HandlerParts,
    method: Method,
    handle: (call: never) => void,
    call: ServerDuplexStream<Buffer, Buffer>,
  ) {
    super(parts, method, new GrpcJsCall(call));
    this.#handle = handle;
    this.#call = call;
    this.#sender = responseSender(parts, new GrpcJsSink(call), () => this.#listener?.drained());
  }

  get cancelled(): boolean {
    return this.#call.cancelled;
  }

  begin(): void {
    const call = this.#call;
    if (call.cancelled) return;
    const { rules, failures } = this.parts;
    const rejection = rules.rejection(this.definition, this.incoming, this.rights);
    if (rejection !== undefined) {
      call.emit('error', failures.reject(this.definition, rejection, this.incoming));
      return;
    }
    this.deadlineMs = rules.giveUpMs(this.incoming, this.arrivedMs, true);
    this.isRetry = this.incoming.isRetry();
    rules.openDuplex(this);
    call.on('cancelled', () => {
      rules.closeDuplex(this);
      this.#ended = true;
      this.#sender.close();
      this.#listener?.cancelled();
    });
    this.#handle(this as never);
  }

  listen(listener: DuplexListener<unknown>): void {
    const call = this.#call;
    const { failures } = this.parts;
    this.#listener = listener;
    call.on('end', () => {
      if (!this.#ended) listener.halfClosed();
    });
    const stream = streamOf(call);
    // Attach this listener last, because it starts the flow of messages.
    call.on('data', (bytes: Buffer) => {
      // Ignore this message if the call has ended. grpc-js may already have rejected a later message on the stream and told the
      // client that nothing was applied.
      if (this.#ended || stream.writableEnded) return;
      const request = decodeRequest(this.definition, bytes);
      if (isFailure(request)) {
        // Operations from earlier messages may still be running, and their results won't be delivered.
        this.#finish(failures.reject(this.definition, request, this.incoming, undefined, this.#delivered));
        return;
      }
      if (!this.#delivered) {
        this.#delivered = true;
        requestReceived(call);
      }
      listener.message(request, bytes.length);
    });
  }

  pause(): void {
    this.#call.pause();
  }

  resume(): void {
    this.#call.resume();
  }

  send(response: unknown): boolean {
    return this.#ended || this.#sender.send(encodeResponse(this.definition, response));
  }

  end(): void {
    this.#finish(undefined);
  }

  fail(item: ItemStatus): void {
    this.#finish(grpcStatusOf(item));
  }

  shutdown(): void {
    this.#listener?.shutdown();
  }

  #finish(status: StatusObject | undefined): void {
    if (this.#ended) return;
    this.#ended = true;
    this.parts.rules.closeDuplex(this);
    this.#sender.end(status);
    // Discard any further messages, so that the client's side of the stream can close.
    this.#call.resume();
  }
}
