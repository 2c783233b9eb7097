/**
 * A last-write-wins register, ordered by the hybrid clock. It keeps all concurrent values until the next assignment. If it kept
 * only the latest value, the result of removing the field would depend on the merge order.
 */

import { compareDots, type Dot } from '../causality/clocks.ts';
import type { Clocks, DataType, HasSeen, Write } from './data-type.ts';
import { type DotStore, mergeDots, noDots, withoutSeen } from './dot-store.ts';
import type { StateReader, StateWriter } from './state-codec.ts';

export interface Assignment extends Dot {
  readonly writtenAt: number;
  /** The encoded value, which is opaque to core. */
  readonly value: Uint8Array;
}

export const lwwRegister: DataType<DotStore<Assignment>, Uint8Array, Uint8Array> = {
  empty: noDots,
  keepsRemoved: false,

  merge(a: DotStore<Assignment>, b: DotStore<Assignment>, clocks: Clocks): DotStore<Assignment> {
    return mergeDots(a, b, clocks, (x, y) => x.writtenAt > y.writtenAt);
  },

  change(_: DotStore<Assignment>, value: Uint8Array, { dot, writtenAt }: Write): DotStore<Assignment> {
    return [{ ...dot, writtenAt, value }];
  },

  clear(assignments: DotStore<Assignment>, hasSeen: HasSeen): DotStore<Assignment> {
    return withoutSeen(assignments, hasSeen);
  },

  valueOf(assignments: DotStore<Assignment>): Uint8Array {
    let latest = assignments[0];
    for (const assignment of assignments) {
      if (latest === undefined || compareWritten(assignment, latest) > 0) latest = assignment;
    }
    return latest?.value ?? noBytes;
  },

  sizeOf(): number {
    return 0;
  },

  encode(assignments: DotStore<Assignment>, writer: StateWriter): void {
    writer.varint(assignments.length);
    for (const assignment of assignments) {
      writer.dot(assignment);
      writer.varint(assignment.writtenAt);
      writer.bytes(assignment.value);
    }
  },

  decode(reader: StateReader): DotStore<Assignment> {
    return reader.dots((dot) => ({ ...dot, writtenAt: reader.varint(), value: reader.bytes() }));
  },
};

const noBytes = new Uint8Array(0);

/** Uses the same order as last-write-wins buckets. */
function compareWritten(a: Assignment, b: Assignment): number {
  return a.writtenAt - b.writtenAt || compareDots(a, b);
}
