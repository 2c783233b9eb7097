/**
 * Rounds of gossip on the gossip channel (Scuttlebutt, see core/membership/gossip-state.ts). Once in each interval this node
 * tells another one how much it knows about all members. The answer brings what this node lacks, and asks for what the other
 * lacks. Streams stay open for a while, because in a small cluster the same peers meet again and again.
 */

import { assert } from '../../core/assert.ts';
import { MalformedError } from '../../core/binary.ts';
import { choosePartners } from '../../core/membership/gossip-partner.ts';
import type { Timer } from '../../env/env.ts';
import type { Hello, HelloReply } from '../../gen/kindred/peer/v1/peer.ts';
import { Dialer, type DialerDependencies, type Disconnect } from '../../peer-link/dialer.ts';
import { firstOccurrences, handshakeTimeoutMs } from '../../peer-link/hello.ts';
import type { GossipFrame } from './gossip-codec.ts';
import type { GossipExchange } from './gossip-exchange.ts';

/** Another member, and where it listens. */
export interface GossipPeer {
  readonly node: string;
  readonly host: string;
  readonly port: number;
}

/** What rounds need. */
export interface GossipDependencies extends DialerDependencies {
  readonly exchange: GossipExchange;
  /** Whether a peer counts as failed. Such peers are asked only rarely. Called again after `partnersChanged`. */
  readonly isFailed: (node: string) => boolean;
  /** Called once for each different reason for which a peer refuses to talk. */
  readonly onRejected?: ((node: string, reason: string) => void) | undefined;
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
  /** A stream without exchanges is closed after this. Default 60 s. */
  readonly idleMsMax?: number;
}

/** An exchange gets as much time as a handshake, because both take one round trip. Each round checks this limit. */
const exchangeMsMax = handshakeTimeoutMs;

interface Conversation {
  readonly peer: GossipPeer;
  readonly dialer: Dialer<GossipFrame<HelloReply>>;
  /** When the last question was sent. `undefined`: it has been answered. */
  askedMs: number | undefined;
  usedMs: number;
}

/** Begins exchanges with others. */
export class Gossip {
  readonly #deps: GossipDependencies;
  readonly #options: Required<GossipOptions>;
  #peers: ReadonlyMap<string, GossipPeer> = new Map();
  #seeds: readonly string[] = [];
  /** By node. The one that was used last comes last. */
  readonly #conversations = new Map<string, Conversation>();
  readonly #isNewRejection = firstOccurrences(100);
  #partners: { readonly up: readonly string[]; readonly failed: readonly string[] } | undefined;
  #timer: Timer | undefined;
  #closed = false;

  constructor(dependencies: GossipDependencies, options: GossipOptions) {
    this.#deps = dependencies;
    this.#options = {
      intervalMs: 1_000,
      streamsMax: 16,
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
    for (const { dialer } of this.#conversations.values()) dialer.close();
    this.#conversations.clear();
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
    const { env } = this.#deps;
    this.#timer = env.timers.after(afterMs * (0.5 + env.random.fraction()), () => this.#round());
  }

  #round(): void {
    const { env, exchange } = this.#deps;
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
      (this.#deps.isFailed(node) ? failed : up).push(node);
    }
    this.#partners = { up, failed };
    return this.#partners;
  }

  #endOld(): void {
    const nowMs = this.#deps.env.clock.monotonicMs();
    const { idleMsMax } = this.#options;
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
    const { env, exchange } = this.#deps;
    if (known === undefined && !this.#makeRoom()) {
      exchange.counted.exchangesFailed++;
      return;
    }
    const conversation = known ?? this.#newConversation(peer);
    conversation.usedMs = env.clock.monotonicMs();
    conversation.askedMs = conversation.usedMs;
    this.#conversations.delete(peer.node);
    this.#conversations.set(peer.node, conversation);
    if (known === undefined) conversation.dialer.start();
    else conversation.dialer.send(this.#encode({ digests: exchange.digests() }));
  }

  /** Closes the least recently used idle stream if there are too many. Returns whether another stream may be opened. */
  #makeRoom(): boolean {
    if (this.#conversations.size < this.#options.streamsMax) return true;
    const idle = [...this.#conversations.values()].find(({ askedMs }) => askedMs === undefined);
    if (idle !== undefined) this.#end(idle);
    return idle !== undefined;
  }

  #newConversation(peer: GossipPeer): Conversation {
    const { exchange } = this.#deps;
    const dialer = new Dialer<GossipFrame<HelloReply>>(
      this.#deps,
      { peer: peer.node, address: peer, channel: 'gossip' },
      {
        firstFrame: (hello) => this.#encode({ hello, digests: exchange.digests() }),
        decode: (frame) => {
          exchange.counted.bytesReceived += frame.byteLength;
          return exchange.codec.decodeResponse(frame);
        },
        opened: (_peer, response) => this.#receive(conversation, response),
        received: (response) => this.#receive(conversation, response),
        ended: (disconnect) => this.#disconnected(conversation, disconnect),
      },
    );
    const conversation: Conversation = { peer, dialer, askedMs: undefined, usedMs: 0 };
    return conversation;
  }

  /** Requests ignore backpressure, because a stream has only one exchange at a time. */
  #encode(request: GossipFrame<Hello>): Uint8Array {
    const { codec, counted } = this.#deps.exchange;
    const frame = codec.encodeRequest(request);
    counted.bytesSent += frame.byteLength;
    return frame;
  }

  #receive(conversation: Conversation, { deltas, digests }: GossipFrame<HelloReply>): void {
    const { exchange } = this.#deps;
    try {
      if (conversation.askedMs === undefined) throw new MalformedError('a response without a request');
      conversation.askedMs = undefined;
      exchange.counted.exchanges++;
      // Sending comes before taking. The digests describe this node's state as the peer saw it, and what the peer sends changes
      // that state.
      const given = digests === undefined ? [] : exchange.give(digests);
      if (given.length > 0) conversation.dialer.send(this.#encode({ deltas: given }));
      if (deltas !== undefined) exchange.take(deltas);
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      conversation.dialer.malformed(error.message);
    }
  }

  #disconnected(conversation: Conversation, { reason, message }: Disconnect): void {
    const { exchange, onRejected } = this.#deps;
    if (reason === 'malformed') exchange.counted.malformedFrames++;
    if (reason === 'refused') {
      exchange.counted.refused++;
      if (this.#isNewRejection(message)) onRejected?.(conversation.peer.node, message);
    }
    this.#end(conversation);
  }

  #end(conversation: Conversation): void {
    this.#conversations.delete(conversation.peer.node);
    if (conversation.askedMs !== undefined) this.#deps.exchange.counted.exchangesFailed++;
    conversation.dialer.close();
  }
}
