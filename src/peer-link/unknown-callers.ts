/**
 * Limits the memory that unauthenticated connections to the peer port can use. A connection is authenticated
 * once it presents a node certificate or completes a handshake.
 */

import type { Socket } from 'node:net';
import { MemoryShare } from '../core/admission/memory-share.ts';
import { slotOf } from '../env/connection-slots.ts';
import { callerAt } from '../tls/connection-caller.ts';

const bytesMax = 8 * 1024 * 1024;
/**
 * The number of bytes charged for each stream. This charge keeps unauthenticated callers far below the
 * `Acceptor`'s stream limit.
 */
const streamBytes = 8 * 1024;

export class UnknownCallers {
  readonly #memory = new MemoryShare<Socket>(bytesMax);

  /** Charges a new connection for every byte that it sends before it authenticates. */
  add(socket: Socket): void {
    const slot = slotOf(socket);
    if (slot === undefined) return;
    const received = (bytes: Buffer): void => this.#charge(socket, bytes.length);
    const release = (): void => this.#memory.release(socket.off('data', received));
    socket.on('data', received).once('close', release);
    slot.onAuthenticated = release;
    if (callerAt({ socket }) !== undefined) slot.authenticate();
  }

  openedStream(socket: Socket): void {
    this.#charge(socket, streamBytes);
  }

  #charge(socket: Socket, bytes: number): void {
    if (slotOf(socket)?.isAuthenticated !== false) return;
    for (const evicted of this.#memory.charge(socket, bytes)) evicted.destroy();
  }
}
