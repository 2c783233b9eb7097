/** Compares digests and exchanges deltas. A node has one instance, which serves both incoming and outgoing streams. */

import type { Env } from '../../env/env.ts';
import type { MemberDelta, MemberDigest } from '../core/gossip-message.ts';
import type { GossipState, GossipStateCounters, MemberNews } from '../core/gossip-state.ts';
import { decodeDigests, encodeDigests, type ResponseFrame } from './gossip-codec.ts';

/** Cumulative gossip statistics. */
export interface GossipCounters extends Readonly<GossipStateCounters> {
  readonly rounds: number;
  /** Exchanges that this node started and that got a response. */
  readonly exchanges: number;
  /** Exchanges that this node started but that failed, because the peer was unreachable, rejected the handshake or timed out. */
  readonly exchangesFailed: number;
  /** New entries received from other nodes. */
  readonly entriesLearned: number;
  readonly bytesSent: number;
  readonly bytesReceived: number;
  /** Handshakes that either side rejected because of a cluster ID mismatch, an unknown sender or a configuration mismatch. */
  readonly rejected: number;
  /** Invalid frames received. Each one caused its stream to be closed. */
  readonly malformedFrames: number;
}

type Writable<T> = { -readonly [K in keyof T]: T[K] };

export interface GossipExchangeDependencies {
  readonly env: Env;
  readonly state: GossipState;
  /** Called after entries of other nodes have changed. */
  readonly onNews: (news: readonly MemberNews[]) => void;
}

/** The space in each message that is reserved for the handshake, tags and lengths. */
const envelopeBytes = 2 * 1024;

export class GossipExchange {
  readonly counted: Writable<Omit<GossipCounters, keyof GossipStateCounters>> = {
    rounds: 0,
    exchanges: 0,
    exchangesFailed: 0,
    entriesLearned: 0,
    bytesSent: 0,
    bytesReceived: 0,
    rejected: 0,
    malformedFrames: 0,
  };
  readonly #deps: GossipExchangeDependencies;
  readonly #bodyBytesMax: number;
  #digests: { readonly revision: number; readonly bytes: Uint8Array } | undefined;

  constructor(dependencies: GossipExchangeDependencies, options: { readonly messageBytesMax: number }) {
    this.#deps = dependencies;
    this.#bodyBytesMax = options.messageBytesMax - envelopeBytes;
  }

  get counters(): GossipCounters {
    return { ...this.#deps.state.counters, ...this.counted };
  }

  /** Returns this node's encoded digests. */
  digests(): Uint8Array {
    const { state } = this.#deps;
    if (this.#digests?.revision === state.revision) return this.#digests.bytes;
    const digests = state.digests(this.#bodyBytesMax, this.#from());
    const bytes = encodeDigests(digests);
    // Don't cache a truncated list, because the next message should cover different members.
    this.#digests = digests.length === state.memberCount ? { revision: state.revision, bytes } : undefined;
    return bytes;
  }

  /** Builds the response to a peer's encoded digests. Throws MalformedError. */
  response(theirs: Uint8Array): ResponseFrame {
    // In a quiet cluster the digests are identical, so there is no need to decode them.
    if (Buffer.compare(theirs, this.digests()) === 0) return {};
    const { state, env } = this.#deps;
    const { wanted, deltas } = state.response(
      decodeDigests(theirs),
      this.#bodyBytesMax,
      this.#from(),
      env.clock.wallMicros(),
    );
    return {
      ...(wanted.length > 0 && { wanted }),
      ...(deltas.length > 0 && { deltas }),
    };
  }

  /** Returns the deltas that a peer requested with its digests. */
  give(wanted: readonly MemberDigest[]): readonly MemberDelta[] {
    const { state, env } = this.#deps;
    return state.deltas(wanted, this.#bodyBytesMax, this.#from(), env.clock.wallMicros());
  }

  take(deltas: readonly MemberDelta[]): void {
    const { state, env, onNews } = this.#deps;
    const news = state.merge(deltas, env.clock.wallMicros());
    if (news.length === 0) return;
    for (const { entries } of news) this.counted.entriesLearned += entries.length;
    onNews(news);
  }

  /** Returns a random starting offset for messages that can't hold every member. */
  #from(): number {
    return Math.floor(this.#deps.env.random.fraction() * 1_000_000);
  }
}
