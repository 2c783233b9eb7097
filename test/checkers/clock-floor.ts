/** A join of vector clocks that records the source of each entry, so that a violation can name the responsible attempt. */

import { allWrites, type ClockEntries, type DotName, type SeenContext } from './history.ts';

interface Entry<Source> {
  counter: number;
  source: Source;
}

export interface DotParts {
  readonly replica: number;
  readonly epoch: number;
  readonly counter: number;
}

export function partsOf(dot: DotName): DotParts {
  const first = dot.indexOf('/');
  const second = dot.indexOf('/', first + 1);
  return {
    replica: Number(dot.slice(0, first)),
    epoch: Number(dot.slice(first + 1, second)),
    counter: Number(dot.slice(second + 1)),
  };
}

/** Returns the actor's counter in the clock, or 0 if it has none. */
export function counterIn(clock: ClockEntries, replica: number, epoch: number): number {
  let counter = 0;
  for (const entry of clock) {
    if (entry[0] !== replica || entry[2] <= counter) continue;
    if (entry[1] === epoch || (entry[1] > epoch && entry[2] === allWrites)) counter = entry[2];
  }
  return counter;
}

/** Like `clockCovers`, but takes a parsed dot. */
export function coversParts(clock: ClockEntries, { replica, epoch, counter }: DotParts): boolean {
  return counterIn(clock, replica, epoch) >= counter;
}

export class ClockFloor<Source> {
  readonly #actors = new Map<number, Map<number, Entry<Source>>>();
  readonly #dots = new Map<DotName, Source>();

  /** Joins a clock, ignoring compacted entries. They cover all writes of an epoch, so they don't prove that any write was seen. */
  raise(clock: ClockEntries, source: Source): void {
    for (const [replica, epoch, counter] of clock) {
      if (counter !== allWrites) this.#raise(replica, epoch, counter, source);
    }
  }

  /** Adds a single dot without the actor's earlier dots. */
  addDot(dot: DotName, source: Source): void {
    if (!this.#dots.has(dot)) this.#dots.set(dot, source);
  }

  /** Returns the source of the entry that covers the dot, if any. */
  sourceOf(dot: DotName, parts: DotParts): Source | undefined {
    const entry = this.#actors.get(parts.replica)?.get(parts.epoch);
    if (entry !== undefined && entry.counter >= parts.counter) return entry.source;
    return this.#dots.get(dot);
  }

  /** Returns a dot of the floor that the context doesn't cover, and its source. */
  missingIn(context: SeenContext): { readonly dot: DotName; readonly source: Source } | undefined {
    for (const [replica, epochs] of this.#actors) {
      for (const [epoch, { counter, source }] of epochs) {
        if (counterIn(context.clock, replica, epoch) >= counter) continue;
        const dot = `${replica}/${epoch}/${counter}`;
        if (!context.dots.includes(dot)) return { dot, source };
      }
    }
    for (const [dot, source] of this.#dots) {
      if (!coversParts(context.clock, partsOf(dot)) && !context.dots.includes(dot)) return { dot, source };
    }
    return undefined;
  }

  #raise(replica: number, epoch: number, counter: number, source: Source): void {
    let epochs = this.#actors.get(replica);
    if (epochs === undefined) {
      epochs = new Map();
      this.#actors.set(replica, epochs);
    }
    const entry = epochs.get(epoch);
    if (entry === undefined) epochs.set(epoch, { counter, source });
    else if (entry.counter < counter) {
      entry.counter = counter;
      entry.source = source;
    }
  }
}
