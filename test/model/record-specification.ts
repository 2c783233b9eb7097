/**
 * The specification of one key in terms of explicit sets of writes, without clocks, counters or dots. Each write is one bit of a
 * 31-bit set, which limits the number of writes in a run.
 *
 * A state consists of the writes that it has seen and the writes that it holds. `seen` contains exactly the writes whose effect the
 * state includes. A vector clock encodes the same set in fewer bytes.
 */

import type { ConflictPolicy } from '../../src/core/layout/bucket.ts';

export const writesMax = 30;

export interface SetState {
  readonly seen: number;
  readonly held: number;
}

export const nothing: SetState = { seen: 0, held: 0 };

export interface SpecifiedWrite {
  /** Writes with the same number are retries of one request. */
  readonly request: number;
  /** The writes that the writer had seen, which this write supersedes. */
  readonly past: number;
  /** The part of `past` that the context covers. It includes only the latest single dot of each actor. */
  readonly named: number;
  /** The part of `past` that the version records. It excludes the context's single dots. */
  readonly recorded: number;
  /** The total order of the key's writes. Under last-write-wins, the timestamp takes precedence. */
  readonly order: readonly [replica: number, epoch: number, counter: number];
  readonly writtenAt: number;
}

export class RecordSpecification {
  readonly writes: SpecifiedWrite[] = [];
  acknowledged = 0;
  readonly #policy: ConflictPolicy;
  readonly #retriesOf: number[] = [];

  constructor(policy: ConflictPolicy) {
    this.#policy = policy;
  }

  /** `remembered` has the writes in the replica's request history. */
  write(local: SetState, write: SpecifiedWrite, remembered: number): SetState {
    let superseded = write.past;
    for (const held of members(local.held)) {
      if (this.#duplicatesOf(held, local.held | remembered) & write.named) superseded |= 1 << held;
    }
    const bit = 1 << this.writes.length;
    this.writes.push(write);
    this.#retriesOf[write.request] = (this.#retriesOf[write.request] ?? 0) | bit;
    const held = (local.held & ~superseded) | bit;
    return { seen: local.seen | write.past | bit, held: this.#settled(held) };
  }

  /** Without `remembered`, the merge knows no requests and keeps all versions. */
  merge(a: SetState, b: SetState, remembered?: number): SetState {
    const seen = a.seen | b.seen;
    if (this.#policy === 'last-write-wins') return { seen, held: this.#settled(a.held | b.held) };
    const held = (a.held & b.held) | (a.held & ~b.seen) | (b.held & ~a.seen);
    if (remembered === undefined) return { seen, held };
    return { seen, held: this.#withoutReplaced(held, a, b, remembered) };
  }

  #withoutReplaced(held: number, a: SetState, b: SetState, remembered: number): number {
    if ((held & (held - 1)) === 0) return held;
    let kept = held;
    const byTime = (x: number, y: number): number =>
      compareByTime(this.writes[x] as SpecifiedWrite, this.writes[y] as SpecifiedWrite);
    for (const version of members(held).toSorted(byTime)) {
      const attempts = this.#wholeRequests(1 << version);
      let superseded = 0;
      for (const other of members(kept & ~attempts))
        superseded |= (this.writes[other] as SpecifiedWrite).recorded;
      for (const side of [a, b]) if (side.held & kept && !(side.held & attempts)) superseded |= side.seen;
      if (superseded & this.#duplicatesOf(version, a.held | b.held | remembered)) kept &= ~(1 << version);
    }
    return kept;
  }

  /** Returns the other attempts of the same request, except those that this one has superseded. */
  #duplicatesOf(write: number, among: number): number {
    const { request, recorded } = this.writes[write] as SpecifiedWrite;
    return among & (this.#retriesOf[request] ?? 0) & ~(1 << write) & ~recorded;
  }

  /** Returns the writes in `shown` that were replaced, meaning that a different request had seen the write or a duplicate. */
  replaced(shown: number): number {
    if (this.#policy === 'last-write-wins') return 0;
    let replaced = 0;
    for (const version of members(shown)) {
      const { request } = this.writes[version] as SpecifiedWrite;
      const attempts = this.#duplicatesOf(version, -1) | (1 << version);
      if (this.writes.some((write) => write.request !== request && write.past & attempts))
        replaced |= 1 << version;
    }
    return replaced;
  }

  heldOfRequest(state: SetState, request: number): number | undefined {
    const both = state.held & (this.#retriesOf[request] ?? 0);
    return both === 0 ? undefined : 31 - Math.clz32(both & -both);
  }

  /** Returns the acknowledged writes that are missing from `held` although nothing in `held` superseded them. */
  lost(held: number): number {
    if (this.#policy === 'last-write-wins') {
      // The held write must be at least as recent as every acknowledged write.
      const last = this.#extreme(held, compareByTime);
      return this.#extreme(held | this.acknowledged, compareByTime) === last ? 0 : this.acknowledged & ~held;
    }
    // Work with whole requests: one attempt survives, and it supersedes everything that any attempt superseded.
    let alive = this.#wholeRequests(held);
    for (;;) {
      let covered = alive;
      for (let i = 0; i < this.writes.length; i++) {
        if (alive & (1 << i)) covered |= (this.writes[i] as SpecifiedWrite).past;
      }
      const next = this.#wholeRequests(covered);
      if (next === alive) return this.acknowledged & ~alive;
      alive = next;
    }
  }

  /** Returns the writes in `held` that an acknowledged write superseded. */
  reappeared(held: number): number {
    let superseded = 0;
    for (let i = 0; i < this.writes.length; i++) {
      if (this.acknowledged & (1 << i)) superseded |= (this.writes[i] as SpecifiedWrite).past;
    }
    return held & superseded;
  }

  /** Returns the writes in `held` that are retries of another write in `held`. */
  duplicates(held: number): number {
    let extra = 0;
    for (const retries of this.#retriesOf) {
      const both = held & (retries ?? 0);
      extra |= both & (both - 1);
    }
    return extra;
  }

  #wholeRequests(set: number): number {
    let whole = 0;
    for (const retries of this.#retriesOf) if (retries !== undefined && set & retries) whole |= retries;
    return whole;
  }

  /** Applies the conflict policy. With siblings, all writes stay. */
  #settled(held: number): number {
    return this.#policy === 'last-write-wins' ? this.#extreme(held, compareByTime) : held;
  }

  #extreme(set: number, compare: (a: SpecifiedWrite, b: SpecifiedWrite) => number): number {
    if ((set & (set - 1)) === 0) return set;
    let best: SpecifiedWrite | undefined;
    let bit = 0;
    for (let i = 0; i < this.writes.length; i++) {
      if (!(set & (1 << i))) continue;
      const write = this.writes[i] as SpecifiedWrite;
      if (best === undefined || compare(write, best) > 0) {
        best = write;
        bit = 1 << i;
      }
    }
    return bit;
  }
}

function compareByOrder(a: SpecifiedWrite, b: SpecifiedWrite): number {
  for (let i = 0; i < 3; i++) {
    const difference = (a.order[i] as number) - (b.order[i] as number);
    if (difference !== 0) return difference;
  }
  return 0;
}

function compareByTime(a: SpecifiedWrite, b: SpecifiedWrite): number {
  return a.writtenAt - b.writtenAt || compareByOrder(a, b);
}

function members(set: number): readonly number[] {
  const writes: number[] = [];
  for (let rest = set & 0x7fff_ffff; rest !== 0; rest &= rest - 1) writes.push(31 - Math.clz32(rest & -rest));
  return writes;
}

export function setText(set: number): string {
  return `{${members(set).join(' ')}}`;
}
