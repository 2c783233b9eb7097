/**
 * A G-Counter, which only increases. Each actor increments only its own row, so a merge keeps the larger value of each row.
 *
 * A removed counter keeps its rows, because another replica may still increment them. The removal sets each row's `removed` field
 * to its `counted` field. If an increment is concurrent with the removal, the counter ends up with just the amount of that
 * increment.
 */

import { type Actor, compareActors } from '../causality/clocks.ts';
import type { Clocks, DataType, HasSeen, Write } from './data-type.ts';
import { mergeSorted } from './merge-sorted.ts';
import type { StateReader, StateWriter } from './state-codec.ts';

export interface Row extends Actor {
  readonly counted: bigint;
  /** At most `counted`. */
  readonly removed: bigint;
}

/** Sorted by actor. */
export type Rows = readonly Row[];

const none: Rows = [];
const valueMax = 2n ** 63n - 1n;
const valueMin = -(2n ** 63n);

export const gCounter: DataType<Rows, bigint, bigint> = {
  empty: none,
  keepsRemoved: true,

  merge(a: Rows, b: Rows, _clocks?: Clocks): Rows {
    return mergeSorted(a, b, compareActors, (x, y) => {
      if (x === undefined || y === undefined) return x ?? y;
      if (x.counted >= y.counted && x.removed >= y.removed) return x;
      return { ...x, counted: larger(x.counted, y.counted), removed: larger(x.removed, y.removed) };
    });
  },

  change(rows: Rows, amount: bigint, { dot: { replica, epoch }, rowStart = 0n }: Write): Rows {
    if (amount === 0n) return rows;
    const change: Row = { replica, epoch, counted: rowStart + amount, removed: rowStart };
    return mergeSorted(rows, [change], compareActors, (row, added) =>
      row === undefined || added === undefined ? (row ?? added) : { ...row, counted: row.counted + amount },
    );
  },

  clear(rows: Rows, _hasSeen?: HasSeen): Rows {
    if (rows.every(({ counted, removed }) => counted === removed)) return rows;
    return rows.map((row) => ({ ...row, removed: row.counted }));
  },

  valueOf(rows: Rows): bigint {
    return withinLimits(sumOf(rows));
  },

  sizeOf(): number {
    return 0;
  },

  encode(rows: Rows, writer: StateWriter): void {
    writer.varint(rows.length);
    for (const row of rows) {
      writer.actor(row);
      writer.natural(row.counted);
      writer.natural(row.removed);
    }
  },

  decode(reader: StateReader): Rows {
    return reader.list(compareActors, () => {
      const { replica, epoch } = reader.actor();
      const counted = reader.natural();
      const removed = reader.natural();
      if (counted === 0n || removed > counted) throw reader.malformed('counter row has an invalid count');
      return { replica, epoch, counted, removed };
    });
  },
};

export function sumOf(rows: Rows): bigint {
  return rows.reduce((sum, { counted, removed }) => sum + counted - removed, 0n);
}

/** Clamps the value to a signed 64-bit integer. The rows themselves aren't clamped, so that all replicas converge. */
export function withinLimits(value: bigint): bigint {
  if (value > valueMax) return valueMax;
  return value < valueMin ? valueMin : value;
}

function larger(a: bigint, b: bigint): bigint {
  return a > b ? a : b;
}
