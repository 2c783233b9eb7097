/**
 * What must be true of one key, in explicit sets of writes: no clock, no counter, no dot arithmetic. Every write that was
 * ever decided is one bit of a 31-bit set, so a run has at most 31 of them.
 *
 * A state is the set of writes it has seen and the set it holds. `seen` holds exactly those writes whose effect is in it,
 * which is what vector clocks are meant to say in fewer bytes.
 */

import type { ConflictPolicy } from '../../src/core/layout/bucket.ts';

/** Most writes of one run. */
export const writesMax = 30;

export interface SetState {
  readonly seen: number;
  readonly held: number;
}

export const nothing: SetState = { seen: 0, held: 0 };

export interface SpecifiedWrite {
  /** Writes with the same number are retries of one request. */
  readonly request: number;
  /** The writes that its writer had seen: what it supersedes. */
  readonly past: number;
  /** What its context says of `past`: of an actor's single dots the latest. */
  readonly named: number;
  /** What its version says of `past`: without the single dots of its context. */
  readonly recorded: number;
  /** Writes of one request with the same number had seen the same: they are twins. */
  readonly sight: number;
  /** Order among all writes of one key. Written-at comes before it where the last write wins. */
  readonly order: readonly [replica: number, epoch: number, counter: number];
  readonly writtenAt: number;
}

/** What the replica that decides or merges knows beyond its record, and how. */
export interface SpecifiedReplica {
  /** Writes that it has heard of since its process began. */
  readonly remembered: number;
  /** A node of release 0.1: keeps the smallest twin of a record, and remembers none. */
  readonly isOld: boolean;
}

export class RecordSpecification {
  readonly writes: SpecifiedWrite[] = [];
  /** Writes whose client was told that they are done. */
  acknowledged = 0;
  readonly #policy: ConflictPolicy;
  readonly #retriesOf: number[] = [];

  constructor(policy: ConflictPolicy) {
    this.#policy = policy;
  }

  /** The state after a write that was decided on `local`. */
  write(local: SetState, write: SpecifiedWrite, { remembered, isOld }: SpecifiedReplica): SetState {
    let superseded = write.past;
    for (const held of isOld ? [] : members(local.held)) {
      if (this.#duplicatesOf(held, local.held | remembered) & write.named) superseded |= 1 << held;
    }
    const bit = 1 << this.writes.length;
    this.writes.push(write);
    this.#retriesOf[write.request] = (this.#retriesOf[write.request] ?? 0) | bit;
    const held = (local.held & ~superseded) | bit;
    return { seen: local.seen | write.past | bit, held: this.#settled(held, isOld) };
  }

  /** `at`: the replica that merges. Without one nothing is remembered, and all versions are kept. */
  merge(a: SetState, b: SetState, at?: SpecifiedReplica): SetState {
    const isOld = at?.isOld === true;
    const seen = a.seen | b.seen;
    if (this.#policy === 'last-write-wins') return { seen, held: this.#settled(a.held | b.held, isOld) };
    const held = (a.held & b.held) | (a.held & ~b.seen) | (b.held & ~a.seen);
    if (at === undefined || isOld) return { seen, held: this.#settled(held, isOld) };
    return { seen, held: this.#withoutReplaced(held, a, b, at.remembered) };
  }

  #withoutReplaced(held: number, a: SetState, b: SetState, remembered: number): number {
    if ((held & (held - 1)) === 0) return held;
    let kept = held;
    for (const version of members(held)) {
      for (const duplicate of members(this.#duplicatesOf(version, a.held | b.held | remembered))) {
        const isSeen = members(held).some((other) => {
          const { request, recorded } = this.writes[other] as SpecifiedWrite;
          return request !== (this.writes[version] as SpecifiedWrite).request && recorded & (1 << duplicate);
        });
        if (isSeen || this.#hasReplaced(a, duplicate) || this.#hasReplaced(b, duplicate))
          kept &= ~(1 << version);
      }
    }
    return kept === 0 ? this.#extreme(held, compareByOrder) : kept;
  }

  /** The state has seen the write, and holds neither it nor a smaller twin. */
  #hasReplaced({ seen, held }: SetState, write: number): boolean {
    if (!(seen & (1 << write)) || held & (1 << write)) return false;
    const order = this.writes[write] as SpecifiedWrite;
    return !members(this.#duplicatesOf(write, held)).some(
      (duplicate) => compareByOrder(this.writes[duplicate] as SpecifiedWrite, order) < 0,
    );
  }

  /** Other attempts at the write's request that had seen the same. */
  #duplicatesOf(write: number, among: number): number {
    const { request, sight } = this.writes[write] as SpecifiedWrite;
    let duplicates = 0;
    for (const other of members(among & (this.#retriesOf[request] ?? 0) & ~(1 << write))) {
      if ((this.writes[other] as SpecifiedWrite).sight === sight) duplicates |= 1 << other;
    }
    return duplicates;
  }

  /** Writes among those shown whose request was replaced: somebody had seen one of their twins, and wrote another request. */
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

  /** The write of this request that the state holds, if any. */
  heldOfRequest(state: SetState, request: number): number | undefined {
    const both = state.held & (this.#retriesOf[request] ?? 0);
    return both === 0 ? undefined : 31 - Math.clz32(both & -both);
  }

  /** Acknowledged requests that are gone from `held` although nothing that is there came after them. */
  lost(held: number): number {
    if (this.#policy === 'last-write-wins') {
      // The promise is the maximum: what is held must come after every acknowledged write, or be it.
      const last = this.#extreme(held, compareByTime);
      return this.#extreme(held | this.acknowledged, compareByTime) === last ? 0 : this.acknowledged & ~held;
    }
    // Whole requests: of the retries of one request one survives, and all that any of them superseded is superseded.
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

  /** Writes in `held` that an acknowledged write had seen, and so superseded. */
  reappeared(held: number): number {
    let superseded = 0;
    for (let i = 0; i < this.writes.length; i++) {
      if (this.acknowledged & (1 << i)) superseded |= (this.writes[i] as SpecifiedWrite).past;
    }
    return held & superseded;
  }

  /** Writes in `held` that are retries of another one in it. */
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

  /** The last write where that wins. Else all, but for an old node: it keeps the smallest of twins. */
  #settled(held: number, isOld: boolean): number {
    if (this.#policy === 'last-write-wins') return this.#extreme(held, compareByTime);
    if (!isOld) return held;
    let settled = held;
    for (const retries of this.#retriesOf) {
      let rest = held & (retries ?? 0);
      while (rest & (rest - 1)) {
        const { sight } = this.writes[31 - Math.clz32(rest)] as SpecifiedWrite;
        let same = 0;
        for (let i = 0; i < this.writes.length; i++) {
          if (rest & (1 << i) && (this.writes[i] as SpecifiedWrite).sight === sight) same |= 1 << i;
        }
        settled = (settled & ~same) | this.#extreme(same, (a, b) => -compareByOrder(a, b));
        rest &= ~same;
      }
    }
    return settled;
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

/** A set for people: the numbers of its writes. */
export function setText(set: number): string {
  return `{${members(set).join(' ')}}`;
}
