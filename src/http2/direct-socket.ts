/**
 * Reads and writes a plaintext TCP socket without Node's stream layer. For each read, that layer allocates an ArrayBuffer, and for
 * each write, it allocates a native request and schedules a callback. At low load, nothing is batched, so every request pays for
 * this several times (ADR 21).
 *
 * Both shortcuts need private fields of `net.Socket`. If a field is missing, or the socket uses TLS, the stream layer does the work.
 */

import { writeSync } from 'node:fs';
import { Socket } from 'node:net';

interface SocketInternals {
  readonly _handle?: { readonly fd?: number; useUserBuffer?(buffer: Uint8Array): void } | null;
  [field: symbol]: unknown;
}

/** All sockets read into this buffer, and each chunk is copied out before the next read. It has the size of libuv's own reads. */
const sharedBuffer = new Uint8Array(64 * 1024);

/** Returns the native handle of a plaintext socket. `TLSSocket` is a subclass, and its file descriptor carries ciphertext. */
function handleOf(socket: object): SocketInternals['_handle'] {
  return socket.constructor === Socket ? (socket as SocketInternals)._handle : undefined;
}

/** Calls `receive` with each chunk that arrives, in order. A chunk is never modified afterward. */
export function readChunks(socket: Socket, receive: (chunk: Buffer) => void): void {
  let isDecided = false;
  socket.on('data', (chunk: Buffer) => {
    // Wait until the stream's own buffer is empty, so that a direct read can't overtake buffered bytes.
    if (!isDecided && socket.readableLength === 0) {
      isDecided = true;
      readDirectly(socket, receive);
    }
    receive(chunk);
  });
}

/** Does what the `onread` option of `net.Socket` does. A server can't pass that option to the sockets that it accepts. */
function readDirectly(socket: Socket, receive: (chunk: Buffer) => void): void {
  const handle = handleOf(socket);
  const fields = Object.getOwnPropertySymbols(socket);
  const bufferField = fields.find(({ description }) => description === 'kBuffer');
  const callbackField = fields.find(({ description }) => description === 'kBufferCb');
  if (handle?.useUserBuffer === undefined || bufferField === undefined || callbackField === undefined) return;
  const internals = socket as unknown as SocketInternals;
  internals[bufferField] = sharedBuffer;
  internals[callbackField] = (length: number): void => {
    // Small chunks come from Node's buffer pool.
    const chunk = Buffer.allocUnsafe(length);
    chunk.set(new Uint8Array(sharedBuffer.buffer, 0, length));
    receive(chunk);
  };
  handle.useUserBuffer(sharedBuffer);
}

export type WritableSocket = Pick<
  Socket,
  'write' | 'writable' | 'writableLength' | 'connecting' | 'destroyed' | 'destroy'
>;

export class DirectWriter {
  readonly #socket: WritableSocket;
  /** The file descriptor, or -1 if there is none to write to, as on Windows. It's looked up once the socket is connected. */
  #descriptor: number | undefined;

  constructor(socket: WritableSocket) {
    this.#socket = socket;
  }

  /**
   * Writes as many of the first `length` bytes as the kernel accepts without blocking, and returns that number. The caller must pass
   * the rest to `socket.write`. A write error destroys the socket, as it does in `socket.write`.
   */
  write(bytes: Uint8Array, length: number): number {
    const socket = this.#socket;
    // Queued bytes must go first. Once a socket is destroyed, it isn't writable, and its descriptor may belong to another file.
    if (!socket.writable || socket.connecting || socket.writableLength > 0) return 0;
    this.#descriptor ??= handleOf(socket)?.fd ?? -1;
    if (this.#descriptor < 0) return 0;
    try {
      return writeSync(this.#descriptor, bytes, 0, length);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') socket.destroy(error as Error);
      return 0;
    }
  }
}
