/**
 * Finds the keys and clients that keep a node busy. It samples one operation in 16, and reports the last complete 10-second window.
 */

import { type HeavyHitter, HeavyHitters } from './heavy-hitters.ts';

export type KeyUse = 'read' | 'write';

export interface HotName {
  readonly name: string;
  readonly perSecond: number;
}

export interface HotSpotReport {
  /** The length of the reported window, or 0 if none is complete yet. */
  readonly seconds: number;
  /** The rate of all operations. */
  readonly perSecond: number;
  readonly reads: readonly HotName[];
  readonly writes: readonly HotName[];
  readonly callers: readonly HotName[];
  /** The rates at which scans read dead keys, by key group or bucket. */
  readonly dead: readonly HotName[];
}

class Span {
  readonly startMs: number;
  endMs = 0;
  counted = 0;
  readonly reads: HeavyHitters = new HeavyHitters(namesMax);
  readonly writes: HeavyHitters = new HeavyHitters(namesMax);
  readonly callers: HeavyHitters = new HeavyHitters(namesMax);
  readonly dead: HeavyHitters = new HeavyHitters(namesMax);

  constructor(startMs: number) {
    this.startMs = startMs;
  }
}

const namesMax = 256;
const spanMs = 10_000;
/** On average, one in this many operations is sampled. */
export const sampledOneIn = 16;
const stepsMax = 2 * sampledOneIn - 1;

export class HotSpots {
  #present: Span;
  #complete: Span | undefined;
  #step = 1;
  #left = 1;

  constructor(nowMs: number) {
    this.#present = new Span(nowMs);
  }

  /**
   * Returns true if this operation should be sampled. The sampling interval varies from 1 to 31 operations, so that a periodic
   * workload can't bias the sample.
   */
  isNext(): boolean {
    if (--this.#left > 0) return false;
    this.#step = (this.#step * 48_271) % 2_147_483_647;
    this.#left = 1 + (this.#step % stepsMax);
    return true;
  }

  /** Counts an operation that `isNext` selected. */
  add(key: string, use: KeyUse, caller: string, nowMs: number): void {
    const span = this.#spanAt(nowMs);
    span.counted++;
    (use === 'read' ? span.reads : span.writes).add(key);
    span.callers.add(caller);
  }

  /** Counts the deleted and expired keys that a scan has read. Scans aren't sampled. */
  addDead(place: string, keys: number, nowMs: number): void {
    this.#spanAt(nowMs).dead.add(place, keys / sampledOneIn);
  }

  report(limit: number, nowMs: number): HotSpotReport {
    this.#spanAt(nowMs);
    const span = this.#complete;
    if (span === undefined) return { seconds: 0, perSecond: 0, reads: [], writes: [], callers: [], dead: [] };
    const seconds = (span.endMs - span.startMs) / 1000;
    const rateOf = (count: number): number => (count * sampledOneIn) / seconds;
    const named = (hitters: readonly HeavyHitter[]): readonly HotName[] =>
      hitters.map(({ name, count, error }) => ({ name, perSecond: rateOf(count - error / 2) }));
    return {
      seconds,
      perSecond: rateOf(span.counted),
      reads: named(span.reads.top(limit)),
      writes: named(span.writes.top(limit)),
      callers: named(span.callers.top(limit)),
      dead: named(span.dead.top(limit)),
    };
  }

  #spanAt(nowMs: number): Span {
    const present = this.#present;
    if (nowMs - present.startMs < spanMs) return present;
    // After a long idle period, report an empty window.
    this.#complete = nowMs - present.startMs < 2 * spanMs ? present : new Span(present.startMs);
    this.#complete.endMs = nowMs;
    this.#present = new Span(nowMs);
    return this.#present;
  }
}
