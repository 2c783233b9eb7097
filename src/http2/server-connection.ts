/** The server side of an HTTP/2 connection. It opens or rejects a stream for each request. */

import { Connection, type ConnectionDependencies, type ConnectionOptions } from './connection.ts';
import { errorCodes, windowMax } from './frame.ts';
import type { HeaderBlockHead } from './header-block.ts';
import { areTrailers, HeadReader, type RequestHead } from './request-head.ts';
import { Http2Stream, type Session } from './stream.ts';

export interface ServerConnectionDependencies extends ConnectionDependencies {
  readonly serve: ServeStream;
}

/** Handles a new stream. The function must set the stream's `receiver`. */
export type ServeStream = (stream: Http2Stream, head: RequestHead, session: Session) => void;

export class ServerConnection extends Connection {
  readonly #serve: ServeStream;
  readonly #streamsMax: number;
  readonly #heads = new HeadReader(this.decoder);
  #isClosing = false;

  constructor(dependencies: ServerConnectionDependencies, options: ConnectionOptions) {
    super(dependencies, options, 'server');
    this.#serve = dependencies.serve;
    this.#streamsMax = options.streamsMax;
  }

  /** Closes the connection after its calls finish, including calls that are still in transit (6.8). */
  override shutdown(reason: string): void {
    if (this.#isClosing || this.isOver) return;
    this.#isClosing = true;
    this.output.goaway(windowMax, errorCodes.none, reason);
    // Once the ping is acknowledged, every stream that the client opened before seeing the GOAWAY has arrived.
    this.life.whenPingAcked(() => {
      this.servedUntil = this.lastStreamId;
      this.output.goaway(this.servedUntil, errorCodes.none, reason);
      this.endIfDone();
    });
  }

  protected override endIfDone(): void {
    if (this.servedUntil !== Number.POSITIVE_INFINITY && this.streams.size === 0) this.end();
  }

  /** Handles a client's GOAWAY with a graceful shutdown, because streams that the client has opened may still be in transit. */
  protected override goneAway(): void {
    this.shutdown('');
  }

  /** Handles request headers or trailers (6.2). */
  protected override headerBlock(block: HeaderBlockHead, bytes: Buffer, start: number, end: number): void {
    const { streamId: id, endStream, dependsOnItself } = block;
    if (id <= this.lastStreamId || (id & 1) === 0) {
      // Decode even if the stream is closed, because all streams share the header table.
      const fields = this.decoder.decode(bytes, start, end);
      const areValidTrailers = endStream && !dependsOnItself && fields !== undefined && areTrailers(fields);
      // 8.1: gRPC doesn't use request trailers, so their fields are ignored.
      const stream = this.streamOf(id);
      if (areValidTrailers) stream?.halfClose();
      else if (stream !== undefined) this.streamError(stream, errorCodes.protocol);
      return;
    }
    this.lastStreamId = id;
    const head = this.#heads.read(bytes, start, end);
    // 6.8: the GOAWAY already excluded this stream.
    if (id > this.servedUntil) return;
    if (this.streams.size >= this.#streamsMax) {
      this.guard.cancellation(this.nowMs);
      this.output.reset(id, errorCodes.refusedStream);
    } else if (head === 'malformed' || dependsOnItself || (endStream && (head.contentLength ?? 0) > 0)) {
      this.guard.streamError(this.nowMs);
      this.output.reset(id, errorCodes.protocol);
    } else this.#open(id, head, endStream);
  }

  #open(id: number, head: RequestHead, endStream: boolean): void {
    if (head.isTooLarge) this.guard.streamError(this.nowMs);
    const stream = new Http2Stream(this, id, this.sendWindow, head.contentLength);
    this.streams.set(id, stream);
    this.life.busy();
    this.#serve(stream, head, this);
    if (endStream) stream.halfClose();
  }
}
