/** The messages that answer a gRPC call with a stream of answers, as they come in. */

import { type ClientHttp2Stream, constants } from 'node:http2';
import { type CallEnd, endOfStream, RESPONSE_BYTES_MAX, type StreamHeaders } from './unary-response.ts';

/** Flag of compression and length. */
const prefixBytes = 5;

/** Cuts messages out of bytes that come in pieces of any length. */
export class MessageReader {
  #chunks: Buffer[] = [];
  #length = 0;

  add(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.#length += chunk.length;
  }

  /** The next whole message. `undefined`: it has not arrived yet. Throws when it is compressed or too large. */
  next(): Uint8Array | undefined {
    if (this.#length < prefixBytes) return undefined;
    if ((this.#chunks[0] as Buffer).length < prefixBytes) this.#join();
    const first = this.#chunks[0] as Buffer;
    const length = first.readUInt32BE(1);
    // Nobody asked for compression.
    if (first[0] !== 0) throw new Error('a message of the server is compressed');
    if (length > RESPONSE_BYTES_MAX)
      throw new Error(`Received message larger than max (${length} vs ${RESPONSE_BYTES_MAX})`);
    const end = prefixBytes + length;
    if (this.#length < end) return undefined;
    if (first.length < end) this.#join();
    const whole = this.#chunks[0] as Buffer;
    if (whole.length === end) this.#chunks.shift();
    else this.#chunks[0] = whole.subarray(end);
    this.#length -= end;
    return whole.subarray(prefixBytes, end);
  }

  #join(): void {
    this.#chunks = [Buffer.concat(this.#chunks)];
  }
}

export interface StreamEnds {
  /** Cancels the call. */
  readonly stop: AbortSignal;
  /** A server that says nothing for so long is taken for dead, and its connection is dropped. */
  readonly silentMsMax: number;
}

/**
 * Gives the messages, and returns how the call ended. `undefined`: well, or because of `stop`. Nothing is read ahead of whoever takes the
 * messages, and the time that they take for it does not count as silence.
 */
export async function* receiveMessages(
  stream: ClientHttp2Stream,
  { stop, silentMsMax }: StreamEnds,
): AsyncGenerator<Uint8Array, CallEnd | undefined> {
  const { session } = stream;
  const headers: StreamHeaders = {};
  let error: Error | undefined;
  const closed = new Promise<void>((resolve) => stream.once('close', resolve));
  stream.on('response', (first) => Object.assign(headers, first));
  stream.on('trailers', (last) => Object.assign(headers, last));
  const cancel = (): void => stream.close(constants.NGHTTP2_CANCEL);
  stop.addEventListener('abort', cancel);
  if (stop.aborted) cancel();
  let silent: CallEnd | undefined;
  const listen = (): NodeJS.Timeout =>
    setTimeout(() => {
      silent = { code: 'UNAVAILABLE', message: `the server has said nothing for ${silentMsMax} ms` };
      session?.destroy();
    }, silentMsMax);
  let silence = listen();
  const reader = new MessageReader();
  try {
    for await (const chunk of stream) {
      clearTimeout(silence);
      reader.add(chunk as Buffer);
      for (let message = reader.next(); message !== undefined; message = reader.next()) yield message;
      silence = listen();
    }
  } catch (broken) {
    error = broken as Error;
  } finally {
    clearTimeout(silence);
    stop.removeEventListener('abort', cancel);
    // Needed also if nobody reads the rest.
    cancel();
  }
  await closed;
  return stop.aborted ? undefined : (silent ?? endOfStream(headers, stream, session, error));
}
