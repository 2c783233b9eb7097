/** A PN-Counter, which can increase and decrease. It has one G-Counter for additions and one for subtractions. */

import type { Clocks, DataType, HasSeen, Write } from './data-type.ts';
import { gCounter, type Rows, sumOf, withinLimits } from './g-counter.ts';
import type { StateReader, StateWriter } from './state-codec.ts';

export interface PnCounter {
  readonly added: Rows;
  readonly subtracted: Rows;
}

export const pnCounter: DataType<PnCounter, bigint, bigint> = {
  empty: { added: gCounter.empty, subtracted: gCounter.empty },
  keepsRemoved: true,

  merge(a: PnCounter, b: PnCounter, clocks: Clocks): PnCounter {
    return withRows(
      a,
      gCounter.merge(a.added, b.added, clocks),
      gCounter.merge(a.subtracted, b.subtracted, clocks),
    );
  },

  change(counter: PnCounter, amount: bigint, write: Write): PnCounter {
    const { added, subtracted } = counter;
    return amount < 0n
      ? withRows(counter, added, gCounter.change(subtracted, -amount, write))
      : withRows(counter, gCounter.change(added, amount, write), subtracted);
  },

  clear(counter: PnCounter, hasSeen: HasSeen): PnCounter {
    return withRows(
      counter,
      gCounter.clear(counter.added, hasSeen),
      gCounter.clear(counter.subtracted, hasSeen),
    );
  },

  valueOf({ added, subtracted }: PnCounter): bigint {
    return withinLimits(sumOf(added) - sumOf(subtracted));
  },

  sizeOf(): number {
    return 0;
  },

  encode({ added, subtracted }: PnCounter, writer: StateWriter): void {
    gCounter.encode(added, writer);
    gCounter.encode(subtracted, writer);
  },

  decode(reader: StateReader): PnCounter {
    return { added: gCounter.decode(reader), subtracted: gCounter.decode(reader) };
  },
};

function withRows(counter: PnCounter, added: Rows, subtracted: Rows): PnCounter {
  return added === counter.added && subtracted === counter.subtracted ? counter : { added, subtracted };
}
