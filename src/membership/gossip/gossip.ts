/**
 * Rounds of gossip on the gossip channel (Scuttlebutt, see core/membership/gossip-state.ts). Once in each interval this node
 * tells another one how much it knows about all members. The answer brings what this node lacks, and asks for what the other
 * lacks. Streams stay open for a while, because in a small cluster the same peers meet again and again.
 */

import { assert } from '../../core/assert.ts';
import { MalformedError } from '../../core/binary.ts';
import { choosePartners } from '../../core/membership/gossip-partner.ts';
import type { Env, Timer } from '../../env/env.ts';
import type { FrameStream, Network } from '../../env/network.ts';
import type { Hello, HelloReply } from '../../gen/kindred/peer/v1/peer.ts';
import { rejectionIn } from '../../peer-link/hello.ts';
import type { GossipExchange } from './gossip-exchange.ts';

/** Another member, and where it listens. */
export interface GossipPeer {
  readonly node: string;
  readonly host: string;
  readonly port: number;
}

/** What rounds need. */
export interface GossipDependencies {
  readonly network: Network;
  readonly env: Env;
  readonly exchange: GossipExchange;
  /** This node's greeting, asked for at each connection. */
  readonly hello: () => Hello;
  /** Whether a peer counts as failed. Such peers are asked only rarely. Called again after `partnersChanged`. */
  readonly isFailed: (node: string) => boolean;
  /** Called once for each different reason for which a peer refuses to talk. */
  readonly onRejected?: (node: string, reason: string) => void;
}

/** With whom, and how often. */
export interface GossipOptions {
  /** All other members. They and the seeds may change: see `setPeers`. */
  readonly peers: readonly GossipPeer[];
  /** Members that are asked a little more often than others. If this node is among them, that has no effect. */
  readonly seeds: readonly string[];
  /** Default 1 s. A shorter interval spreads news faster, but each exchange has its cost. */
  readonly intervalMs?: number;
  /** Streams that this node keeps open. Default 16. */
  readonly streamsMax?: number;
  /** The maximum duration of an exchange, including connecting and greeting. Default 3 s. Checked in every round. */
  readonly exchangeMsMax?: number;
  /** A stream without exchanges is closed after this. Default 60 s. */
  readonly idleMsMax?: number;
}

const rejectionsRemembered = 100;

interface Conversation {
  readonly peer: GossipPeer;
  readonly stream: FrameStream;
  greeted: boolean;
  /** When the last question was sent. `undefined`: it has been answered. */
  askedMs: number | undefined;
  usedMs: number;
}

/** Begins exchanges with others. */
export class Gossip {
  readonly #dependencies: GossipDependencies;
  readonly #options: Required<GossipOptions>;
  #peers: ReadonlyMap<string, GossipPeer> = new Map();
  #seeds: readonly string[] = [];
  /** By node. The one that was used last comes last. */
  readonly #conversations = new Map<string, Conversation>();
  readonly #rejections = new Set<string>();
  #partners: { readonly up: readonly string[]; readonly failed: readonly string[] } | undefined;
  #timer: Timer | undefined;
  #closed = false;

  constructor(dependencies: GossipDependencies, options: GossipOptions) {
    this.#dependencies = dependencies;
    this.#options = {
      intervalMs: 1_000,
      streamsMax: 16,
      exchangeMsMax: 3_000,
      idleMsMax: 60_000,
      ...options,
    };
    // A round may begin three exchanges, and each needs a stream.
    assert(this.#options.streamsMax >= 3, 'gossip needs three streams at least');
    this.setPeers(options.peers, options.seeds);
  }

  /** Sets all other members. Exchanges with nodes that are gone, or have another address, end. */
  setPeers(peers: readonly GossipPeer[], seeds: readonly string[]): void {
    this.#peers = new Map(peers.map((peer) => [peer.node, peer]));
    this.#seeds = seeds.filter((seed) => this.#peers.has(seed));
    this.#partners = undefined;
    for (const conversation of [...this.#conversations.values()]) {
      const { node, host, port } = conversation.peer;
      const peer = this.#peers.get(node);
      if (peer?.host !== host || peer.port !== port) this.#end(conversation);
    }
  }

  /** Soon begins the first round, because a node that starts wants to know the others and be known. */
  start(): void {
    assert(this.#timer === undefined && !this.#closed, 'gossip is started once');
    this.#later(this.#options.intervalMs * 0.2);
  }

  /** Begins no more rounds, and ends those under way. */
  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    const open = [...this.#conversations.values()];
    this.#conversations.clear();
    for (const { stream } of open) stream.close();
  }

  /** Peers failed or came back. */
  partnersChanged(): void {
    this.#partners = undefined;
  }

  /** Streams that this node holds open. */
  get streams(): number {
    return this.#conversations.size;
  }

  /** Each pause is between half and one and a half times as long, so that nodes that start together do not stay in step. */
  #later(afterMs: number): void {
    const { env } = this.#dependencies;
    this.#timer = env.timers.after(afterMs * (0.5 + env.random.fraction()), () => this.#round());
  }

  #round(): void {
    const { env, exchange } = this.#dependencies;
    exchange.counted.rounds++;
    this.#endOld();
    const partners = choosePartners({
      ...this.#known(),
      seeds: this.#seeds,
      pick: () => env.random.fraction(),
    });
    for (const node of partners) this.#begin(this.#peers.get(node) as GossipPeer);
    this.#later(this.#options.intervalMs);
  }

  #known(): { readonly up: readonly string[]; readonly failed: readonly string[] } {
    if (this.#partners !== undefined) return this.#partners;
    const up: string[] = [];
    const failed: string[] = [];
    for (const node of this.#peers.keys()) {
      (this.#dependencies.isFailed(node) ? failed : up).push(node);
    }
    this.#partners = { up, failed };
    return this.#partners;
  }

  #endOld(): void {
    const nowMs = this.#dependencies.env.clock.monotonicMs();
    const { exchangeMsMax, idleMsMax } = this.#options;
    for (const conversation of [...this.#conversations.values()]) {
      const { askedMs, usedMs } = conversation;
      if (askedMs !== undefined ? nowMs - askedMs > exchangeMsMax : nowMs - usedMs > idleMsMax)
        this.#end(conversation);
    }
  }

  #begin(peer: GossipPeer): void {
    const known = this.#conversations.get(peer.node);
    // The last exchange is still under way, and another would say the same.
    if (known?.askedMs !== undefined) return;
    const conversation = known ?? this.#dial(peer);
    if (conversation === undefined) {
      this.#dependencies.exchange.counted.exchangesFailed++;
      return;
    }
    const nowMs = this.#dependencies.env.clock.monotonicMs();
    conversation.askedMs = nowMs;
    conversation.usedMs = nowMs;
    this.#conversations.delete(peer.node);
    this.#conversations.set(peer.node, conversation);
    const { exchange, hello } = this.#dependencies;
    const handshake = known === undefined ? hello() : undefined;
    this.#send(conversation, exchange.codec.encodeRequest({ hello: handshake, digests: exchange.digests() }));
  }

  #dial(peer: GossipPeer): Conversation | undefined {
    if (this.#conversations.size >= this.#options.streamsMax) {
      for (const conversation of this.#conversations.values()) {
        if (conversation.askedMs !== undefined) continue;
        this.#end(conversation);
        break;
      }
      if (this.#conversations.size >= this.#options.streamsMax) return undefined;
    }
    const stream = this.#dependencies.network.dial(peer, 'gossip');
    const conversation: Conversation = { peer, stream, greeted: false, askedMs: undefined, usedMs: 0 };
    const isCurrent = (): boolean => this.#conversations.get(peer.node) === conversation;
    stream.onFrame((frame) => {
      if (isCurrent()) this.#receive(conversation, frame);
    });
    stream.onClose(() => {
      if (isCurrent()) this.#end(conversation);
    });
    return conversation;
  }

  #send({ stream }: Conversation, frame: Uint8Array): void {
    this.#dependencies.exchange.counted.bytesSent += frame.byteLength;
    // A stream has one exchange at a time, which limits what waits for it.
    stream.send(frame);
  }

  #receive(conversation: Conversation, frame: Uint8Array): void {
    const { exchange } = this.#dependencies;
    const { counted, codec } = exchange;
    counted.bytesReceived += frame.byteLength;
    try {
      const { hello, deltas, digests } = codec.decodeResponse(frame);
      if (!conversation.greeted && !this.#handshakeFrom(conversation, hello)) return;
      if (conversation.askedMs === undefined) throw new MalformedError('an answer that nobody has asked for');
      conversation.askedMs = undefined;
      counted.exchanges++;
      // Sending comes before taking. The digests describe this node's state as the peer saw it, and what the peer sends changes
      // that state.
      const given = digests === undefined ? [] : exchange.give(digests);
      if (given.length > 0) this.#send(conversation, codec.encodeRequest({ deltas: given }));
      if (deltas !== undefined) exchange.take(deltas);
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      counted.malformedFrames++;
      this.#end(conversation);
    }
  }

  #handshakeFrom(conversation: Conversation, hello: HelloReply | undefined): boolean {
    if (hello === undefined) throw new MalformedError('a first frame that is not the answer to the greeting');
    const { node, host, port } = conversation.peer;
    const own = this.#dependencies.hello();
    const rejection = rejectionIn(hello, { peer: node, address: `${host}:${port}`, own });
    if (rejection === undefined) {
      conversation.greeted = true;
      return true;
    }
    const { exchange, onRejected } = this.#dependencies;
    exchange.counted.refused++;
    if (!this.#rejections.has(rejection) && this.#rejections.size < rejectionsRemembered) {
      this.#rejections.add(rejection);
      onRejected?.(node, rejection);
    }
    this.#end(conversation);
    return false;
  }

  #end(conversation: Conversation): void {
    this.#conversations.delete(conversation.peer.node);
    if (conversation.askedMs !== undefined) this.#dependencies.exchange.counted.exchangesFailed++;
    conversation.stream.close();
  }
}
