/** Tracks permanently deleted values in the tombstone model: those covered by a deletion that two of the three stores hold. */

import { covers, type Dot, dotText, type VectorClock } from '../../src/core/causality/clocks.ts';
import type { VersionedRecord } from '../../src/core/causality/record.ts';

export interface ModelWrite {
  readonly dot: Dot;
  readonly clock: VectorClock;
  readonly isValue: boolean;
}

export class DeletedValues {
  readonly #written: ModelWrite[] = [];
  /** Maps the dot of a value to its deletion. */
  readonly #deletions = new Map<string, string>();

  get writes(): number {
    return this.#written.length;
  }

  wrote(write: ModelWrite, holders: number): void {
    this.#written.push(write);
    if (write.isValue || holders < 2) return;
    for (const { dot, isValue } of this.#written)
      if (isValue && covers(write.clock, dot)) this.#deletions.set(dotText(dot), dotText(write.dot));
  }

  /** Describes a permanently deleted value in the record, if there is one. */
  revivedIn({ versions }: VersionedRecord): string | undefined {
    for (const { dot, value } of versions) {
      const deletion = value === undefined ? undefined : this.#deletions.get(dotText(dot));
      if (deletion !== undefined) return `${dotText(dot)}, which ${deletion} had deleted`;
    }
    return undefined;
  }
}
