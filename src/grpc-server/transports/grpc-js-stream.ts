/**
 * Connects the built-in HTTP/2 server to grpc-js, which serves everything except plain unary calls. grpc-js expects a node:http2
 * ServerHttp2Stream, so each stream is wrapped in a Duplex with the members that grpc-js uses.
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
import { completeStatus, headerRejection, shortenTimeout } from './grpc-js-headers.ts';
import type { MessageIntake } from './message-intake.ts';

/** Private members of grpc-js. `server.test.ts` fails if one is removed. */
interface GrpcJsInternals {
  _streamHandler(interceptors: readonly never[], stream: GrpcJsStream, headers: Record<string, string>): void;
}

export function grpcJsStreams(server: Server, rejectUnread: RejectUnread): ServeStream {
  const internals = server as unknown as GrpcJsInternals;
  return (stream, head, session) => {
    const request = headersOf(head);
    const rejection = headerRejection(request, rejectUnread);
    if (rejection !== undefined) {
      stream.respond(encodeFields(fieldsOf(rejection)), true);
      return;
    }
    const adapted = new GrpcJsStream(stream, session, (response) =>
      completeStatus(response, request, adapted, rejectUnread),
    );
    stream.receiver = adapted;
    internals._streamHandler([], adapted, request);
  };
}

export class GrpcJsStream extends Duplex implements StreamReceiver {
  readonly session: Session;
  /** The HTTP/2 error code with which the stream closed. */
  rstCode: number = errorCodes.none;
  /** Reads the request. A call that grpc-js rejects because of its headers has none. */
  intake: MessageIntake | undefined;
  readonly #stream: Http2Stream;
  readonly #complete: (response: OutgoingHttpHeaders) => OutgoingHttpHeaders;
  #hasResponded = false;
  #hasEnded = false;
  #waitsForTrailers = false;

  /** `complete` fixes the response headers and trailers that grpc-js produces. */
  constructor(
    stream: Http2Stream,
    session: Session,
    complete: (response: OutgoingHttpHeaders) => OutgoingHttpHeaders,
  ) {
    // Disable `autoDestroy`, because the stream must outlive its last write until the last frame has been flushed.
    super({ autoDestroy: false });
    this.#stream = stream;
    this.#complete = complete;
    this.session = session;
    // An ended stream must still send its status. Any other stream can't write after an error, so its client would wait forever.
    this.on('error', (error) => {
      if (!this.writableEnded) this.destroy(error);
    });
  }

  // ---- client events ----

  body(bytes: Buffer): void {
    this.intake?.body(bytes);
  }

  halfClosed(): void {
    this.intake?.halfClosed();
  }

  over(code: number): void {
    this.rstCode = code;
    this.destroy();
  }

  credit(bytes: number): void {
    if (bytes > 0) this.#stream.credit(bytes);
  }

  /** Implements `CallStream`. */
  get movedMs(): number {
    return this.#stream.movedMs;
  }

  // ---- called by grpc-js ----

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

  override _read(): void {}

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
}

/** Returns the headers in the form that node:http2 uses, with the values of a repeated name joined. */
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

/** Only the first value of these headers is used. */
const onceOnly: ReadonlySet<string> = new Set([
  'content-type',
  'content-length',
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
