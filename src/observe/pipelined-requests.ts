/**
 * Limits the memory of pipelined requests that wait for an earlier response on their connection. node:http parses all the requests that
 * it has read, and keeps each one until its turn, even if it has been rejected. Only closing the connection frees them.
 */

import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { MemoryShare } from '../core/admission/memory-share.ts';

const waitingBytesMax = 32 * 1024 * 1024;
/** The memory of the objects of a request and its response. */
const requestBytes = 4 * 1024;
/** The memory of a header's name or value, in addition to its text. */
const headerTextBytes = 64;
/** node:http stops reading a body once it has buffered this much. */
const bodyBytesMax = 128 * 1024;

export class PipelinedRequests {
  readonly #memory = new MemoryShare<Socket>(waitingBytesMax);
  readonly #watched = new WeakSet<Socket>();

  /**
   * Counts a request until `response` gets its turn, or until the connection closes. If memory runs out, closes the connection that
   * holds the most. Returns false if the request's own connection is closed.
   */
  admit(request: IncomingMessage, response?: ServerResponse): boolean {
    const { socket } = request;
    if (socket.destroyed) return false;
    if (!this.#watched.has(socket)) {
      this.#watched.add(socket);
      socket.once('close', () => this.#memory.release(socket));
    }
    const bytes = bytesOf(request);
    for (const evicted of this.#memory.charge(socket, bytes)) evicted.destroy();
    response?.once('socket', () => {
      if (!socket.destroyed) this.#memory.charge(socket, -bytes);
    });
    return !socket.destroyed;
  }
}

function bytesOf({ url = '', rawHeaders, headers }: IncomingMessage): number {
  const bodyBytes = 'transfer-encoding' in headers ? bodyBytesMax : Number(headers['content-length']) || 0;
  let bytes = requestBytes + url.length + Math.min(bodyBytes, bodyBytesMax);
  for (const text of rawHeaders) bytes += headerTextBytes + text.length;
  return bytes;
}
