/**
 * Sends a stream of answers through grpc-js, one message at a time. The others wait here.
 *
 * grpc-js ends a call by itself at the client's deadline, and when the client's next message is malformed. It then writes messages that it
 * still holds after the end, which destroys the HTTP/2 stream, and the client gets no status. So grpc-js gets a message only when the
 * stream can take it.
 */

import type { StatusObject } from '@grpc/grpc-js';
import type { CallStream } from '../incoming-call.ts';
import { streamOf } from '../transports/grpc-js-call.ts';
import type { HandlerParts } from './handler-parts.ts';

/** What a sender needs of grpc-js's streams. */
export interface MessageSink {
  readonly cancelled: boolean;
  write(message: Uint8Array, written: (error?: Error | null) => void): boolean;
  end(): void;
  emit(event: 'error', status: StatusObject): boolean;
}

export interface MessageSenderDependencies {
  /** True once grpc-js has ended the call by itself. */
  readonly hasEnded: () => boolean;
  /** Called after a `send` that returned false, when the waiting messages have been sent. */
  readonly drained: () => void;
  /** Counts the bytes of messages that the client has not taken. */
  readonly hold: (bytes: number) => void;
  readonly release: (bytes: number) => void;
}

/** The most messages that may wait before the sender is asked to stop. */
const waitingMax = 16;
/** The sender is asked to stop at this many bytes of messages, including the one being written. */
const heldBytesMax = 1024 * 1024;

export class MessageSender {
  readonly #sink: MessageSink;
  readonly #dependencies: MessageSenderDependencies;
  #waiting: Uint8Array[] = [];
  #heldBytes = 0;
  #writingBytes = 0;
  #writing = false;
  #full = false;
  #ending: { readonly status: StatusObject | undefined } | undefined;
  #closed = false;

  constructor(sink: MessageSink, dependencies: MessageSenderDependencies) {
    this.#sink = sink;
    this.#dependencies = dependencies;
  }

  /** Sends one message. False: stop until `drained`. After the end, or when the client is gone, the message is dropped. */
  send(message: Uint8Array): boolean {
    if (this.#ending !== undefined || this.#isOver()) return true;
    this.#waiting.push(message);
    this.#heldBytes += message.length;
    this.#dependencies.hold(message.length);
    this.#flush();
    if (this.#waiting.length >= waitingMax || this.#heldBytes >= heldBytesMax) this.#full = true;
    return !this.#full;
  }

  /** Bytes that the client has not taken. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Ends the call after everything that was sent. Only the first end counts. */
  end(status: StatusObject | undefined): void {
    if (this.#ending !== undefined) return;
    this.#ending = { status };
    this.#flush();
  }

  /** Nothing can be sent any more. */
  close(): void {
    this.#closed = true;
    this.#drop();
  }

  /** Releases what the client has not taken. */
  #drop(): void {
    this.#waiting = [];
    const bytes = this.#heldBytes;
    this.#heldBytes = 0;
    this.#writingBytes = 0;
    if (bytes > 0) this.#dependencies.release(bytes);
  }

  #isOver(): boolean {
    return this.#closed || this.#sink.cancelled;
  }

  #flush(): void {
    while (!this.#writing && this.#waiting.length > 0) {
      if (this.#isOver() || this.#dependencies.hasEnded()) {
        this.#drop();
        break;
      }
      this.#writing = true;
      const message = this.#waiting.shift() as Uint8Array;
      this.#writingBytes = message.length;
      this.#sink.write(message, () => {
        this.#writing = false;
        // Zero when the call is over, because `#drop` has released everything.
        const bytes = this.#writingBytes;
        this.#writingBytes = 0;
        this.#heldBytes -= bytes;
        if (bytes > 0) this.#dependencies.release(bytes);
        this.#flush();
      });
    }
    if (this.#writing || this.#waiting.length > 0) return;
    const { status } = this.#ending ?? {};
    if (this.#ending !== undefined && !this.#closed) {
      this.#closed = true;
      if (this.#sink.cancelled) return;
      if (status === undefined) this.#sink.end();
      else this.#sink.emit('error', status);
    } else if (this.#full) {
      this.#full = false;
      this.#dependencies.drained();
    }
  }
}

/** Sends the answers of a call that grpc-js carries, and counts those that its client has not taken. */
export function responseSender(
  { clock, admission, untaken }: HandlerParts,
  call: MessageSink,
  drained: () => void,
): MessageSender {
  const stream = streamOf(call);
  const response: { sinceMs: number; readonly stream: CallStream } = { sinceMs: 0, stream };
  let held = 0;
  return new MessageSender(call, {
    hasEnded: () => stream.writableEnded,
    drained,
    hold: (bytes) => {
      admission.hold(bytes);
      if (held === 0) {
        response.sinceMs = clock.monotonicMs();
        untaken.add(response);
      }
      held += bytes;
    },
    release: (bytes) => {
      held -= bytes;
      if (held === 0) untaken.delete(response);
      else response.sinceMs = clock.monotonicMs();
      admission.release(bytes);
    },
  });
}
