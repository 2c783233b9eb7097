/** A simulated wide-area network on this machine: TCP proxies that carry connections between regions over `WanLink`s. */

import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { Flow, WanLink } from './wan-link.ts';

const host = '127.0.0.1';
const socketOptions = { noDelay: true, allowHalfOpen: true };
/** A connection that waits for a cut to heal is read only far enough to notice if its client gives up. */
const earlyChunksMax = 16;

export class Wan {
  readonly #regions: readonly string[];
  readonly #links = new Map<string, WanLink>();
  readonly #proxies: TcpProxy[] = [];

  constructor(regions: readonly string[], roundTripMs = 0) {
    this.#regions = regions;
    for (const from of regions)
      for (const to of regions) if (from !== to) this.#links.set(`${from} ${to}`, new WanLink());
    this.setRoundTrip(roundTripMs);
  }

  /** Returns one direction between two regions. */
  link(from: string, to: string): WanLink {
    const link = this.#links.get(`${from} ${to}`);
    if (link === undefined) throw new Error(`there is no link from ${from} to ${to}`);
    return link;
  }

  setRoundTrip(ms: number): void {
    for (const link of this.#links.values()) link.delayMs = ms / 2;
  }

  /** Limits each direction between two regions. Pass `Infinity` to remove the limit. */
  setBandwidth(bytesPerSecond: number): void {
    for (const link of this.#links.values()) link.bytesPerSecond = bytesPerSecond;
  }

  /** Stalls the traffic in both directions between `region` and `other`, or between `region` and all other regions. */
  cut(region: string, other?: string): void {
    for (const peer of other === undefined ? this.#regions.filter((one) => one !== region) : [other]) {
      this.link(region, peer).cut();
      this.link(peer, region).cut();
    }
  }

  heal(): void {
    for (const link of this.#links.values()) link.heal();
  }

  /** Starts a proxy through which the region `from` reaches `port` in the region `to`. Returns the proxy's port. */
  async proxy(from: string, to: string, port: number): Promise<number> {
    const proxy = new TcpProxy(port, this.link(from, to), this.link(to, from));
    this.#proxies.push(proxy);
    return await proxy.listen();
  }

  async close(): Promise<void> {
    await Promise.all(this.#proxies.splice(0).map((proxy) => proxy.close()));
  }
}

/** Forwards connections to a local port. Bytes travel to that port over the link `out`, and return over `back`. */
export class TcpProxy {
  protected readonly openSockets: Set<Socket> = new Set();
  protected readonly server: Server = createServer(socketOptions, (near) => this.accept(this.#track(near)));
  readonly #targetPort: number;
  readonly #out: WanLink;
  readonly #back: WanLink;

  constructor(targetPort: number, out: WanLink, back: WanLink) {
    this.#targetPort = targetPort;
    this.#out = out;
    this.#back = back;
  }

  /** Returns the proxy's port. */
  async listen(port = 0): Promise<number> {
    await once(this.server.listen(port, host), 'listening');
    return (this.server.address() as AddressInfo).port;
  }

  async close(): Promise<void> {
    const closed = once(this.server.close(), 'close');
    for (const socket of this.openSockets) socket.destroy();
    await closed;
  }

  protected accept(near: Socket): void {
    // A TCP handshake needs both directions, so the target never sees a connection that is opened and given up during a cut.
    const blocked = [this.#out, this.#back].find((link) => link.isCut);
    if (blocked === undefined) {
      this.forward(near);
      return;
    }
    const early: Buffer[] = [];
    const hold = (bytes: Buffer): void => {
      if (early.push(bytes) >= earlyChunksMax) near.pause();
    };
    const giveUp = (): void => void near.destroy();
    const stopWaiting = blocked.onHeal(() => {
      stopWaiting();
      near.pause().off('data', hold).off('end', giveUp).unshift(Buffer.concat(early));
      this.accept(near);
      near.resume();
    });
    near.on('data', hold).on('end', giveUp).on('close', stopWaiting);
  }

  /** Connects `near` to the target, and returns the socket that leads there. */
  protected forward(near: Socket): Socket {
    const far = this.#track(connect({ ...socketOptions, host, port: this.#targetPort }));
    new Flow(near, far, this.#out);
    new Flow(far, near, this.#back);
    return far;
  }

  #track(socket: Socket): Socket {
    this.openSockets.add(socket);
    // An error closes the socket, and the flow passes that on to the other end.
    return socket.on('error', () => {}).on('close', () => this.openSockets.delete(socket));
  }
}
