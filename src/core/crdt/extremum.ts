/**
 * Maximum and minimum registers. A change replaces the entries that are no better than its number. The better ones keep their own dots,
 * so a concurrent removal takes them away, and the register falls back to the numbers that the removal hasn't seen.
 */

import { compareDots, type Dot, sameDot } from '../causality/clocks.ts';
import type { Clocks, DataType, HasSeen, Write } from './data-type.ts';
import { type DotStore, mergeDots, noDots, withoutSeen } from './dot-store.ts';
import type { StateReader, StateWriter } from './state-codec.ts';

export interface Candidate extends Dot {
  readonly value: bigint;
}

type Extremum = DataType<DotStore<Candidate>, bigint, bigint>;

/** The number of better entries that a change keeps. A removal of all of them makes the register fall back to the latest number. */
const betterMax = 7;

export const maximum: Extremum = extremum((a, b) => a > b);
export const minimum: Extremum = extremum((a, b) => a < b);

function extremum(isBetter: (a: bigint, b: bigint) => boolean): Extremum {
  const bestOf = (candidates: DotStore<Candidate>, first: bigint): bigint =>
    candidates.reduce((best, { value }) => (isBetter(value, best) ? value : best), first);
  return {
    empty: noDots,
    keepsRemoved: false,

    merge(a: DotStore<Candidate>, b: DotStore<Candidate>, clocks: Clocks): DotStore<Candidate> {
      return mergeDots(a, b, clocks, (x, y) => isBetter(x.value, y.value));
    },

    change(candidates: DotStore<Candidate>, value: bigint, { dot, isSerial }: Write): DotStore<Candidate> {
      if (isSerial === true) return [{ ...dot, value: bestOf(candidates, value) }];
      const better = candidates.filter((candidate) => isBetter(candidate.value, value));
      // One update may change the register twice.
      if (better.some((candidate) => sameDot(candidate, dot))) return candidates;
      const best = better.sort(
        (a, b) => Number(isBetter(b.value, a.value)) - Number(isBetter(a.value, b.value)),
      );
      return [...best.slice(0, betterMax), { ...dot, value }].sort(compareDots);
    },

    clear(candidates: DotStore<Candidate>, hasSeen: HasSeen): DotStore<Candidate> {
      return withoutSeen(candidates, hasSeen);
    },

    valueOf(candidates: DotStore<Candidate>): bigint {
      return bestOf(candidates, candidates[0]?.value ?? 0n);
    },

    sizeOf(): number {
      return 0;
    },

    encode(candidates: DotStore<Candidate>, writer: StateWriter): void {
      writer.varint(candidates.length);
      for (const candidate of candidates) {
        writer.dot(candidate);
        writer.integer(candidate.value);
      }
    },

    decode(reader: StateReader): DotStore<Candidate> {
      return reader.dots((dot) => ({ ...dot, value: reader.integer() }));
    },
  };
}
