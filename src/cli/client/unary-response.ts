/** The answer to a unary gRPC call as it comes in, and how the call ended where there is none. */

import { type ClientHttp2Stream, constants, type Http2Session, type IncomingHttpHeaders } from 'node:http2';
import { codeText } from '../../grpc-server/status-code.ts';

/** How a call without an answer ended. */
export interface CallEnd {
  /** Name of the gRPC code: `UNAVAILABLE`. */
  readonly code: string;
  readonly message: string;
  /** The bytes of a `google.rpc.Status`, where the server sent one. */
  readonly status?: Uint8Array | undefined;
  /** The server did not look at the request. */
  readonly isRejected?: true;
}

/** Answers larger than gRPC's 4 MiB: a key may hold 8 MiB of siblings. */
export const RESPONSE_BYTES_MAX: number = 16 * 1024 * 1024;
/** Flag of compression and length. */
const prefixBytes = 5;

/** Codes for answers of HTTP servers (https://github.com/grpc/grpc/blob/master/doc/http-grpc-status-mapping.md). */
const codeOfHttpStatus: ReadonlyMap<number, string> = new Map([
  [400, 'INTERNAL'],
  [401, 'UNAUTHENTICATED'],
  [403, 'PERMISSION_DENIED'],
  [404, 'UNIMPLEMENTED'],
  [429, 'UNAVAILABLE'],
  [502, 'UNAVAILABLE'],
  [503, 'UNAVAILABLE'],
  [504, 'UNAVAILABLE'],
]);
const codeOfReset: ReadonlyMap<number, string> = new Map([
  [constants.NGHTTP2_CANCEL, 'CANCELLED'],
  [constants.NGHTTP2_ENHANCE_YOUR_CALM, 'RESOURCE_EXHAUSTED'],
  [constants.NGHTTP2_INADEQUATE_SECURITY, 'PERMISSION_DENIED'],
]);

/** `message` as gRPC sends it. */
export function framed(message: Uint8Array): Uint8Array {
  const prefix = Buffer.alloc(prefixBytes);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

/** The message that answers the call on `stream`, or how the call ended. `giveUp` cancels it, and it ends with `tooLate`. */
export function receiveResponse(
  stream: ClientHttp2Stream,
  giveUp: AbortSignal,
  tooLate: string,
): Promise<Uint8Array | CallEnd> {
  return new Promise((resolve) => {
    const { session } = stream;
    const chunks: Buffer[] = [];
    let length = 0;
    let headers: IncomingHttpHeaders = {};
    let error: Error | undefined;
    let cancelled: CallEnd | undefined;
    const cancel = (end: CallEnd): void => {
      cancelled ??= end;
      stream.close(constants.NGHTTP2_CANCEL);
    };
    const onGiveUp = (): void => cancel({ code: 'DEADLINE_EXCEEDED', message: tooLate });
    // A process that stood still may find its time over before it has sent anything.
    if (giveUp.aborted) onGiveUp();
    giveUp.addEventListener('abort', onGiveUp);
    stream.on('response', (first) => {
      headers = first;
    });
    stream.on('trailers', (last) => {
      headers = { ...headers, ...last };
    });
    stream.on('data', (chunk: Buffer) => {
      chunks.push(chunk);
      length += chunk.length;
      if (length > prefixBytes + RESPONSE_BYTES_MAX) cancel(tooLarge(Buffer.concat(chunks)));
    });
    stream.on('error', (broken) => {
      error = broken;
    });
    stream.on('close', () => {
      giveUp.removeEventListener('abort', onGiveUp);
      resolve(cancelled ?? ended(headers, Buffer.concat(chunks)) ?? brokenOff(stream, session, error));
    });
  });
}

/** Headers and trailers of an answer. */
export type StreamHeaders = IncomingHttpHeaders;

/** How a stream of answers ended. `undefined`: well. */
export function endOfStream(
  headers: StreamHeaders,
  stream: ClientHttp2Stream,
  session: Http2Session | undefined,
  error: Error | undefined,
): CallEnd | undefined {
  if (headers['grpc-status'] === '0') return undefined;
  const end = ended(headers, Buffer.alloc(0));
  return end === undefined || end instanceof Uint8Array ? brokenOff(stream, session, error) : end;
}

/**
 * How a call ended on which the server did not have the last word. Node says `cancelled` of streams that lose their connection.
 */
function brokenOff(
  { rstCode }: ClientHttp2Stream,
  session: Http2Session | undefined,
  error: Error | undefined,
): CallEnd {
  // RFC 9113, 8.7: the server has processed nothing of such a stream.
  if (rstCode === constants.NGHTTP2_REFUSED_STREAM)
    return { code: 'UNAVAILABLE', message: 'the server takes no more calls', isRejected: true };
  if (session?.closed !== false)
    return { code: 'UNAVAILABLE', message: error?.message ?? 'Connection dropped' };
  const code = codeOfReset.get(rstCode ?? 0) ?? 'INTERNAL';
  return { code, message: `the server ended the call without a status (HTTP/2 code ${rstCode})` };
}

function tooLarge(start: Buffer): CallEnd {
  const message = `Received message larger than max (${start.readUInt32BE(1)} vs ${RESPONSE_BYTES_MAX})`;
  return { code: 'RESOURCE_EXHAUSTED', message };
}

/** What the server's headers say of the end of the call, with `body` as its answer. Undefined where they say nothing. */
function ended(headers: IncomingHttpHeaders, body: Buffer): Uint8Array | CallEnd | undefined {
  const code = headers['grpc-status'];
  if (code === undefined) {
    // A number, whatever the types of Node say.
    const http = Number(headers[':status'] ?? 200);
    if (http === 200) return undefined;
    return { code: codeOfHttpStatus.get(http) ?? 'UNKNOWN', message: `Received HTTP status code ${http}` };
  }
  if (Number(code) === 0) return messageIn(body);
  const details = headers['grpc-status-details-bin'];
  return {
    code: codeText(Number(code)),
    message: decoded(String(headers['grpc-message'] ?? '')),
    status: details === undefined ? undefined : Buffer.from(String(details), 'base64'),
  };
}

function messageIn(body: Buffer): Uint8Array | CallEnd {
  // Nobody asked for compression.
  const isWhole =
    body.length >= prefixBytes && body[0] === 0 && body.readUInt32BE(1) === body.length - prefixBytes;
  return isWhole
    ? body.subarray(prefixBytes)
    : { code: 'INTERNAL', message: 'the answer is not one whole message without compression' };
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // Made by somebody else, and good enough as it is.
  }
}
