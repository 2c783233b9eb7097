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
  readonly #servers: Server[] = [];
  readonly #sockets = new Set<Socket>();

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
    const [out, back] = [this.link(from, to), this.link(to, from)];
    const server = createServer(socketOptions, (near) => this.#accept(this.#track(near), port, out, back));
    this.#servers.push(server);
    await once(server.listen(0, host), 'listening');
    return (server.address() as AddressInfo).port;
  }

  async close(): Promise<void> {
    const closed = this.#servers.splice(0).map((server) => once(server.close(), 'close'));
    for (const socket of this.#sockets) socket.destroy();
    await Promise.all(closed);
  }

  #accept(near: Socket, port: number, out: WanLink, back: WanLink): void {
    // A TCP handshake needs both directions, so the target never sees a connection that is opened and given up during a cut.
    const blocked = [out, back].find((link) => link.isCut);
    if (blocked === undefined) {
      const far = this.#track(connect({ ...socketOptions, host, port }));
      new Flow(near, far, out);
      new Flow(far, near, back);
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
      this.#accept(near, port, out, back);
      near.resume();
    });
    near.on('data', hold).on('end', giveUp).on('close', stopWaiting);
  }

  #track(socket: Socket): Socket {
    this.#sockets.add(socket);
    // An error closes the socket, and the flow passes that on to the other end.
    return socket.on('error', () => {}).on('close', () => this.#sockets.delete(socket));
  }
}
