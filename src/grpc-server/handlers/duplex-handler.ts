/** Handles one bidirectional streaming call: a pipeline or server reflection. */

import type { ServerDuplexStream, StatusObject } from '@grpc/grpc-js';
import type { Failure } from '../../core/failure.ts';
import type { ItemStatus } from '../../gen/kindred/v1/types.ts';
import type { QueuedCall } from '../call-queue.ts';
import type { LongStream } from '../call-rules.ts';
import { decodeRequest, encodeResponse, isFailure, type Method, measureRequest } from '../method.ts';
import { evictionProblem, type RequestHolder, type Reservation } from '../request-memory.ts';
import type { DuplexCall, DuplexListener } from '../service.ts';
import { grpcStatusOf } from '../status.ts';
import { GrpcJsCall, GrpcJsSink, intakes, requestReceived, streamOf } from '../transports/grpc-js-call.ts';
import type { MessageIntake } from '../transports/message-intake.ts';
import { CallHandler } from './call-handler.ts';
import type { HandlerParts } from './handler-parts.ts';
import { type MessageSender, responseSender } from './message-sender.ts';

// biome-ignore lint/suspicious/noExplicitAny: the message types are those of the handler, checked by `service`
type AnyDuplexCall = DuplexCall<any, any>;

export class DuplexHandler
  extends CallHandler<GrpcJsCall>
  implements AnyDuplexCall, LongStream, QueuedCall, RequestHolder
{
  readonly requestBytes = 0;
  readonly #handle: (call: never) => void;
  readonly #call: ServerDuplexStream<Buffer, Buffer>;
  readonly #sender: MessageSender;
  /** A simulated call has no intake. */
  readonly #intake: MessageIntake | undefined;
  #kept: Reservation | undefined;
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
    this.#intake = intakes.get(streamOf(call));
    this.#sender = responseSender(parts, new GrpcJsSink(call), { drained: () => this.#listener?.drained() });
  }

  get cancelled(): boolean {
    return this.#call.cancelled;
  }

  begin(): void {
    const call = this.#call;
    if (call.cancelled) return;
    const { rules, failures } = this.parts;
    const rejection = rules.rejection(this.definition, this.incoming, this.rights) ?? this.#open();
    if (rejection !== undefined) {
      call.emit('error', failures.reject(this.definition, rejection, this.incoming));
      return;
    }
    this.deadlineMs = rules.giveUpMs(this.incoming, this.arrivedMs, true);
    this.isRetry = this.incoming.isRetry();
    call.on('cancelled', () => {
      rules.closeDuplex(this);
      this.keep(0);
      this.#ended = true;
      this.#sender.close();
      this.#listener?.cancelled();
    });
    this.#handle(this as never);
  }

  #open(): Failure | undefined {
    const tooMany = this.parts.rules.openDuplex(this);
    return tooMany === undefined ? undefined : this.parts.failures.overloaded(tooMany);
  }

  listen(listener: DuplexListener<unknown>): void {
    const call = this.#call;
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
      // Pipelines and imports wait for admission instead.
      if (
        this.definition.alwaysOn &&
        this.parts.admission.isFlooded(this.#sender.heldBytes, this.connection)
      ) {
        this.#reject(this.parts.failures.full());
        return;
      }
      const countedBytes = measureRequest(this.definition.fullName, bytes, this.parts.admission);
      const request = typeof countedBytes === 'number' ? decodeRequest(this.definition, bytes) : countedBytes;
      if (isFailure(request)) {
        this.#reject(request);
        return;
      }
      if (!this.#delivered) {
        this.#delivered = true;
        requestReceived(call);
      }
      listener.message(request, bytes.length, countedBytes as number);
    });
  }

  pause(): void {
    this.#call.pause();
    // Otherwise, grpc-js would read 16 more messages.
    this.#intake?.setPaused(true);
  }

  resume(): void {
    this.#call.resume();
    this.#intake?.setPaused(false);
  }

  keep(bytes: number): void {
    if (!this.#ended) this.#kept = this.parts.memory.keep(this, this.#kept, bytes);
  }

  evict(): void {
    this.#reject(this.parts.failures.overloaded(evictionProblem));
  }

  /** Ends the call, and makes the listener drop its waiting messages. */
  #reject(failure: Failure): void {
    // Operations from earlier messages may still be running, and their results won't be delivered.
    this.#finish(
      this.parts.failures.reject(this.definition, failure, this.incoming, undefined, this.#delivered),
    );
    this.#listener?.cancelled();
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
    this.keep(0);
    this.#ended = true;
    this.parts.rules.closeDuplex(this);
    this.#sender.end(status);
    // Discard any further messages, so that the client's side of the stream can close.
    this.#intake?.close();
    this.#call.resume();
  }
}
