/**
 * Queues streamed responses and passes them to the transport one at a time.
 *
 * grpc-js ends a call on its own at the client's deadline or on a malformed request. It then writes its buffered messages to the
 * ended stream, which destroys the stream before the client gets a status. To prevent this, messages are passed to grpc-js only
 * when the stream can accept them.
 */

import type { StatusObject } from '@grpc/grpc-js';
import type { CallStream, IncomingCall, MessageSink } from '../incoming-call.ts';
import type { HandlerParts } from './handler-parts.ts';

export interface MessageSource {
  /** Called when the queue empties after `send` returned false. */
  drained(): void;
}

/** Counts bytes that the client has not read yet toward the admission control limit. */
export interface UnreadBytes {
  hold(bytes: number): void;
  release(bytes: number): void;
}

/** The number of queued messages that triggers backpressure. */
const waitingMax = 16;
/** By default, this many bytes trigger backpressure, including the message being written. */
const heldBytesMaxDefault = 1024 * 1024;

export class MessageSender {
  readonly #sink: MessageSink;
  readonly #source: MessageSource;
  readonly #unread: UnreadBytes | undefined;
  readonly #heldBytesMax: number;
  #waiting: Uint8Array[] = [];
  #heldBytes = 0;
  #writingBytes = 0;
  #writing = false;
  #full = false;
  #ending: { readonly status: StatusObject | undefined } | undefined;
  #closed = false;

  constructor(
    sink: MessageSink,
    source: MessageSource,
    unread: UnreadBytes | undefined,
    heldBytesMax: number = heldBytesMaxDefault,
  ) {
    this.#heldBytesMax = heldBytesMax;
    this.#sink = sink;
    this.#source = source;
    this.#unread = unread;
  }

  /** Sends a message, or drops it if the call has ended. If this returns false, stop sending until `drained`. */
  send(message: Uint8Array): boolean {
    if (this.#ending !== undefined || this.#isOver()) return true;
    this.#waiting.push(message);
    this.#heldBytes += message.length;
    this.#unread?.hold(message.length);
    this.#flush();
    if (this.#waiting.length >= waitingMax || this.#heldBytes >= this.#heldBytesMax) this.#full = true;
    return !this.#full;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Ends the call after all queued messages have been sent. Calling this again has no effect. */
  end(status: StatusObject | undefined): void {
    if (this.#ending !== undefined) return;
    this.#ending = { status };
    this.#flush();
  }

  close(): void {
    this.#closed = true;
    this.#drop();
  }

  #drop(): void {
    this.#waiting = [];
    const bytes = this.#heldBytes;
    this.#heldBytes = 0;
    this.#writingBytes = 0;
    if (bytes > 0) this.#unread?.release(bytes);
  }

  #isOver(): boolean {
    return this.#closed || this.#sink.cancelled;
  }

  #flush(): void {
    while (!this.#writing && this.#waiting.length > 0) {
      // grpc-js may have ended the call on its own.
      if (this.#isOver() || this.#sink.stream.writableEnded) {
        this.#drop();
        break;
      }
      this.#writing = true;
      const message = this.#waiting.shift() as Uint8Array;
      this.#writingBytes = message.length;
      this.#sink.write(message, () => {
        this.#writing = false;
        // This is zero if the call has ended, because `#drop` already released the bytes.
        const bytes = this.#writingBytes;
        this.#writingBytes = 0;
        this.#heldBytes -= bytes;
        if (bytes > 0) this.#unread?.release(bytes);
        this.#flush();
      });
    }
    if (this.#writing || this.#waiting.length > 0) return;
    const { status } = this.#ending ?? {};
    if (this.#ending !== undefined && !this.#closed) {
      this.#closed = true;
      if (this.#sink.cancelled) return;
      if (status === undefined) this.#sink.end();
      else this.#sink.fail(status);
    } else if (this.#full) {
      this.#full = false;
      this.#source.drained();
    }
  }
}

/** Creates the sender for a call, and charges its unread responses to admission control. */
export function responseSender(
  { clock, admission, untaken }: HandlerParts,
  call: MessageSink & Pick<IncomingCall, 'connection'>,
  source: MessageSource,
): MessageSender {
  const { stream, connection } = call;
  const response: { sinceMs: number; readonly stream: CallStream } = { sinceMs: 0, stream };
  let held = 0;
  return new MessageSender(call, source, {
    hold: (bytes) => {
      admission.hold(bytes, connection);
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
      admission.release(bytes, connection);
    },
  });
}
