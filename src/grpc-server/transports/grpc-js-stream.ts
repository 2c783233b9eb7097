/**
 * Lets grpc-js serve those streams of Kindred's own HTTP/2 that are not plain unary calls. grpc-js expects the ServerHttp2Stream
 * of node:http2, so each stream gets a Duplex with the members that grpc-js uses.
 */

import type { OutgoingHttpHeaders } from 'node:http2';
import { Duplex } from 'node:stream';
import type { Server } from '@grpc/grpc-js';
import { errorCodes } from '../../http2/frame.ts';
import { encodeFields, type Field } from '../../http2/hpack-encoder.ts';
import type { RequestHead } from '../../http2/request-head.ts';
import type { ServeStream } from '../../http2/server-connection.ts';
import type { Http2Stream, Session, StreamReceiver } from '../../http2/stream.ts';
import type { RejectUnread } from '../incoming-call.ts';
import { completeStatus, shortenTimeout } from './grpc-js-headers.ts';

/** Members of grpc-js that are used here although they are not public. `server.test.ts` fails if one goes. */
interface GrpcJsInternals {
  _streamHandler(interceptors: readonly never[], stream: GrpcJsStream, headers: Record<string, string>): void;
}

/** Makes grpc-js serve streams of Kindred's own HTTP/2. */
export function grpcJsStreams(server: Server, rejectUnread: RejectUnread): ServeStream {
  const internals = server as unknown as GrpcJsInternals;
  return (stream, head, session) => {
    const request = headersOf(head);
    const adapted = new GrpcJsStream(stream, session, (response) =>
      completeStatus(response, request, adapted, rejectUnread),
    );
    stream.receiver = adapted;
    internals._streamHandler([], adapted, request);
  };
}

class GrpcJsStream extends Duplex implements StreamReceiver {
  readonly session: Session;
  /** Why the stream is over, as an error code of HTTP/2. */
  rstCode: number = errorCodes.none;
  readonly #stream: Http2Stream;
  readonly #complete: (response: OutgoingHttpHeaders) => OutgoingHttpHeaders;
  /** Bytes that arrived and have not been used yet. */
  #uncredited = 0;
  #hasResponded = false;
  #hasEnded = false;
  #waitsForTrailers = false;

  /** `complete` corrects the headers and trailers of grpc-js's answers. */
  constructor(
    stream: Http2Stream,
    session: Session,
    complete: (response: OutgoingHttpHeaders) => OutgoingHttpHeaders,
  ) {
    // The stream is destroyed when its last frame has left, which is later than the last write.
    super({ autoDestroy: false });
    this.#stream = stream;
    this.#complete = complete;
    this.session = session;
    // Writing after the end, or to a client that is gone, is an error. `close` follows and ends the call.
    this.on('error', () => {});
  }

  // ---- what the client does ----

  body(bytes: Buffer): void {
    this.#uncredited += bytes.length;
    if (this.destroyed || this.push(bytes)) this.#credit();
  }

  halfClosed(): void {
    this.push(null);
  }

  over(code: number): void {
    this.rstCode = code;
    this.destroy();
  }

  /** As `CallStream` asks. */
  get movedMs(): number {
    return this.#stream.movedMs;
  }

  // ---- what grpc-js does ----

  respond(
    headers: OutgoingHttpHeaders,
    options: { endStream?: boolean; waitForTrailers?: boolean } = {},
  ): void {
    if (this.#hasResponded || this.destroyed) return;
    this.#hasResponded = true;
    this.#waitsForTrailers = options.waitForTrailers === true;
    this.#hasEnded = options.endStream === true;
    this.#stream.respond(encodeFields(fieldsOf(this.#complete(headers))), this.#hasEnded);
    if (this.#hasEnded) this.end();
  }

  sendTrailers(headers: OutgoingHttpHeaders): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#stream.finish(encodeFields(fieldsOf(this.#complete(headers))));
  }

  close(code: number = errorCodes.none): void {
    this.#stream.close(code);
  }

  // ---- Duplex ----

  override _read(): void {
    this.#credit();
  }

  override _write(bytes: Buffer, _encoding: string, done: (error?: Error | null) => void): void {
    this.#stream.write(bytes, () => done());
  }

  override _final(done: (error?: Error | null) => void): void {
    if (this.#waitsForTrailers && !this.#hasEnded) this.emit('wantTrailers');
    if (!this.#hasEnded) {
      this.#hasEnded = true;
      this.#stream.finish('none');
    }
    done();
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    this.#stream.close(error === null ? errorCodes.cancel : errorCodes.internal);
    done(error);
  }

  #credit(): void {
    const bytes = this.#uncredited;
    this.#uncredited = 0;
    if (bytes > 0) this.#stream.credit(bytes);
  }
}

/** Headers as node:http2 gives them: each name once, with its values joined. */
function headersOf({ fields }: RequestHead): Record<string, string> {
  const headers: Record<string, string> = Object.create(null) as Record<string, string>;
  for (const { name, value } of fields) {
    const before = headers[name];
    if (before === undefined) headers[name] = value;
    else if (!onceOnly.has(name)) headers[name] = `${before}${name === 'cookie' ? '; ' : ', '}${value}`;
  }
  shortenTimeout(headers);
  return headers;
}

/** Only the first value of these headers counts. */
const onceOnly: ReadonlySet<string> = new Set([
  'content-type',
  'content-length',
  'grpc-timeout',
  'te',
  'user-agent',
  'authorization',
  'host',
]);

function fieldsOf(headers: OutgoingHttpHeaders): Field[] {
  const pseudo: Field[] = [];
  const fields: Field[] = [];
  for (const name in headers) {
    const values = headers[name];
    if (values === undefined) continue;
    for (const value of Array.isArray(values) ? values : [values]) {
      (name.startsWith(':') ? pseudo : fields).push([name, String(value)]);
    }
  }
  return [...pseudo, ...fields];
}
