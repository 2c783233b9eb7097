/**
 * Checks StartDelete with `written_before` (docs/reference/keys.md, "Range deletions"): a value written at or after that time
 * survives, even if the deletion had already read its key. `KeptValues` assumes that clocks are correct, that one client writes
 * each key sequentially, and that nothing else deletes the keys.
 */

import type { Violation } from './history.ts';

interface KeptValue {
  /** Increases with each write to the key. */
  readonly number: number;
  readonly invokedMicros: number;
}

/** Tolerance for timestamps that are rounded to milliseconds. */
const spareMicros = 2_000;

export class KeptValues {
  readonly violations: Violation[] = [];
  readonly #bucket: string;
  /** The last acknowledged value of each key. */
  readonly #acknowledged = new Map<string, KeptValue>();
  #deletedBeforeMicros = 0;

  constructor(bucket: string) {
    this.#bucket = bucket;
  }

  /** Records that a deletion with this cutoff may have started. */
  deletes(writtenBeforeMicros: number): void {
    this.#deletedBeforeMicros = Math.max(this.#deletedBeforeMicros, writtenBeforeMicros);
  }

  acknowledged(key: string, value: KeptValue): void {
    this.#acknowledged.set(key, value);
  }

  /** Returns the oldest value that a QUORUM read may return, or `undefined` if the key may be absent. */
  least(key: string): number | undefined {
    const value = this.#acknowledged.get(key);
    if (value === undefined || value.invokedMicros < this.#deletedBeforeMicros + spareMicros)
      return undefined;
    return value.number;
  }

  /** Checks the values that a read returned against the result of `least` from before the read. */
  read(key: string, numbers: readonly number[], least: number | undefined, atMs: number): void {
    // A deletion that started during the read may have removed the value.
    if (this.least(key) === undefined) return;
    if (least === undefined || numbers.some((number) => number >= least)) return;
    const message = `value ${least} was written after the deletion started, but is missing`;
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
