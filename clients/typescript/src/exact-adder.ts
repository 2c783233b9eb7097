/**
 * Adds to a linearizable counter by sending running totals. Each call carries the sum of everything that this object has added, so
 * a retried addition is counted only once, no matter how late the retry arrives.
 */

import { KindredError } from './error.ts';
import type { Change, UpdateResponse } from './gen/kindred/v1/kv.ts';
import type { MergedValue } from './gen/kindred/v1/types.ts';

/** Provides access to the CRDT field that holds the counter. */
export interface CounterField {
  update(
    change: NonNullable<Change['change']>,
  ): Promise<Pick<UpdateResponse, 'value' | 'context' | 'writerId'>>;
  /** Returns the field's value after an update. */
  valueAfter(updated: Pick<UpdateResponse, 'value' | 'context'>): Promise<MergedValue>;
}

/** The counter keeps one running total for each writer. A row is the client's record of its own total. */
interface Row {
  readonly writerId: Uint8Array;
  sequence: number;
  /** The last total that the server acknowledged. */
  total: bigint;
  /**
   * True if a failed call may have changed the server's total. The next successful call overwrites the total, undoing that change.
   */
  isUncertain: boolean;
}

export class ExactAdder {
  readonly #field: CounterField;
  #row: Row | undefined;

  constructor(field: CounterField) {
    this.#field = field;
  }

  /** Must not be called concurrently. */
  async add(amount: bigint): Promise<MergedValue> {
    return await this.#field.valueAfter(await this.#count(amount));
  }

  async #count(amount: bigint): Promise<Pick<UpdateResponse, 'value' | 'context'>> {
    for (let isNew = false; ; isNew = true) {
      const row = await this.#present(amount);
      const total = row.total + amount;
      row.sequence++;
      const value = { writerId: row.writerId, sequence: row.sequence, total: String(total) };
      try {
        const updated = await this.#field.update({ $case: 'runningTotal', value });
        row.total = total;
        row.isUncertain = false;
        return updated;
      } catch (error) {
        const failure = error instanceof KindredError ? error : undefined;
        if (failure?.outcome !== 'NOT_APPLIED') row.isUncertain = true;
        if (failure?.reason !== 'WRITER_EXPIRED') throw error;
        this.#row = undefined;
        // The writer has expired, and a failed addition may have been counted in its total. A new writer can't undo that addition,
        // so report the error.
        if (isNew || row.isUncertain) throw error;
      }
    }
  }

  async #present(amount: bigint): Promise<Row> {
    if (this.#row !== undefined && !isInt64(this.#row.total + amount)) {
      // The total would overflow 64 bits, so switch to a new writer. First undo any failed addition that may have been counted,
      // because the new writer can't correct the old writer's total.
      if (this.#row.isUncertain) await this.#count(0n);
      this.#row = undefined;
    }
    this.#row ??= await this.#begin();
    return this.#row;
  }

  async #begin(): Promise<Row> {
    const value = { writerId: new Uint8Array(0), sequence: 0, total: '0' };
    const { writerId } = await this.#field.update({ $case: 'runningTotal', value });
    if (writerId === undefined) throw new Error('the response has no writer_id');
    return { writerId, sequence: 0, total: 0n, isUncertain: false };
  }
}

export function isInt64(value: bigint): boolean {
  return BigInt.asIntN(64, value) === value;
}

/** A count saturates at the limits of a 64-bit integer. */
export function clampedInt64(value: bigint): bigint {
  if (isInt64(value)) return value;
  return value < 0n ? -(2n ** 63n) : 2n ** 63n - 1n;
}
