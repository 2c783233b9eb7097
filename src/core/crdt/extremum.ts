/**
 * Maximum and minimum registers. A change replaces all the entries on its replica with a single entry, which
 * holds the maximum or minimum. A register therefore has several entries only after concurrent changes. If a
 * change is concurrent with the field's removal, the change may carry over the maximum or minimum from before
 * the removal.
 */

import type { Dot } from '../causality/clocks.ts';
import type { Clocks, DataType, HasSeen, Write } from './data-type.ts';
import { type DotStore, mergeDots, noDots, withoutSeen } from './dot-store.ts';
import type { StateReader, StateWriter } from './state-codec.ts';

export interface Candidate extends Dot {
  readonly value: bigint;
}

type Extremum = DataType<DotStore<Candidate>, bigint, bigint>;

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

    change(candidates: DotStore<Candidate>, value: bigint, { dot }: Write): DotStore<Candidate> {
      return [{ ...dot, value: bestOf(candidates, value) }];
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
