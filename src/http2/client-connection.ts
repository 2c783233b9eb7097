/**
 * The client side of an HTTP/2 connection with a single stream. Each stream gets its own connection to avoid head-of-line blocking.
 */

import { Connection, type ConnectionDependencies, type ConnectionOptions } from './connection.ts';
import { errorCodes } from './frame.ts';
import type { HeaderBlockHead } from './header-block.ts';
import type { HeaderField } from './header-field.ts';
import { encodeFields, type Field } from './hpack-encoder.ts';
import { Http2Stream } from './stream.ts';

export interface ClientConnectionDependencies extends ConnectionDependencies {
  readonly request: readonly Field[];
  /** Called with the response headers, and again with the trailers. */
  readonly onHeaders: (fields: readonly HeaderField[]) => void;
}

const streamId = 1;

export class ClientConnection extends Connection {
  readonly stream: Http2Stream;
  readonly #onHeaders: ClientConnectionDependencies['onHeaders'];

  /** Sends the request immediately, even if the socket is still connecting. */
  constructor(dependencies: ClientConnectionDependencies, options: Omit<ConnectionOptions, 'streamsMax'>) {
    super(dependencies, { ...options, streamsMax: 1 }, 'client');
    this.#onHeaders = dependencies.onHeaders;
    this.stream = new Http2Stream(this, streamId, this.sendWindow, undefined);
    this.streams.set(streamId, this.stream);
    this.lastStreamId = streamId;
    this.life.busy();
    this.stream.respond(encodeFields(dependencies.request), false);
  }

  /** Closes the socket immediately, because the only stream has ended. */
  override shutdown(): void {
    this.socket.destroy();
  }

  /**
   * Handles GOAWAY. If the shutdown is graceful and the server has accepted the stream, the stream continues. Otherwise, it fails.
   */
  protected override goneAway(lastStreamId: number, code: number): void {
    if (code === errorCodes.none && lastStreamId >= streamId) return;
    this.fault ??= `the peer closed the connection with HTTP/2 code ${code}`;
    this.stream.abandon(errorCodes.refusedStream);
  }

  protected override headerBlock(block: HeaderBlockHead, bytes: Buffer, start: number, end: number): void {
    // Decode even if the stream is closed, because later blocks may refer to table entries that this block adds.
    const fields = this.decoder.decode(bytes, start, end);
    const stream = this.streamOf(block.streamId);
    if (stream === undefined) return;
    if (fields === undefined) {
      this.streamError(stream, errorCodes.enhanceYourCalm);
      return;
    }
    this.#onHeaders(fields);
    if (block.endStream) stream.halfClose();
  }
}
