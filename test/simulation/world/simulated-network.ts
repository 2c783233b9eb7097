/**
 * The network between simulated hosts. Each process gets its own endpoint (`Network` in src/env), whose pending operations die with
 * it.
 *
 * Each direction of each link has its own random stream, so traffic on one link doesn't affect another.
 */

import {
  type FrameStream,
  type Listener,
  type Network,
  NetworkError,
  type PeerChannel,
} from '../../../src/env/network.ts';
import { EventOwner } from '../kernel/scheduler.ts';
import type { NetworkWeather, RegionsPlan } from '../plan/seed-plan.ts';
import type { Bottleneck } from './bottleneck.ts';
import { type ConnectionContext, SimulatedConnection } from './simulated-connection.ts';
import { SimulatedLink, travelText } from './simulated-link.ts';
import { eventKind, type World } from './world.ts';

type Accept = (channel: PeerChannel, stream: FrameStream) => void;
type Distances = Pick<RegionsPlan, 'ofNodes' | 'delayMs'>;
type Address = { readonly host: string; readonly port: number };

/** A host that never responds. */
export const silentHost = 'nowhere';
/** The owner number of network events in the hash. No process uses it. */
const wireNumber = 4_095;
/** TCP retransmits a SYN after 1 s, and then backs off exponentially. */
const dialRetryMicros = 1_000_000;
const dialRetriesMax = 4;
/** An end drops its connection after this long without acknowledgments: the 10 s keepalive plus its timeout. */
const giveUpMicros = { least: 10_000_000, most: 20_000_000 };

interface ListeningSocket {
  readonly owner: EventOwner;
  readonly accept: Accept;
}

export class SimulatedNetwork {
  readonly #world: World;
  readonly #weather: NetworkWeather;
  readonly #regions: Distances | undefined;
  #calm = false;
  readonly #wire = new EventOwner('wire', wireNumber);
  readonly #links = new Map<string, SimulatedLink>();
  readonly #listeners = new Map<string, ListeningSocket>();
  readonly #connections = new Set<SimulatedConnection>();
  /** Machines without power. */
  readonly #down = new Set<string>([silentHost]);
  readonly #hostOf = new Map<EventOwner, string>();
  readonly #context: ConnectionContext;
  #messages = 0;
  #nextPort = 40_000;

  constructor(world: World, weather: NetworkWeather, regions?: Distances) {
    this.#regions = regions;
    this.#world = world;
    this.#weather = weather;
    this.#context = {
      world,
      wire: this.#wire,
      nextMessage: () => ++this.#messages,
      isUp: (host) => !this.#down.has(host),
      over: (connection) => this.#connections.delete(connection),
    };
  }

  /** Returns the network for one process on `host`. It always listens on the host's name. */
  endpoint(host: string, owner: EventOwner): Network {
    if (this.#down.delete(host)) {
      for (const { ends } of this.#connections)
        for (const end of ends) if (end.link.to === host) end.noticeReturn();
    }
    this.#hostOf.set(owner, host);
    return {
      listen: (address, accept) => this.#listen(host, owner, address, accept),
      dial: (address, channel) => this.#dial(host, owner, address, channel),
    };
  }

  /** The number of connections with at least one open end. */
  get connections(): number {
    return this.#connections.size;
  }

  /**
   * Silently blocks or unblocks one direction. TCP retransmits the blocked data when the link reopens. If that takes too long, each
   * end times out independently.
   */
  block(from: string, to: string, on: boolean): void {
    const link = this.#link(from, to);
    if (link.blocked === on) return;
    link.blocked = on;
    const retryMicros = on ? 0 : link.retryMicros();
    for (const connection of this.#connections) {
      if (!connection.isBetween(from, to)) continue;
      if (on && !this.#link(to, from).blocked) this.#giveUpLater(connection);
      if (on) continue;
      for (const end of connection.ends) {
        if (end.link === link) end.release(retryMicros);
        end.noticeReturn();
      }
    }
  }

  /** Breaks all streams between two hosts. Each end notices at its own time, after receiving some of the data in flight. */
  cut(a: string, b: string): void {
    for (const connection of this.#between(a, b)) {
      for (const end of connection.ends) if (end.link.random.percent(30)) end.delayTravelling();
      connection.cut(`connection between ${a} and ${b} was cut`);
    }
  }

  /**
   * Breaks only `a`'s end of all streams between two hosts. The other end notices when its keepalive fails, or when it sends after
   * `deafMicros`. Data in flight to it still arrives, possibly late.
   */
  halfOpen(a: string, b: string, deafMicros = 0): void {
    for (const connection of this.#between(a, b)) {
      const end = connection.ends.find(({ link }) => link.from === a);
      if (end === undefined || end.finished) continue;
      end.delayTravelling();
      end.fail('reset', `connection to ${b} was reset`);
      if (end.other.owner !== undefined) end.other.loseTouch(deafMicros);
    }
  }

  /** Adds a delay in one direction. Zero removes it. */
  slow(from: string, to: string, extraMicros: number): void {
    this.#link(from, to).extraMicros = extraMicros;
  }

  /** Limits the bandwidth in one direction. `undefined` removes the limit. */
  throttle(from: string, to: string, bottleneck: Bottleneck | undefined): void {
    this.#link(from, to).bottleneck = bottleneck;
  }

  /**
   * Closes a dead process's listeners and breaks its streams. If `silently`, as in a power failure, peers get no reset and the host
   * is unreachable until it has a new endpoint. Halt the owner first.
   */
  kill(owner: EventOwner, options: { readonly silently: boolean } = { silently: false }): void {
    const host = this.#hostOf.get(owner);
    this.#hostOf.delete(owner);
    if (options.silently && host !== undefined) this.#down.add(host);
    for (const [address, listener] of this.#listeners) {
      if (listener.owner === owner) this.#listeners.delete(address);
    }
    for (const connection of [...this.#connections]) {
      for (const end of connection.ends) if (end.owner === owner) end.die(options.silently);
    }
  }

  /** Ends all blocks, delays and background noise. Broken streams stay broken. */
  heal(): void {
    this.#calm = true;
    for (const link of this.#links.values()) {
      link.calm = true;
      link.extraMicros = 0;
      this.block(link.from, link.to, false);
    }
  }

  /** Explains the last message's delay for the trace, or returns an empty string if it was normal. */
  lateText(from: string, to: string, micros: number): string {
    const { late, usualMicros } = this.#link(from, to);
    return late === undefined || micros <= usualMicros ? '' : `, ${travelText(micros, late)}`;
  }

  /** Returns a random delay, or `blocked`, for messages that don't use a stream. */
  delayMicros(from: string, to: string, bytes: number): number | 'blocked' {
    const link = this.#link(from, to);
    return link.blocked ? 'blocked' : link.delayMicros(bytes);
  }

  async #listen(host: string, owner: EventOwner, { port }: Address, accept: Accept): Promise<Listener> {
    const chosen = port === 0 ? this.#nextPort++ : port;
    const address = `${host}:${chosen}`;
    const earlier = this.#listeners.get(address);
    if (earlier !== undefined && earlier.owner.state !== 'halted') {
      throw new NetworkError('address-unavailable', `cannot listen for peers on ${address}: it is in use`);
    }
    const listener: ListeningSocket = { owner, accept };
    if (owner.state !== 'halted') this.#listeners.set(address, listener);
    return {
      port: chosen,
      close: async () => {
        if (this.#listeners.get(address) !== listener) return;
        this.#listeners.delete(address);
        for (const { accepting, port: accepted } of this.#connections) {
          if (accepting.owner === owner && accepted === chosen) accepting.close();
        }
      },
    };
  }

  #dial(host: string, owner: EventOwner, address: Address, channel: PeerChannel): FrameStream {
    const connection = new SimulatedConnection(this.#context, {
      channel,
      port: address.port,
      owner,
      there: this.#link(host, address.host),
      back: this.#link(address.host, host),
    });
    if (owner.state === 'halted') return connection.dialling;
    this.#connections.add(connection);
    connection.trace(connection.dialling, 'dials');
    this.#knock(connection, address, 0);
    return connection.dialling;
  }

  /** Simulates the TCP handshake. */
  #knock(connection: SimulatedConnection, address: Address, retries: number): void {
    const { dialling, accepting } = connection;
    // A closed end still connects to deliver the data that was sent before the close.
    if (dialling.finished && !dialling.hasUnsent) return;
    const { link } = dialling;
    if (connection.isBlocked || this.#down.has(address.host)) {
      const micros = dialRetryMicros * 2 ** retries;
      connection.later(micros, this.#wire, eventKind.stream, () => {
        if (retries < dialRetriesMax) this.#knock(connection, address, retries + 1);
        else dialling.fail('unreachable', `${address.host}:${address.port} does not respond`);
      });
      return;
    }
    // One event covers the round trip, because nothing in between is observable.
    const micros = link.delayMicros(0) + accepting.link.delayMicros(0);
    connection.later(micros, this.#wire, eventKind.stream, () => {
      if (connection.isBlocked || this.#down.has(address.host)) {
        this.#knock(connection, address, retries);
        return;
      }
      const listener = this.#listeners.get(`${address.host}:${address.port}`);
      if (listener === undefined || listener.owner.state === 'halted') {
        dialling.fail('unreachable', `connection refused by ${address.host}:${address.port}`);
      } else if (!dialling.finished || dialling.hasUnsent) {
        this.#connections.add(connection);
        connection.accept(listener.owner, () => listener.accept(connection.channel, accepting));
      }
    });
  }

  #giveUpLater(connection: SimulatedConnection): void {
    if (!connection.established) return;
    const { least, most } = giveUpMicros;
    const blockedAt = this.#world.scheduler.nowMicros;
    connection.blockedAtMicros = blockedAt;
    for (const end of connection.ends) {
      const { random } = end.link;
      connection.later(random.between(least, most), this.#wire, eventKind.stream, () => {
        if (!connection.isBlocked || connection.blockedAtMicros !== blockedAt || end.finished) return;
        end.fail('reset', `connection to ${end.link.to} timed out`);
        end.other.loseTouch(0);
      });
    }
  }

  #between(a: string, b: string): SimulatedConnection[] {
    return [...this.#connections].filter((connection) => connection.isBetween(a, b));
  }

  #link(from: string, to: string): SimulatedLink {
    const name = `${from}>${to}`;
    let link = this.#links.get(name);
    if (link === undefined) {
      link = new SimulatedLink(from, to, this.#weather, this.#world.randomFor(`link ${name}`));
      link.calm = this.#calm;
      // A client has no region, because it is always near the node that it calls.
      const { ofNodes = {}, delayMs = 0 } = this.#regions ?? {};
      if (from in ofNodes && to in ofNodes && ofNodes[from] !== ofNodes[to])
        link.distanceMicros = delayMs * 1000;
      this.#links.set(name, link);
    }
    return link;
  }
}
