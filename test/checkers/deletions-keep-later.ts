/**
 * What StartDelete promises with `written_before` (docs/develop/expiry.md, "Delete many keys"): a value that is written then or later stays, also if its
 * key had been read before. `KeptValues` is of keys that one client writes, one value after the other, and that nothing else deletes. No clock
 * may be wrong.
 */

import type { Violation } from './history.ts';

interface KeptValue {
  /** Later values of a key have greater ones. */
  readonly number: number;
  readonly invokedMicros: number;
}

/** Times are told in whole milliseconds here and there. */
const spareMicros = 2_000;

export class KeptValues {
  readonly violations: Violation[] = [];
  readonly #bucket: string;
  /** By key, the last value that was acknowledged. */
  readonly #acknowledged = new Map<string, KeptValue>();
  #deletedBeforeMicros = 0;

  constructor(bucket: string) {
    this.#bucket = bucket;
  }

  /** A deletion may have begun that leaves what is written then or later. */
  deletes(writtenBeforeMicros: number): void {
    this.#deletedBeforeMicros = Math.max(this.#deletedBeforeMicros, writtenBeforeMicros);
  }

  acknowledged(key: string, value: KeptValue): void {
    this.#acknowledged.set(key, value);
  }

  /** What any read at QUORUM has to show from now on: this value or a later one. `undefined`: nothing. */
  least(key: string): number | undefined {
    const value = this.#acknowledged.get(key);
    if (value === undefined || value.invokedMicros < this.#deletedBeforeMicros + spareMicros)
      return undefined;
    return value.number;
  }

  /** A read has shown these values, and `least` was wanted before it. */
  read(key: string, numbers: readonly number[], least: number | undefined, atMs: number): void {
    if (least === undefined || numbers.some((number) => number >= least)) return;
    const message = `value ${least} was written after the deletion had begun, and is gone`;
    this.violations.push({
      checker: 'deletions-keep-later',
      message,
      bucket: this.#bucket,
      key,
      attempts: [],
      atMs,
    });
  }
}
