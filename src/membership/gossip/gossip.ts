/**
 * Runs gossip rounds (Scuttlebutt, see membership/core/gossip-state.ts). In each round, this node sends its digests to a peer. The
 * response contains the entries that this node lacks, and requests those that the peer lacks. Streams stay open for a while,
 * because in a small cluster the same peers are chosen repeatedly.
 */

import { assert } from '../../core/assert.ts';
import type { Timer } from '../../env/env.ts';
import { Dialer, type DialerDependencies, type Disconnect } from '../../peer-link/dialer.ts';
import { firstOccurrences, handshakeTimeoutMs } from '../../peer-link/hello.ts';
import { choosePartners } from '../core/gossip-partner.ts';
import { decodeResponse, encodeRequest, type RequestFrame, type ResponseFrame } from './gossip-codec.ts';
import type { GossipExchange } from './gossip-exchange.ts';

export interface GossipPeer {
  readonly node: string;
  readonly host: string;
  readonly port: number;
}

export interface GossipDependencies extends DialerDependencies {
  readonly exchange: GossipExchange;
  /** Returns true if a peer has failed. Failed peers are rarely contacted. Results are cached until `partnersChanged` is called. */
  readonly isFailed: (node: string) => boolean;
  /** Called once for each distinct reason for a rejected handshake. */
  readonly onRejected?: ((node: string, reason: string) => void) | undefined;
}

export interface GossipOptions {
  /** All other members. `setPeers` updates the peers and the seeds. */
  readonly peers: readonly GossipPeer[];
  /** Members that are contacted slightly more often than the rest. If the list includes this node, that entry is ignored. */
  readonly seeds: readonly string[];
  /** The interval between rounds. Default 1 s. A shorter interval spreads updates faster but causes more traffic. */
  readonly intervalMs?: number;
  /** The maximum number of outgoing streams. Default 32. With more peers than this, many rounds need a new connection. */
  readonly streamsMax?: number;
  /** How long an idle stream stays open. Default 60 s. */
  readonly idleMsMax?: number;
}

/** The timeout for an exchange, checked once per round. It equals the handshake timeout, because both take one round trip. */
const exchangeMsMax = handshakeTimeoutMs;

interface Conversation {
  readonly peer: GossipPeer;
  readonly dialer: Dialer<ResponseFrame>;
  /** The send time of the pending request, or `undefined` if there is none. */
  askedMs: number | undefined;
  usedMs: number;
}

export class Gossip {
  readonly #deps: GossipDependencies;
  readonly #options: Required<GossipOptions>;
  #peers: ReadonlyMap<string, GossipPeer> = new Map();
  #seeds: readonly string[] = [];
  /** Keyed by node ID, least recently used first. */
  readonly #conversations = new Map<string, Conversation>();
  readonly #isNewRejection = firstOccurrences(100);
  #partners: { readonly up: readonly string[]; readonly failed: readonly string[] } | undefined;
  #timer: Timer | undefined;
  #reconnectedMs = Number.NEGATIVE_INFINITY;
  #closed = false;

  constructor(dependencies: GossipDependencies, options: GossipOptions) {
    this.#deps = dependencies;
    this.#options = {
      intervalMs: 1_000,
      streamsMax: 32,
      idleMsMax: 60_000,
      ...options,
    };
    // A round may start three exchanges, and each needs a stream.
    assert(this.#options.streamsMax >= 3, 'gossip needs at least three streams');
    this.setPeers(options.peers, options.seeds);
  }

  /** Replaces the list of other members. Closes the streams to nodes that have left or changed their address. */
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

  /** Schedules the first round early, so that a starting node quickly exchanges state with the cluster. */
  start(): void {
    assert(this.#timer === undefined && !this.#closed, 'gossip can be started only once');
    this.#later(this.#options.intervalMs * 0.2);
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    for (const { dialer } of this.#conversations.values()) dialer.close();
    this.#conversations.clear();
  }

  /** Must be called when a peer fails or recovers. */
  partnersChanged(): void {
    this.#partners = undefined;
  }

  /**
   * Resumes gossip with a peer after a network partition. The old stream is closed, because TCP's backoff can
   * keep it silent for as long as the partition lasted. Many peers come back at once, so this method starts
   * at most one extra exchange per interval.
   */
  reconnect(node: string): void {
    const peer = this.#peers.get(node);
    if (peer === undefined || this.#timer === undefined || this.#closed) return;
    const stale = this.#conversations.get(node);
    if (stale !== undefined) this.#end(stale);
    const nowMs = this.#deps.env.clock.monotonicMs();
    if (nowMs - this.#reconnectedMs < this.#options.intervalMs) return;
    this.#reconnectedMs = nowMs;
    this.#begin(peer);
  }

  /** The number of open outgoing streams. */
  get streams(): number {
    return this.#conversations.size;
  }

  /** Schedules the next round with ±50% jitter, so that nodes that start together don't stay synchronized. */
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
    // The previous exchange is still in flight, so another one would be redundant.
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

  /** At the stream limit, closes the least recently used idle stream. Returns whether another stream may be opened. */
  #makeRoom(): boolean {
    if (this.#conversations.size < this.#options.streamsMax) return true;
    const idle = [...this.#conversations.values()].find(({ askedMs }) => askedMs === undefined);
    if (idle !== undefined) this.#end(idle);
    return idle !== undefined;
  }

  #newConversation(peer: GossipPeer): Conversation {
    const { exchange } = this.#deps;
    const dialer = new Dialer<ResponseFrame>(
      this.#deps,
      { peer: peer.node, address: peer, channel: 'gossip' },
      {
        firstFrame: (hello) => this.#encode({ hello, digests: exchange.digests() }),
        decode: (frame) => {
          exchange.counted.bytesReceived += frame.byteLength;
          return decodeResponse(frame);
        },
        opened: (_peer, response) => this.#receive(conversation, response),
        received: (response) => this.#receive(conversation, response),
        ended: (disconnect) => this.#disconnected(conversation, disconnect),
      },
    );
    const conversation: Conversation = { peer, dialer, askedMs: undefined, usedMs: 0 };
    return conversation;
  }

  /**
   * Encodes a request. Requests are sent regardless of backpressure, because a stream has only one exchange in flight at a time.
   */
  #encode(request: RequestFrame): Uint8Array {
    const frame = encodeRequest(request);
    this.#deps.exchange.counted.bytesSent += frame.byteLength;
    return frame;
  }

  #receive(conversation: Conversation, { deltas, wanted }: ResponseFrame): void {
    const { exchange } = this.#deps;
    if (conversation.askedMs === undefined) {
      conversation.dialer.malformed('a response without a request');
      return;
    }
    conversation.askedMs = undefined;
    exchange.counted.exchanges++;
    // Send the requested entries before merging the received ones, because the peer based its request on this node's state before
    // the merge.
    const given = wanted === undefined ? [] : exchange.give(wanted);
    if (given.length > 0) conversation.dialer.send(this.#encode({ deltas: given }));
    if (deltas !== undefined) exchange.take(deltas);
  }

  #disconnected(conversation: Conversation, { reason, message }: Disconnect): void {
    const { exchange, onRejected } = this.#deps;
    if (reason === 'malformed') exchange.counted.malformedFrames++;
    if (reason === 'rejected') {
      exchange.counted.rejected++;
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
