/**
 * Reads request bodies with limits on size, time and total memory. After a rejection, node:http discards the rest of the body
 * instead of closing the connection, because a reset could destroy the response before the client reads it.
 */

import type { IncomingMessage, ServerResponse } from 'node:http';
import type { UploadBudget } from '../core/admission/upload-window.ts';
import { grouped } from '../core/coordinator/failure.ts';
import type { Env } from '../env/env.ts';
import { Rejection } from './problem.ts';

export interface BodyReaderDependencies {
  readonly env: Env;
  /** Shared with gRPC uploads. */
  readonly uploads: UploadBudget;
}

export interface BodyReaderOptions {
  readonly messageBytesMax: number;
  readonly bodyMsMax: number;
}

/** The part of an `Exchange` that reading its body needs. */
interface Upload {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  onceOver(listener: () => void): void;
}

/** Each request may buffer this much without using the budget, so that large uploads can't block small requests. */
const freeBytes = 16 * 1024;
const noBytes: Buffer = Buffer.alloc(0);

export class BodyReader {
  readonly #dependencies: BodyReaderDependencies;
  readonly #options: BodyReaderOptions;
  /** One upload at a time may exceed the budget, which can be smaller than the largest valid body. */
  #overdrawn: Upload | undefined;

  constructor(dependencies: BodyReaderDependencies, options: BodyReaderOptions) {
    this.#dependencies = dependencies;
    this.#options = options;
  }

  read(exchange: Upload, bytesMax: number = this.#options.messageBytesMax): Promise<Buffer> {
    const { request, response } = exchange;
    const { 'content-length': length, 'content-encoding': encoding = 'identity' } = request.headers;
    if (encoding.toLowerCase() !== 'identity') {
      response.setHeader('Accept-Encoding', 'identity');
      return Promise.reject(compressedBody());
    }
    const expectedBytes = length === undefined ? bytesMax : Number(length);
    if (expectedBytes > bytesMax) return Promise.reject(oversizedBody(bytesMax));
    return new Promise((resolve, reject) => {
      // Chunks are copied into one growing buffer, because a list of tiny chunks would use far more memory than the body itself.
      let buffer = noBytes;
      let size = 0;
      let reserved = 0;
      let isReading = true;
      const stop = (error?: Rejection): void => {
        isReading = false;
        timer.cancel();
        request.off('data', add).off('end', stop);
        // The budget covers only the upload, because the response may be a stream that stays open for hours.
        this.#dependencies.uploads.giveBack(reserved);
        if (this.#overdrawn === exchange) this.#overdrawn = undefined;
        if (error === undefined) resolve(buffer.subarray(0, size));
        else reject(error);
        buffer = noBytes;
      };
      const grow = (chunk: Buffer): boolean => {
        const capacity = Math.min(expectedBytes, Math.max(size + chunk.length, size * 2));
        const extra = Math.max(0, capacity - freeBytes) - reserved;
        if (this.#dependencies.uploads.take(extra)) reserved += extra;
        else if ((this.#overdrawn ?? exchange) === exchange) this.#overdrawn = exchange;
        else return false;
        buffer = size === 0 ? chunk : Buffer.concat([buffer.subarray(0, size), chunk], capacity);
        return true;
      };
      const add = (chunk: Buffer): void => {
        const needed = size + chunk.length;
        if (needed > bytesMax) stop(oversizedBody(bytesMax));
        else if (needed <= buffer.length) chunk.copy(buffer, size);
        else if (!grow(chunk))
          stop(
            new Rejection(
              429,
              'the node is overloaded with uploads; the request was not executed. Retry, or use another node',
            ),
          );
        size = needed;
      };
      const { bodyMsMax } = this.#options;
      const timer = this.#dependencies.env.timers.after(bodyMsMax, () => {
        response.shouldKeepAlive = false;
        stop(
          new Rejection(
            408,
            `the request body did not arrive within ${grouped(bodyMsMax)} ms. Send it faster, or raise http.body_ms_max`,
          ),
        );
      });
      request.on('data', add).on('end', stop);
      exchange.onceOver(() => {
        if (isReading) stop(new Rejection(400, 'the connection closed before the request body was complete'));
      });
    });
  }
}

export function compressedBody(): Rejection {
  return new Rejection(415, 'compressed requests are not supported: send the request uncompressed', 'body');
}

function oversizedBody(bytesMax: number): Rejection {
  return new Rejection(
    413,
    `the request body exceeds the limit of ${grouped(bytesMax)} bytes. Send a smaller value or fewer items`,
    'body',
  );
}
