/**
 * One replica's claims on request IDs. An attempt at an update claims its ID before it creates a dot, so that the ID gets at most one
 * (docs/internals/claims.md). Claims are in memory, and last until the request history takes over.
 */

import type { PartitionId } from '../../core/identity.ts';

/**
 * A replica's response to a claim, from the best to the worst, as in the peer protocol.
 * - `granted`: no other attempt has claimed the ID here.
 * - `doubtful`: another attempt has claimed it, or may have.
 * - `forgotten`: the request history has a gap, so the replica may even have stored an attempt.
 * - `imported`: the update may be a retry, and the source of an import may have applied it.
 * - `held`: an attempt that this process coordinates or receives may still take effect.
 * - `found`: the replica has stored an attempt.
 */
export const grants = ['granted', 'doubtful', 'forgotten', 'imported', 'held', 'found'] as const;
export type Grant = (typeof grants)[number];

export function worstOf(one: Grant, other: Grant): Grant {
  return grants.indexOf(one) >= grants.indexOf(other) ? one : other;
}

export interface Claim {
  /** Identifies the attempt among those of all processes. */
  readonly number: number;
  /** A hash of the key and the request ID. A collision makes an update ask more replicas, but can't make it apply twice. */
  readonly tag: number;
  /** True if this process coordinates the attempt. */
  readonly isOwn: boolean;
  /** Returns true if this replica has stored the attempt. */
  readonly isStored?: (() => boolean) | undefined;
}

/** What a restarted replica needs in order to continue. */
export interface ClaimCopy {
  readonly tags: readonly number[];
  /** The partitions in which claims may be missing. */
  readonly gaps: readonly PartitionId[];
}

interface Entry extends Claim {
  isStored: Claim['isStored'];
  askedMs: number;
  hasEnded?: true;
}

export interface ClaimTableOptions {
  readonly partitions: number;
  /** How long a claim lasts after its ID was last asked for. */
  readonly windowMs: number;
  readonly claimsMax: number;
}

export class ClaimTable {
  readonly #monotonicMs: () => number;
  readonly #options: ClaimTableOptions;
  /** By number, from the least to the most recently asked for. */
  readonly #entries = new Map<number, Entry>();
  readonly #byTag = new Map<number, readonly Entry[]>();
  readonly #gaps: Set<PartitionId>;
  readonly #gapsEndMs: number;
  #overflowEndMs: number = Number.NEGATIVE_INFINITY;
  /** Copies have negative numbers, so no release can remove them. */
  #lastCopy = 0;

  constructor(monotonicMs: () => number, start: ClaimCopy, options: ClaimTableOptions) {
    this.#monotonicMs = monotonicMs;
    this.#options = options;
    this.#gaps = new Set(start.gaps);
    this.#gapsEndMs = monotonicMs() + options.windowMs;
    this.adopt(start.tags);
  }

  get size(): number {
    return this.#entries.size;
  }

  /** Records the claim whatever the response, so that every later attempt meets it. */
  claim({ number, tag, isOwn, isStored }: Claim): Extract<Grant, 'granted' | 'doubtful' | 'held'> {
    const askedMs = this.#monotonicMs();
    const entries = this.#byTag.get(tag) ?? none;
    const rivals = entries.length === 0 ? entries : entries.filter((entry) => entry.number !== number);
    if (rivals.length === entries.length) this.#add({ number, tag, isOwn, isStored, askedMs });
    // A caller that keeps retrying is protected for as long as it takes to learn the outcome.
    for (const rival of rivals) {
      rival.askedMs = askedMs;
      this.#entries.delete(rival.number);
      this.#entries.set(rival.number, rival);
    }
    this.#limit(askedMs);
    if (rivals.length === 0) return 'granted';
    return rivals.some((rival) => rival.isOwn) ? 'held' : 'doubtful';
  }

  /** Removes the claim of an attempt that has ended without creating a dot, or of an own attempt that has met its level. */
  abandon(number: number): void {
    const entry = this.#entries.get(number);
    if (entry !== undefined) this.#delete(entry);
  }

  /** Removes a peer's claim once its attempt has met its level. A replica that lacks the write must keep the claim in its place. */
  complete(number: number): void {
    const entry = this.#entries.get(number);
    if (entry === undefined) return;
    if (entry.isStored?.() === true) this.#delete(entry);
    else entry.isStored = undefined;
  }

  /** Keeps the claim of an own attempt that has created a dot, but hasn't met its level. */
  keep(number: number): void {
    const entry = this.#entries.get(number);
    if (entry !== undefined) entry.hasEnded = true;
  }

  hasGap(partition: PartitionId): boolean {
    const nowMs = this.#monotonicMs();
    return nowMs < this.#overflowEndMs || (nowMs < this.#gapsEndMs && this.#gaps.has(partition));
  }

  copy(): ClaimCopy {
    const all = Array.from({ length: this.#options.partitions }, (_, at) => at as PartitionId);
    return { tags: [...this.#byTag.keys()], gaps: all.filter((partition) => this.hasGap(partition)) };
  }

  /** Adds the claims of another process. */
  adopt(tags: readonly number[]): void {
    const askedMs = this.#monotonicMs();
    for (const tag of tags)
      this.#add({ number: --this.#lastCopy, tag, isOwn: false, isStored: undefined, askedMs });
    this.#limit(askedMs);
  }

  /** Call this after adopting the claims of all other replicas of the partition, if none of them had a gap in it. */
  closeGap(partition: PartitionId): void {
    this.#gaps.delete(partition);
  }

  expire(): void {
    const oldestMs = this.#monotonicMs() - this.#options.windowMs;
    for (const entry of this.#entries.values()) {
      if (entry.askedMs >= oldestMs) return;
      this.#delete(entry);
    }
  }

  #limit(nowMs: number): void {
    if (this.#entries.size <= this.#options.claimsMax) return;
    this.#overflowEndMs = nowMs + this.#options.windowMs;
    for (const entry of this.#entries.values()) {
      // Evict many at once, because finding the oldest entry takes longer after each deletion.
      if (this.#entries.size <= this.#options.claimsMax * 0.9) return;
      // An attempt that is still running must stay `held`.
      if (!entry.isOwn || entry.hasEnded) this.#delete(entry);
    }
  }

  #add(entry: Entry): void {
    this.#entries.set(entry.number, entry);
    this.#byTag.set(entry.tag, [...(this.#byTag.get(entry.tag) ?? none), entry]);
  }

  #delete(entry: Entry): void {
    this.#entries.delete(entry.number);
    const entries = this.#byTag.get(entry.tag) ?? none;
    if (entries.length === 1) this.#byTag.delete(entry.tag);
    else
      this.#byTag.set(
        entry.tag,
        entries.filter((other) => other !== entry),
      );
  }
}

const none: readonly Entry[] = [];
