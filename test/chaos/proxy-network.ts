/** Routes each node's peer connections through proxies, which need no privileges. Client traffic bypasses them. */

import type { Socket } from 'node:net';
import { TcpProxy } from '../../src/dev/wan.ts';
import { WanLink } from '../../src/dev/wan-link.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { ChaosNetwork, DirectedLink } from './network.ts';

export type LinkFault =
  | { readonly kind: 'none' }
  /** Delays bytes but keeps them in order. */
  | { readonly kind: 'delay'; readonly leastMs: number; readonly mostMs: number }
  /** Holds bytes until the fault ends. New connections are accepted but stay silent. */
  | { readonly kind: 'stall' }
  /** Flips one bit in each chunk (up to 64 KiB) with this probability. */
  | { readonly kind: 'flip'; readonly percent: number }
  /** Delivers half a chunk and resets both ends after about this many bytes. */
  | { readonly kind: 'cut'; readonly afterBytes: number };

export class ProxyNetwork implements ChaosNetwork {
  /** Counts of injected events, to confirm that a fault had an effect. */
  readonly counts = { flips: 0, cuts: 0 };
  readonly #random: SeededRandom;
  readonly #links = new Map<string, FaultyLink>();
  readonly #proxies: TcpProxy[] = [];

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  async proxy(from: number, to: number, port: number): Promise<number> {
    const proxy = new TcpProxy(port, this.#link(from, to), this.#link(to, from));
    this.#proxies.push(proxy);
    return await proxy.listen();
  }

  /** Applies the given faults and clears the faults on all other links. */
  set(faults: ReadonlyMap<DirectedLink, LinkFault>): void {
    const byLink = new Map([...faults].map(([{ from, to }, fault]) => [this.#link(from, to), fault]));
    for (const link of this.#links.values()) link.set(byLink.get(link) ?? { kind: 'none' });
  }

  async cut(links: readonly DirectedLink[]): Promise<void> {
    this.set(new Map(links.map((link) => [link, { kind: 'stall' }])));
  }

  async heal(): Promise<void> {
    this.set(new Map());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#proxies.map((proxy) => proxy.close()));
  }

  #link(from: number, to: number): FaultyLink {
    const link = this.#links.get(`${from} ${to}`) ?? new FaultyLink(this.#random, this.counts);
    this.#links.set(`${from} ${to}`, link);
    return link;
  }
}

class FaultyLink extends WanLink {
  readonly #random: SeededRandom;
  readonly #counts: ProxyNetwork['counts'];
  /** The sockets that have received half a chunk, and must receive nothing more before their reset. */
  readonly #severed = new WeakSet<Socket>();
  #fault: LinkFault = { kind: 'none' };

  constructor(random: SeededRandom, counts: ProxyNetwork['counts']) {
    super();
    this.#random = random;
    this.#counts = counts;
  }

  set(fault: LinkFault): void {
    this.#fault = fault;
    if (fault.kind === 'stall') this.cut();
    else this.heal();
  }

  /** Draws a new delay for each chunk. */
  override reserve(bytes: number, nowMs: number): number {
    const fault = this.#fault;
    this.delayMs = fault.kind === 'delay' ? this.#random.between(fault.leastMs, fault.mostMs) : 0;
    return super.reserve(bytes, nowMs);
  }

  override deliver(bytes: Buffer, to: Socket, from: Socket): void {
    const fault = this.#fault;
    if (this.#severed.has(to)) return;
    if (fault.kind === 'cut' && to.bytesWritten + bytes.length > fault.afterBytes) {
      this.#counts.cuts++;
      this.#severed.add(to);
      to.write(bytes.subarray(0, bytes.length >> 1), () => {
        for (const socket of [from, to]) socket.resetAndDestroy();
      });
      return;
    }
    if (fault.kind === 'flip' && this.#random.percent(fault.percent)) {
      this.#counts.flips++;
      const at = this.#random.below(bytes.length);
      bytes[at] = (bytes[at] as number) ^ (1 << this.#random.below(8));
    }
    super.deliver(bytes, to, from);
  }
}
