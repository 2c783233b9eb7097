/** A sum of record sizes that excludes deleted records, and drops each expiring record shortly after it expires. */

import {
  decodeLinearizableRecord,
  isLinearizableRecord,
  mayGo,
} from '../core/linearizable/linearizable-record-codec.ts';
import { type Death, deathOfEncoded } from '../core/repair/tombstone.ts';

const microsPerSecond = 1_000_000;
/**
 * Records are grouped into time slots to bound the memory. A slot lasts one second, or up to this fraction of the record's TTL if
 * that is longer.
 */
const slotsPerTtl = 1_024;

export class ExpiringBytes {
  #total = 0;
  /** The bytes that expire in each slot, by the end of the slot in microseconds since 1970. */
  readonly #slots = new Map<number, number>();
  #nextExpiryMicros = Number.POSITIVE_INFINITY;

  /** Adds `bytes` until `record` expires. Pass the same record with a negative size to remove it again. */
  add(record: Uint8Array, bytes: number, nowMicros: number): void {
    const death = expiryOf(record);
    if (death !== undefined) {
      if (death.ttlMicros <= 0) return;
      const endMicros = slotEndOf(death);
      if (endMicros <= nowMicros) return;
      const inSlot = (this.#slots.get(endMicros) ?? 0) + bytes;
      if (inSlot === 0) this.#slots.delete(endMicros);
      else this.#slots.set(endMicros, inSlot);
      this.#nextExpiryMicros = Math.min(this.#nextExpiryMicros, endMicros);
    }
    this.#total += bytes;
  }

  /** The bytes of all records that have not expired. */
  total(nowMicros: number): number {
    if (nowMicros < this.#nextExpiryMicros) return this.#total;
    this.#nextExpiryMicros = Number.POSITIVE_INFINITY;
    for (const [endMicros, bytes] of this.#slots) {
      if (endMicros > nowMicros) this.#nextExpiryMicros = Math.min(this.#nextExpiryMicros, endMicros);
      else {
        this.#slots.delete(endMicros);
        this.#total -= bytes;
      }
    }
    return this.#total;
  }
}

/** Returns `undefined` for a record that never expires, and a TTL of 0 for a deleted one. */
function expiryOf(record: Uint8Array): Death | undefined {
  if (!isLinearizableRecord(record)) return deathOfEncoded(record);
  if (!mayGo(record)) return undefined;
  const { value, writtenAt, expiresAt = writtenAt } = decodeLinearizableRecord(record);
  return { deadSinceMicros: expiresAt, ttlMicros: value === undefined ? 0 : expiresAt - writtenAt };
}

function slotEndOf({ deadSinceMicros, ttlMicros }: Death): number {
  const seconds = Math.max(1, ttlMicros / microsPerSecond / slotsPerTtl);
  const slotMicros = 2 ** Math.floor(Math.log2(seconds)) * microsPerSecond;
  return Math.ceil(deadSinceMicros / slotMicros) * slotMicros;
}
