/**
 * Limits the connections of one port. A new connection may take any free slot, because a burst of legitimate clients looks like a
 * flood until their credentials arrive. Until it has authenticated, a connection can lose its slot in two ways:
 *
 * - If the port is full, each new connection replaces the oldest unauthenticated one.
 * - After a grace period, unauthenticated connections keep only a small share of the slots.
 */

import type { Socket } from 'node:net';
import type { Timer, Timers } from './env.ts';

export interface ConnectionSlotsDependencies {
  readonly timers: Pick<Timers, 'after'>;
  /** Returns the current limit. */
  readonly connectionsMax: () => number;
  /** Called for each connection that is closed because of a limit. */
  readonly onClosed?: (reason: 'too-many' | 'unauthenticated') => void;
}

export interface Slot {
  readonly isAuthenticated: boolean;
  /** Lets the connection keep its slot. This is permanent, because a proxy sends the calls of many callers on one connection. */
  authenticate(): void;
  onAuthenticated?: () => void;
  /** Asks the caller to disconnect. Closing the socket instead would leave a write in transit with an unknown outcome. */
  shutdown?: () => void;
}

const graceMs = 10_000;
const unauthenticatedShare = 1 / 8;
/** Even a small port has room for this many health probes and scrapers, which never authenticate. */
const unauthenticatedMin = 64;

/** The slot is stored as a socket property, not in a WeakMap, because node:http2 exposes its sockets only through a proxy. */
const slotKey = Symbol('slot');
type SlottedSocket = Socket & { [slotKey]?: Slot | undefined };

export function slotOf(socket: Socket | undefined): Slot | undefined {
  return (socket as SlottedSocket | undefined)?.[slotKey];
}

/** Makes a TLS socket use the slot of the TCP socket that it wraps. */
export function inheritSlot(secure: Socket, plain: Socket): void {
  (secure as SlottedSocket)[slotKey] = slotOf(plain);
}

export class ConnectionSlots {
  readonly #dependencies: ConnectionSlotsDependencies;
  readonly #open = new Set<Socket>();
  /** The unauthenticated connections, oldest first. */
  readonly #unauthenticated = new Map<Socket, Timer>();
  /** The unauthenticated connections whose grace period has ended, oldest first. */
  readonly #overdue = new Set<Socket>();

  constructor(dependencies: ConnectionSlotsDependencies) {
    this.#dependencies = dependencies;
  }

  get connectionsMax(): number {
    return this.#dependencies.connectionsMax();
  }

  /** Gives a new connection a slot. If authenticated connections hold all slots, closes the connection and returns false. */
  admit(socket: Socket): boolean {
    const { timers, onClosed } = this.#dependencies;
    if (this.#open.size >= this.connectionsMax) {
      const [closed = socket] = this.#unauthenticated.keys();
      this.#remove(closed);
      closed.destroy();
      onClosed?.(closed === socket ? 'too-many' : 'unauthenticated');
      if (closed === socket) return false;
    }
    const slot: Slot & { isAuthenticated: boolean } = {
      isAuthenticated: false,
      authenticate: () => {
        if (slot.isAuthenticated) return;
        slot.isAuthenticated = true;
        this.#stopWaitingFor(socket);
        slot.onAuthenticated?.();
      },
    };
    (socket as SlottedSocket)[slotKey] = slot;
    this.#open.add(socket);
    this.#unauthenticated.set(
      socket,
      timers.after(graceMs, () => this.#endGrace(socket)),
    );
    socket.once('close', () => this.#remove(socket));
    return true;
  }

  #endGrace(socket: Socket): void {
    const { timers, onClosed } = this.#dependencies;
    this.#overdue.add(socket);
    if (this.#overdue.size <= Math.max(unauthenticatedMin, this.connectionsMax * unauthenticatedShare))
      return;
    const [oldest = socket] = this.#overdue;
    this.#overdue.delete(oldest);
    onClosed?.('unauthenticated');
    const shutdown = slotOf(oldest)?.shutdown;
    if (shutdown === undefined) oldest.destroy();
    else {
      this.#unauthenticated.set(
        oldest,
        timers.after(graceMs, () => oldest.destroy()),
      );
      shutdown();
    }
  }

  #stopWaitingFor(socket: Socket): void {
    this.#unauthenticated.get(socket)?.cancel();
    this.#unauthenticated.delete(socket);
    this.#overdue.delete(socket);
  }

  #remove(socket: Socket): void {
    this.#stopWaitingFor(socket);
    this.#open.delete(socket);
  }
}
