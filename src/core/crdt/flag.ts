/** An enable-wins flag: if an enable and a disable are concurrent, the flag ends up enabled. */

import type { Clocks, DataType, HasSeen, Write } from './data-type.ts';
import { type DotStore, mergeDots, noDots, withoutSeen } from './dot-store.ts';
import type { StateReader, StateWriter } from './state-codec.ts';

/** The state holds the dot of each enable operation until a disable operation observes and removes that dot. */
export const flag: DataType<DotStore, boolean, boolean> = {
  empty: noDots,
  keepsRemoved: false,

  merge(a: DotStore, b: DotStore, clocks: Clocks): DotStore {
    return mergeDots(a, b, clocks);
  },

  change(enabled: DotStore, enable: boolean, { dot, hasSeen }: Write): DotStore {
    return enable ? [dot] : withoutSeen(enabled, hasSeen);
  },

  clear(enabled: DotStore, hasSeen: HasSeen): DotStore {
    return withoutSeen(enabled, hasSeen);
  },

  valueOf(enabled: DotStore): boolean {
    return enabled.length > 0;
  },

  sizeOf(): number {
    return 0;
  },

  encode(enabled: DotStore, writer: StateWriter): void {
    writer.varint(enabled.length);
    for (const dot of enabled) writer.dot(dot);
  },

  decode(reader: StateReader): DotStore {
    return reader.dots((dot) => dot);
  },
};
