/**
 * A TCP proxy in front of a node's client port that injects network faults. It can reset open connections, reject new ones, and
 * stall or delay traffic in either direction.
 */

import { connect, createServer, type Server, type Socket } from 'node:net';

/** `requests` flow from the client to the node, and `answers` flow back. */
export type Direction = 'requests' | 'answers';

const bytesHeldMax = 16 * 1024 * 1024;

export class FaultProxy {
  readonly port: number;
  readonly #target: number;
  readonly #host: string;
  readonly #sockets = new Set<Socket>();
  readonly #gates: Record<Direction, Gate> = { requests: new Gate(), answers: new Gate() };
  #server: Server | undefined;

  private constructor(port: number, target: number, host: string) {
    this.port = port;
    this.#target = target;
    this.#host = host;
  }

  /** Listens on 127.0.0.1 and forwards to port `target` on `host`. */
  static async listen(port: number, target: number, host = '127.0.0.1'): Promise<FaultProxy> {
    const proxy = new FaultProxy(port, target, host);
    await proxy.#listen();
    return proxy;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** Resets all open connections, and clears any stall or delay. */
  reset(): void {
    // Reset the sockets before opening the gates, so that stalled bytes are never delivered.
    for (const socket of this.#sockets) socket.resetAndDestroy();
    this.#sockets.clear();
    for (const gate of Object.values(this.#gates)) gate.open();
  }

  /** Resets all connections, and rejects new ones until `heal` is called. */
  async refuse(): Promise<void> {
    const server = this.#server;
    this.#server = undefined;
    this.reset();
    if (server !== undefined) await new Promise((resolve) => server.close(resolve));
  }

  /** Stalls one direction after `afterBytes` more bytes, until `heal` or `reset` is called. */
  stall(direction: Direction, afterBytes = 0): void {
    this.#gates[direction].close(afterBytes);
  }

  delay(direction: Direction, ms: number): void {
    this.#gates[direction].delayMs = ms;
  }

  /** Clears all faults and delivers any stalled bytes. */
  async heal(): Promise<void> {
    for (const gate of Object.values(this.#gates)) gate.open();
    if (this.#server === undefined) await this.#listen();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.refuse();
  }

  async #listen(): Promise<void> {
    const server = createServer({ allowHalfOpen: true }, (socket) => this.#accept(socket));
    await new Promise<void>((resolve, reject) => {
      server.once('error', reject);
      server.listen(this.port, '127.0.0.1', resolve);
    });
    this.#server = server;
  }

  #accept(client: Socket): void {
    const node = connect({ port: this.#target, host: this.#host, allowHalfOpen: true });
    for (const [socket, other] of [
      [client, node],
      [node, client],
    ] as const) {
      this.#sockets.add(socket);
      socket.setNoDelay(true);
      socket.on('error', () => other.resetAndDestroy());
      socket.on('close', () => {
        this.#sockets.delete(socket);
        if (socket.errored !== null) other.resetAndDestroy();
      });
    }
    carry(client, node, this.#gates.requests);
    carry(node, client, this.#gates.answers);
  }
}

/** Controls one direction of all connections. */
class Gate {
  delayMs = 0;
  #bytesLeft: number = Number.POSITIVE_INFINITY;
  #opened: Promise<void> | undefined;
  #release: () => void = () => {};

  close(afterBytes: number): void {
    this.#bytesLeft = afterBytes;
    if (afterBytes === 0) this.#shut();
  }

  /** Counts bytes that are about to pass. */
  count(bytes: number): void {
    this.#bytesLeft -= bytes;
    if (this.#bytesLeft <= 0) this.#shut();
  }

  open(): void {
    this.delayMs = 0;
    this.#bytesLeft = Number.POSITIVE_INFINITY;
    this.#opened = undefined;
    this.#release();
  }

  /** Resolves when data that arrived at `arrivedMs` may be forwarded. */
  async pass(arrivedMs: number): Promise<void> {
    const earlyMs = arrivedMs + this.delayMs - performance.now();
    if (earlyMs > 0) await new Promise((resolve) => setTimeout(resolve, earlyMs));
    // The gate may close again during the wait.
    while (this.#opened !== undefined) await this.#opened;
  }

  #shut(): void {
    this.#opened ??= new Promise((resolve) => {
      this.#release = resolve;
    });
  }
}

/** Forwards one direction of one connection, in order. */
function carry(from: Socket, to: Socket, gate: Gate): void {
  let last: Promise<void> = Promise.resolve();
  let held = 0;
  const inOrder = (deliver: () => void): void => {
    const arrivedMs = performance.now();
    last = last
      .then(() => gate.pass(arrivedMs))
      .then(() => {
        if (!to.destroyed) deliver();
      });
  };
  from.on('data', (bytes: Buffer) => {
    held += bytes.length;
    if (held > bytesHeldMax) from.pause();
    inOrder(() => {
      held -= bytes.length;
      if (from.isPaused()) from.resume();
      gate.count(bytes.length);
      to.write(bytes);
    });
  });
  from.on('end', () => inOrder(() => to.end()));
}
