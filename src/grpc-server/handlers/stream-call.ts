/**
 * A plain server-streaming call without a deadline on the built-in HTTP/2 server. It takes a fraction of the memory of a grpc-js
 * call, which matters for a method that a node serves thousands of at once. See unary-call.ts for what makes a call plain.
 */

import type { StatusObject, status } from '@grpc/grpc-js';
import { initialWindow } from '../../http2/frame.ts';
import { frameMessage } from '../../http2/grpc-framing.ts';
import type { Http2Stream, Session, StreamReceiver } from '../../http2/stream.ts';
import { failureBlock, failureTrailers, okTrailers, responseHeading } from '../failure-block.ts';
import { PlainCall, type PlainCallLimits } from '../grpc-protocol.ts';
import type {
  IncomingStreamCall,
  PresentedCredentials,
  RejectUnread,
  TakeStreamCall,
} from '../incoming-call.ts';

/** The parsed headers of a plain call. Calls with the same headers share this object. */
export interface PlainHeaders {
  readonly path: string;
  readonly rejectUnread: RejectUnread;
  readonly headerBytes: number;
  readonly isRetry: boolean;
  readonly shown: PresentedCredentials;
  readonly traceparent: string | undefined;
  readonly tracestate: string | undefined;
}

export class StreamCall extends PlainCall implements IncomingStreamCall, StreamReceiver {
  readonly stream: Http2Stream;
  readonly connection: Session;
  readonly #headers: PlainHeaders;
  readonly #take: TakeStreamCall;
  #state: 'new' | 'responding' | 'ended' = 'new';

  constructor(
    { stream, session, take }: { stream: Http2Stream; session: Session; take: TakeStreamCall },
    headers: PlainHeaders,
    limits: PlainCallLimits,
  ) {
    super(limits);
    this.stream = stream;
    this.connection = session;
    this.#headers = headers;
    this.#take = take;
  }

  body(bytes: Buffer): void {
    if (this.#state === 'new') this.receive(bytes);
  }

  protected credit(bytes: number): void {
    this.stream.credit(bytes);
  }

  halfClosed(): void {
    if (this.#state !== 'new' || !this.finishRequest()) return;
    // The copy keeps the call from holding on to everything that the socket read with its request.
    if (this.request.length < initialWindow) this.request = Buffer.from(new Uint8Array(this.request).buffer);
    this.#take(this);
  }

  get shown(): PresentedCredentials {
    return this.#headers.shown;
  }

  get traceparent(): string | undefined {
    return this.#headers.traceparent;
  }

  get tracestate(): string | undefined {
    return this.#headers.tracestate;
  }

  get cancelled(): boolean {
    return this.stream.closed;
  }

  headerBytes(): number {
    return this.#headers.headerBytes;
  }

  isRetry(): boolean {
    return this.#headers.isRetry;
  }

  deadlineEpochMs(): number {
    return Number.POSITIVE_INFINITY;
  }

  write(message: Uint8Array, written: () => void): void {
    this.#respond();
    // The connection reports this in the middle of its own writing, when it can't take the next message yet.
    this.stream.write(frameMessage(message), () => queueMicrotask(written));
  }

  end(): void {
    if (this.#state === 'ended') return;
    this.#respond();
    this.#state = 'ended';
    this.stream.finish(okTrailers);
  }

  fail(failure: StatusObject): void {
    const state = this.#state;
    this.#state = 'ended';
    if (state === 'new') this.stream.respond(failureBlock(failure), true);
    else if (state === 'responding') this.stream.finish(failureTrailers(failure));
  }

  protected reject(code: status, details: string, isOverloaded: boolean): void {
    const { path, isRetry, rejectUnread } = this.#headers;
    if (!this.cancelled)
      this.fail(
        rejectUnread({ path, isRetry, followsOthers: false, code, details, isOverloaded, carrier: this }),
      );
  }

  #respond(): void {
    if (this.#state !== 'new') return;
    this.#state = 'responding';
    this.stream.respond(responseHeading, false);
  }
}
