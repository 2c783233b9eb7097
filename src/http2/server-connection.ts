/** The server's side of an HTTP/2 connection: opens a stream for each request, and refuses those that it does not serve. */

import { Connection, type ConnectionDependencies, type ConnectionOptions } from './connection.ts';
import { errorCodes, windowMax } from './frame.ts';
import type { HeaderBlockHead } from './header-block.ts';
import { areTrailers, HeadReader, type RequestHead } from './request-head.ts';
import { Http2Stream, type Session } from './stream.ts';

export interface ServerConnectionDependencies extends ConnectionDependencies {
  readonly serve: ServeStream;
}

/** A client has opened a stream: gives it its receiver. */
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

  /** Ends the connection once its calls are done, also those that the client has sent but that have not arrived yet (6.8). */
  override shutdown(reason: string): void {
    if (this.#isClosing || this.isOver) return;
    this.#isClosing = true;
    this.output.goaway(windowMax, errorCodes.none, reason);
    // When the client answers the ping, everything that it sent before it knew has arrived.
    this.life.whenHeard(() => {
      this.servedUntil = this.lastStreamId;
      this.output.goaway(this.servedUntil, errorCodes.none, reason);
      this.endIfDone();
    });
  }

  protected override endIfDone(): void {
    if (this.servedUntil !== Number.POSITIVE_INFINITY && this.streams.size === 0) this.end();
  }

  /** Both sides end a connection in the same way, because the client may have opened streams that are still on their way. */
  protected override goneAway(): void {
    this.shutdown('');
  }

  /** 6.2 */
  protected override headerBlock(block: HeaderBlockHead, bytes: Buffer, start: number, end: number): void {
    const { streamId: id, endStream, dependsOnItself } = block;
    if (id <= this.lastStreamId || (id & 1) === 0) {
      // Decoded even if the stream is gone, because all streams share the header table.
      const fields = this.decoder.decode(bytes, start, end);
      const areWell = endStream && !dependsOnItself && fields !== undefined && areTrailers(fields);
      // 8.1: trailers say nothing that gRPC asks of clients.
      const stream = this.streamOf(id);
      if (areWell) stream?.halfClose();
      else if (stream !== undefined) this.streamError(stream, errorCodes.protocol);
      return;
    }
    this.lastStreamId = id;
    const head = this.#heads.read(bytes, start, end);
    // 6.8: the client was told that this stream is not served.
    if (id > this.servedUntil) return;
    if (this.streams.size >= this.#streamsMax) this.#reject(id, errorCodes.refusedStream);
    else if (head === 'too-large') this.#reject(id, errorCodes.enhanceYourCalm);
    else if (head === 'malformed' || dependsOnItself || (endStream && (head.contentLength ?? 0) > 0)) {
      this.#reject(id, errorCodes.protocol);
    } else this.#open(id, head, endStream);
  }

  #open(id: number, head: RequestHead, endStream: boolean): void {
    const stream = new Http2Stream(this, id, this.sendWindow, head.contentLength);
    this.streams.set(id, stream);
    this.life.busy();
    this.#serve(stream, head, this);
    if (endStream) stream.halfClose();
  }

  /** Refuses to open a stream. Each refusal is counted, because it costs work too. */
  #reject(id: number, code: number): void {
    this.guard.reset(this.nowMs);
    this.output.reset(id, code);
    this.resets.add(id);
  }
}
