/** One HTTP request and its response, as the in-process transport sees them. */

import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Env } from '../env/env.ts';
import { unauthenticatedRequestBytesMax } from '../grpc-server/call-authenticator.ts';
import {
  type CallStream,
  nodeHeader,
  type PresentedCredentials,
  previousAttemptsHeader,
} from '../grpc-server/incoming-call.ts';
import type { CallOrigin, InProcessTransport } from '../grpc-server/transports/in-process.ts';
import type { BodyReader } from './body-reader.ts';
import type { Connection } from './connections.ts';

const sliceBytes = 64 * 1024;

/** The objects that all exchanges of a node share. */
export interface ExchangeContext {
  readonly env: Env;
  readonly transport: Pick<InProcessTransport, keyof InProcessTransport>;
  readonly bodies: BodyReader;
}

export class Exchange implements CallOrigin, CallStream {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly connection: Connection;
  readonly context: ExchangeContext;
  readonly protocol = 'http';
  readonly tracer: CallOrigin['tracer'];
  /** The client's timeout, measured from the arrival of the request. Set it before making a call. */
  timeoutMs: number = Number.POSITIVE_INFINITY;
  isAuthenticated = false;
  isOver = false;
  bodyBytes = 0;
  /** Implements `CallStream`. */
  movedMs = 0;
  readonly #arrivedEpochMs: number;
  readonly #listeners: (() => void)[] = [];

  constructor(
    context: ExchangeContext,
    connection: Connection,
    response: ServerResponse,
    tracer: CallOrigin['tracer'],
  ) {
    this.context = context;
    this.connection = connection;
    this.tracer = tracer;
    this.request = response.req;
    this.response = response;
    this.#arrivedEpochMs = context.env.clock.wallMicros() / 1000;
  }

  get shown(): PresentedCredentials {
    const { authorization } = this.request.headers;
    if (this.connection.shown.authorization !== authorization) this.connection.shown = { authorization };
    return this.connection.shown;
  }

  get traceparent(): string | undefined {
    return this.request.headers['traceparent'] as string | undefined;
  }

  get tracestate(): string | undefined {
    return this.request.headers['tracestate'] as string | undefined;
  }

  get node(): string | undefined {
    return this.request.headers[nodeHeader] as string | undefined;
  }

  get stream(): CallStream {
    return this;
  }

  get writableEnded(): boolean {
    return this.isOver;
  }

  /** Aborts the response. HTTP/1.1 can do that only by closing the connection. */
  close(): void {
    this.connection.socket.destroy();
  }

  headerBytes(): number {
    let bytes = 0;
    for (const text of this.request.rawHeaders) bytes += text.length;
    return bytes;
  }

  isRetry(): boolean {
    return Number(this.request.headers[previousAttemptsHeader]) > 0;
  }

  deadlineEpochMs(): number {
    return this.#arrivedEpochMs + this.timeoutMs;
  }

  onceOver(listener: () => void): void {
    if (this.isOver) listener();
    else this.#listeners.push(listener);
  }

  /** Called once, when the response has been sent or the connection has closed. */
  finish(): void {
    this.isOver = true;
    if (this.connection.uploading === this.response) this.connection.uploading = undefined;
    for (const listener of this.#listeners) listener();
  }

  /** Reads the whole body. Rejects with RpcError if it is too large, too slow or malformed, or if the node is short of memory. */
  async body(bytesMax?: number): Promise<Buffer> {
    this.connection.uploading = this.response;
    const body = await this.context.bodies.read(
      this,
      this.isAuthenticated ? bytesMax : unauthenticatedRequestBytesMax,
    );
    this.bodyBytes = body.length;
    return body;
  }

  /** Decompresses a message from the body, with the same limits as `body`. */
  gunzip(message: Buffer, bytesMax: number): Promise<Buffer> {
    return this.context.bodies.gunzip(
      this,
      message,
      this.isAuthenticated ? bytesMax : unauthenticatedRequestBytesMax,
    );
  }

  /** Writes part of a streamed response, and resolves when the next part may be written. Slices reveal a slow client's progress. */
  async write(chunk: Uint8Array | string): Promise<void> {
    const bytes = typeof chunk === 'string' ? Buffer.from(chunk) : chunk;
    for (let from = 0; from < bytes.length && !this.isOver; from += sliceBytes) {
      if (this.response.write(bytes.subarray(from, from + sliceBytes))) continue;
      await this.#drained();
      this.movedMs = this.context.env.clock.monotonicMs();
    }
  }

  #drained(): Promise<void> {
    const { response } = this;
    return new Promise((resolve) => {
      const resume = (): void => {
        response.off('drain', resume).off('close', resume);
        resolve();
      };
      response.on('drain', resume).on('close', resume);
    });
  }
}
