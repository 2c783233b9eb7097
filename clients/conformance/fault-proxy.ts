/**
 * A TCP proxy in front of a node's client port that injects network faults. It can reset open connections, reject new ones, and
 * stall, delay or throttle traffic in either direction.
 */

import type { Socket } from 'node:net';
import { TcpProxy } from '../../src/dev/wan.ts';
import { WanLink } from '../../src/dev/wan-link.ts';

/** `requests` flow from the client to the node, and `answers` flow back. */
export type Direction = 'requests' | 'answers';

export class FaultProxy extends TcpProxy {
  readonly port: number;
  readonly #links: Readonly<Record<Direction, StallingLink>>;
  #leadsTo: FaultProxy = this;

  private constructor(port: number, target: number) {
    const links = { requests: new StallingLink(), answers: new StallingLink() };
    super(target, links.requests, links.answers);
    this.port = port;
    this.#links = links;
  }

  /** Listens on `port` and forwards to `target`. Both ports are on 127.0.0.1. */
  static async listen(port: number, target: number): Promise<FaultProxy> {
    const proxy = new FaultProxy(port, target);
    await proxy.listen(port);
    return proxy;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** Resets all open connections, and clears any stall, delay or throttle. */
  reset(): void {
    // Reset the sockets before healing the links, so that stalled bytes are never delivered.
    for (const socket of this.openSockets) resetSocket(socket);
    for (const link of Object.values(this.#links)) link.heal();
  }

  /** Resets all connections, and rejects new ones until `heal` is called. */
  async refuse(): Promise<void> {
    this.reset();
    if (this.server.listening) await this.close();
  }

  /** Stalls one direction after `afterBytes` more bytes, until `heal` or `reset` is called. */
  stall(direction: Direction, afterBytes = 0): void {
    this.#links[direction].cutAfter(afterBytes);
  }

  /** Drops all further bytes of the open connections, like a firewall that has lost its state. New connections work. */
  forget(): void {
    for (const socket of this.openSockets) socket.removeAllListeners('data');
  }

  delay(direction: Direction, ms: number): void {
    this.#links[direction].delayMs = ms;
  }

  /** Limits the bandwidth in each direction, and resets `carriedBytes`. */
  throttle(bytesPerSecond: number): void {
    for (const link of Object.values(this.#links)) {
      link.bytesPerSecond = bytesPerSecond;
      link.bytes = 0;
    }
  }

  /** Each connection has a socket to the client and one to the node. */
  get connections(): number {
    return this.openSockets.size / 2;
  }

  get carriedBytes(): number {
    return this.#links.requests.bytes + this.#links.answers.bytes;
  }

  /** Passes new connections to another proxy's node until `heal` is called. */
  redirect(other: FaultProxy): void {
    this.#leadsTo = other;
  }

  /** Clears all faults and delivers any stalled bytes. */
  async heal(): Promise<void> {
    this.#leadsTo = this;
    for (const link of Object.values(this.#links)) link.heal();
    if (!this.server.listening) await this.listen(this.port);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.refuse();
  }

  /** A stall holds back only data. New connections and resets still get through. */
  protected override accept(client: Socket): void {
    const node = this.#leadsTo.forward(client);
    client.on('error', () => resetSocket(node));
    node.on('error', () => resetSocket(client));
  }
}

/** If a socket is reset while it shuts down, Node.js never closes it, and the process can't exit. */
function resetSocket(socket: Socket): void {
  if (socket.writableEnded && !socket.writableFinished) socket.destroy();
  else socket.resetAndDestroy();
}

class StallingLink extends WanLink {
  #bytesLeft: number = Number.POSITIVE_INFINITY;

  cutAfter(bytes: number): void {
    this.#bytesLeft = bytes;
    if (bytes <= 0) this.cut();
  }

  override deliver(bytes: Buffer, to: Socket, from: Socket): void {
    super.deliver(bytes, to, from);
    this.cutAfter(this.#bytesLeft - bytes.length);
  }

  override heal(): void {
    this.delayMs = 0;
    this.bytesPerSecond = Number.POSITIVE_INFINITY;
    this.#bytesLeft = Number.POSITIVE_INFINITY;
    super.heal();
  }
}
