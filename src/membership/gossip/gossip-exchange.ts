/**
 * What both ends of a gossip stream do: compare digests, send what the other lacks, and take what it sends. Each node has one,
 * whoever opened the stream.
 */

import type { MemberDelta } from '../../core/membership/gossip-message.ts';
import type { GossipState, GossipStateCounters, MemberNews } from '../../core/membership/gossip-state.ts';
import type { Env } from '../../env/env.ts';
import type { GossipCodec } from './gossip-codec.ts';

/** What gossip has done and refused. The numbers only grow. */
export interface GossipCounters extends Readonly<GossipStateCounters> {
  /** Rounds that this node began. */
  readonly rounds: number;
  /** Exchanges that this node began and the other end answered. */
  readonly exchanges: number;
  /** Exchanges that this node began and that failed because the peer was unreachable, refused, or was too slow. */
  readonly exchangesFailed: number;
  /** Entries of others that were new. */
  readonly entriesLearned: number;
  readonly bytesSent: number;
  readonly bytesReceived: number;
  /** Refused greetings, by either side: other clusters, unknown senders, other configurations. */
  readonly refused: number;
  /** Invalid frames. Each of them ended its stream. */
  readonly malformedFrames: number;
}

type Writable<T> = { -readonly [K in keyof T]: T[K] };

/** What an exchange needs. */
export interface GossipExchangeDependencies {
  readonly env: Env;
  readonly state: GossipState;
  readonly codec: GossipCodec;
  /** Called after entries of other nodes have changed. */
  readonly onNews: (news: readonly MemberNews[]) => void;
}

/** The part of each message that is reserved for the greeting, tags and lengths. */
const envelopeBytes = 2 * 1024;

/** The answers of one node. */
export class GossipExchange {
  readonly codec: GossipCodec;
  readonly counted: Writable<Omit<GossipCounters, keyof GossipStateCounters>> = {
    rounds: 0,
    exchanges: 0,
    exchangesFailed: 0,
    entriesLearned: 0,
    bytesSent: 0,
    bytesReceived: 0,
    refused: 0,
    malformedFrames: 0,
  };
  readonly #deps: GossipExchangeDependencies;
  readonly #bodyBytesMax: number;
  #digests: { readonly revision: number; readonly bytes: Uint8Array } | undefined;

  constructor(dependencies: GossipExchangeDependencies, options: { readonly messageBytesMax: number }) {
    this.#deps = dependencies;
    this.codec = dependencies.codec;
    this.#bodyBytesMax = options.messageBytesMax - envelopeBytes;
  }

  /** A copy of the counters of this node. */
  get counters(): GossipCounters {
    return { ...this.#deps.state.counters, ...this.counted };
  }

  /** How far this node knows its members, encoded. */
  digests(): Uint8Array {
    const { state } = this.#deps;
    if (this.#digests?.revision === state.revision) return this.#digests.bytes;
    const digests = state.digests(this.#bodyBytesMax, this.#from());
    const bytes = this.codec.encodeDigests(digests);
    // If a message cannot hold all digests, each message contains other ones.
    this.#digests = digests.length === state.memberCount ? { revision: state.revision, bytes } : undefined;
    return bytes;
  }

  /** The answer to encoded digests. Throws MalformedError. */
  response(theirs: Uint8Array): { readonly digests?: Uint8Array; readonly deltas?: readonly MemberDelta[] } {
    // In a quiet cluster both nodes know the same, and nothing has to be read.
    if (Buffer.compare(theirs, this.digests()) === 0) return {};
    const { state, env } = this.#deps;
    const { wanted, deltas } = state.response(
      this.codec.decodeDigests(theirs),
      this.#bodyBytesMax,
      this.#from(),
      env.clock.wallMicros(),
    );
    return {
      ...(wanted.length > 0 && { digests: this.codec.encodeDigests(wanted) }),
      ...(deltas.length > 0 && { deltas }),
    };
  }

  /** What the other end wants, according to its encoded digests. Throws MalformedError. */
  give(wanted: Uint8Array): readonly MemberDelta[] {
    const { state, env } = this.#deps;
    return state.deltas(
      this.codec.decodeDigests(wanted),
      this.#bodyBytesMax,
      this.#from(),
      env.clock.wallMicros(),
    );
  }

  take(deltas: readonly MemberDelta[]): void {
    const { state, env, onNews } = this.#deps;
    const news = state.merge(deltas, env.clock.wallMicros());
    if (news.length === 0) return;
    for (const { entries } of news) this.counted.entriesLearned += entries.length;
    onNews(news);
  }

  /** The member to begin with if not all fit. */
  #from(): number {
    return Math.floor(this.#deps.env.random.fraction() * 1_000_000);
  }
}
