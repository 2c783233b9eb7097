/**
 * A node's copy of every member's state. Nodes sync their copies using Scuttlebutt (van Renesse, Dumitriu, Gough, Thomas,
 * "Efficient Reconciliation and Flow Control for Anti-Entropy Protocols", LADIS 2008, section 3). Generations work as in
 * Cassandra's Gossiper.
 *
 * Invariants:
 *
 * - Only a member writes its own entries, and each write takes the next version. A newer generation replaces all older entries.
 * - A node that has version v of a member has all of the member's current entries at or below v. Entries are therefore sent
 *   oldest first, and a full message is truncated but never has a gap.
 * - Merging keeps the newer entry, so messages may be duplicated, delayed or reordered.
 *
 * This module doesn't decide which nodes are up or which nodes own a key.
 */

import { assert } from '../../core/assert.ts';
import {
  deltaOverheadBytes,
  digestBytes,
  entriesMax,
  entryBytes,
  keyBytesMax,
  type MemberDelta,
  type MemberDigest,
  type StateEntry,
  utf8Bytes,
  valueBytesMax,
} from './gossip-message.ts';

export interface GossipResponse {
  /** The entries that the other node lacks. */
  readonly deltas: readonly MemberDelta[];
  /** The members for which the other node has newer entries. Each digest says what this node already has. */
  readonly wanted: readonly MemberDigest[];
}

/** The newly received entries of one member. */
export interface MemberNews {
  readonly node: string;
  /** True if the member has a new generation, so its previous entries were discarded. */
  readonly restarted: boolean;
  readonly entries: readonly StateEntry[];
}

/** Cumulative counts of ignored input and truncated messages. */
export interface GossipStateCounters {
  unknownMembers: number;
  /** The number of generations that were ignored for being more than a century ahead of this node's clock. */
  futureGenerations: number;
  /**
   * The number of digests that claimed a newer state for this node than it actually has. Such a digest describes an earlier process
   * of this node that ran with its clock set ahead.
   */
  ownEntriesClaimed: number;
  /** Deltas that were out of order or had too many entries. */
  rejectedDeltas: number;
  /** Messages that were truncated to fit the size limit. */
  messagesCut: number;
}

export interface GossipStateOptions {
  readonly self: string;
  /** All members, including this node. `setMembers` updates the list. */
  readonly members: readonly string[];
  /** Identifies this process. Must be higher than the node's previous generations. Usually the start time in Unix microseconds. */
  readonly generation: number;
}

/**
 * How far a generation may be ahead of this node's clock. The limit keeps generations within the range of safe integers. A
 * tighter limit would silence a member that started while the clocks were ahead.
 */
const futureMicrosMax = 100 * 365 * 24 * 60 * 60 * 1_000_000;
const none: readonly StateEntry[] = [];

interface Member {
  readonly node: string;
  generation: number;
  version: number;
  /** One entry per key, sorted by version. */
  entries: readonly StateEntry[];
}

export class GossipState {
  readonly counters: GossipStateCounters = {
    unknownMembers: 0,
    futureGenerations: 0,
    ownEntriesClaimed: 0,
    rejectedDeltas: 0,
    messagesCut: 0,
  };
  #members: readonly Member[] = [];
  #byNode: ReadonlyMap<string, Member> = new Map();
  readonly #own: Member;
  #revision = 0;

  constructor({ self, members, generation }: GossipStateOptions) {
    assert(generation > 0, 'the generation must be positive, because 0 means unknown');
    this.setMembers(members);
    const own = this.#byNode.get(self);
    assert(own !== undefined, `${self} must be a member`);
    this.#own = own;
    own.generation = generation;
  }

  /** A counter that increases with every change. Callers may cache the digests until it changes. */
  get revision(): number {
    return this.#revision;
  }

  get memberCount(): number {
    return this.#members.length;
  }

  /** Replaces the list of members, which includes this node. Discards the entries of former members. */
  setMembers(members: readonly string[]): void {
    const before = this.#byNode;
    this.#members = [...new Set(members)]
      .sort()
      .map((node): Member => before.get(node) ?? { node, generation: 0, version: 0, entries: none });
    this.#byNode = new Map(this.#members.map((member) => [member.node, member]));
    this.#revision++;
  }

  /** Writes one of this node's entries. Does nothing if the value is unchanged. */
  set(key: string, value: string): void {
    assert(
      key !== '' && utf8Bytes(key) <= keyBytesMax,
      `an entry key must be 1 to ${keyBytesMax} bytes long`,
    );
    assert(utf8Bytes(value) <= valueBytesMax, `an entry value must not exceed ${valueBytesMax} bytes`);
    const own = this.#own;
    if (own.entries.some((entry) => entry.key === key && entry.value === value)) return;
    const others = own.entries.filter((entry) => entry.key !== key);
    assert(others.length < entriesMax, `a member can have at most ${entriesMax} entries`);
    own.version++;
    own.entries = [...others, { key, value, version: own.version }];
    this.#revision++;
  }

  get(node: string, key: string): string | undefined {
    return this.#byNode.get(node)?.entries.find((entry) => entry.key === key)?.value;
  }

  /** Returns a member's entries, oldest first. */
  entriesOf(node: string): readonly StateEntry[] {
    return this.#byNode.get(node)?.entries ?? none;
  }

  digestOf(node: string): MemberDigest {
    const { generation, version } = this.#byNode.get(node) ?? { generation: 0, version: 0 };
    return { node, generation, version };
  }

  /**
   * Returns as many digests as fit, sorted by node ID. If some don't fit, the list starts at the random offset `from`, so that
   * every member is eventually included.
   */
  digests(bytesMax: number, from: number): readonly MemberDigest[] {
    const digests = this.#members.map(({ node, generation, version }) => ({ node, generation, version }));
    let bytes = 0;
    for (const digest of digests) bytes += digestBytes(digest);
    return bytes <= bytesMax ? digests : this.#fitting(digests, bytesMax, from);
  }

  /** Compares another node's digests with this node's state. `from` is a random offset, as in `digests`. */
  response(
    theirs: readonly MemberDigest[],
    bytesMax: number,
    from: number,
    wallMicros: number,
  ): GossipResponse {
    let wanted: MemberDigest[] = [];
    const behind: MemberDigest[] = [];
    for (const digest of theirs) {
      const member = this.#known(digest, wallMicros);
      if (member === undefined) continue;
      const { node, generation, version } = member;
      if (isNewer(digest, member)) wanted.push({ node, generation, version });
      else if (isNewer(member, digest)) behind.push(digest);
    }
    let wantedBytes = 0;
    for (const digest of wanted) wantedBytes += digestBytes(digest);
    if (wantedBytes > bytesMax / 2) {
      wanted = this.#fitting(wanted, bytesMax / 2, from);
      wantedBytes = bytesMax / 2;
    }
    return { wanted, deltas: this.deltas(behind, bytesMax - wantedBytes, from, wallMicros) };
  }

  /** Returns the entries that are newer than the `wanted` digests, oldest first, up to a total size of `bytesMax`. */
  deltas(
    wanted: readonly MemberDigest[],
    bytesMax: number,
    from: number,
    wallMicros: number,
  ): readonly MemberDelta[] {
    const deltas: MemberDelta[] = [];
    let left = bytesMax;
    for (let i = 0; i < wanted.length; i++) {
      const digest = wanted[(from + i) % wanted.length] as MemberDigest;
      const member = this.#known(digest, wallMicros);
      if (member === undefined || !isNewer(member, digest)) continue;
      const { node, generation, entries } = member;
      left -= deltaOverheadBytes(node, generation);
      const news: StateEntry[] = [];
      for (const entry of entries) {
        if (generation === digest.generation && entry.version <= digest.version) continue;
        const bytes = entryBytes(entry);
        if (bytes > left) {
          this.counters.messagesCut++;
          if (news.length > 0) deltas.push({ node, generation, entries: news });
          return deltas;
        }
        left -= bytes;
        news.push(entry);
      }
      if (news.length > 0) deltas.push({ node, generation, entries: news });
    }
    return deltas;
  }

  /** Merges another node's deltas, and returns the entries that were new. */
  merge(deltas: readonly MemberDelta[], wallMicros: number): readonly MemberNews[] {
    const news: MemberNews[] = [];
    for (const delta of deltas) {
      const last = delta.entries.at(-1);
      if (last === undefined) continue;
      const { node, generation } = delta;
      const member = this.#known({ node, generation, version: last.version }, wallMicros);
      if (member === undefined || member === this.#own || generation < member.generation) continue;
      const found = this.#mergeOne(member, delta);
      if (found !== undefined) news.push(found);
    }
    if (news.length > 0) this.#revision++;
    return news;
  }

  #mergeOne(member: Member, { node, generation, entries }: MemberDelta): MemberNews | undefined {
    const restarted = generation > member.generation;
    const byKey = new Map<string, StateEntry>();
    let version = 0;
    if (!restarted) {
      for (const entry of member.entries) byKey.set(entry.key, entry);
      version = member.version;
    }
    const fresh: StateEntry[] = [];
    let last = 0;
    for (const entry of entries) {
      if (entry.version <= last) return this.#reject();
      last = entry.version;
      if (entry.version <= version) continue;
      fresh.push(entry);
      // An overwritten key has the newest version, so it moves to the end.
      byKey.delete(entry.key);
      byKey.set(entry.key, entry);
    }
    if (byKey.size > entriesMax) return this.#reject();
    if (fresh.length === 0) return undefined;
    member.generation = generation;
    member.version = last;
    member.entries = [...byKey.values()];
    return { node, restarted, entries: fresh };
  }

  #reject(): undefined {
    this.counters.rejectedDeltas++;
    return undefined;
  }

  /** Returns the member that a digest describes, or `undefined` if the digest must be ignored. */
  #known({ node, generation, version }: MemberDigest, wallMicros: number): Member | undefined {
    const member = this.#byNode.get(node);
    if (member === undefined) {
      this.counters.unknownMembers++;
      return undefined;
    }
    if (generation > wallMicros + futureMicrosMax) {
      this.counters.futureGenerations++;
      return undefined;
    }
    if (member === this.#own && isNewer({ generation, version }, member)) {
      // The digest comes from an earlier run of this node whose clock was ahead. Switch to a higher generation to supersede it.
      this.counters.ownEntriesClaimed++;
      member.generation = generation + 1;
      this.#revision++;
    }
    return member;
  }

  #fitting(digests: readonly MemberDigest[], bytesMax: number, from: number): MemberDigest[] {
    this.counters.messagesCut++;
    const chosen: MemberDigest[] = [];
    let left = bytesMax;
    for (let i = 0; i < digests.length; i++) {
      const digest = digests[(from + i) % digests.length] as MemberDigest;
      left -= digestBytes(digest);
      if (left < 0) break;
      chosen.push(digest);
    }
    return chosen;
  }
}

type Reach = Pick<MemberDigest, 'generation' | 'version'>;

function isNewer(a: Reach, b: Reach): boolean {
  return a.generation > b.generation || (a.generation === b.generation && a.version > b.version);
}
