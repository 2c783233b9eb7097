/**
 * The encoding of the request history's entries, and the hash table that finds them (stores/attempt-store.ts). Entries are stored in
 * *packs*. The table maps an entry's hash to the number of its pack, and takes four bytes per slot.
 */

import type { RememberedAttempt } from '../../core/causality/request-history.ts';
import type { ReplicaId } from '../../core/identity.ts';

/** A 64-bit hash of a record key and a request ID. */
export interface RequestHash {
  high: number;
  low: number;
}

/** Writes the hash into `into`, so that a put allocates nothing for it. The result is stored, and must never change. */
export function hashRequest(recordKey: Uint8Array, requestId: Uint8Array, into: RequestHash): RequestHash {
  into.high = recordKey.length;
  into.low = requestId.length;
  absorb(recordKey, into);
  absorb(requestId, into);
  into.high = mixed(into.high, into.low, 0x85eb_ca6b);
  into.low = mixed(into.low, into.high, 0xc2b2_ae35);
  return into;
}

function absorb(bytes: Uint8Array, hash: RequestHash): void {
  let { high, low } = hash;
  for (let at = 0; at < bytes.length; at += 2) {
    const word = ((bytes[at] as number) << 8) | (at + 1 < bytes.length ? (bytes[at + 1] as number) : 0);
    high = mixed(high, word, 0xcc9e_2d51);
    low = mixed(low, high, 0x1b87_3593);
  }
  hash.high = high;
  hash.low = low;
}

function mixed(hash: number, word: number, multiplier: number): number {
  const product = Math.imul(hash ^ word, multiplier);
  return product ^ (product >>> 15);
}

/** The offsets of an entry's fields. The hash and the epoch are 32-bit integers, and the other fields are doubles. */
const field = {
  high: 0,
  low: 4,
  epoch: 8,
  replica: 12,
  counter: 20,
  fingerprint: 28,
  writtenAt: 36,
  outrankedAt: 44,
} as const;
export const entryBytes = 52;

export function writeEntry(pack: DataView, at: number, hash: RequestHash, attempt: RememberedAttempt): void {
  pack.setInt32(at + field.high, hash.high);
  pack.setInt32(at + field.low, hash.low);
  pack.setUint32(at + field.epoch, attempt.dot.epoch);
  pack.setFloat64(at + field.replica, attempt.dot.replica);
  pack.setFloat64(at + field.counter, attempt.dot.counter);
  pack.setFloat64(at + field.fingerprint, attempt.fingerprint);
  pack.setFloat64(at + field.writtenAt, attempt.writtenAt);
  pack.setFloat64(at + field.outrankedAt, attempt.outrankedAt ?? 0);
}

export function hashAt(pack: DataView, at: number): RequestHash {
  return { high: pack.getInt32(at + field.high), low: pack.getInt32(at + field.low) };
}

/** Returns `undefined` if the entry belongs to another request. */
export function attemptAt(pack: DataView, at: number, hash: RequestHash): RememberedAttempt | undefined {
  if (pack.getInt32(at + field.high) !== hash.high || pack.getInt32(at + field.low) !== hash.low)
    return undefined;
  return {
    dot: {
      replica: pack.getFloat64(at + field.replica) as ReplicaId,
      epoch: pack.getUint32(at + field.epoch),
      counter: pack.getFloat64(at + field.counter),
    },
    fingerprint: pack.getFloat64(at + field.fingerprint),
    writtenAt: pack.getFloat64(at + field.writtenAt),
    outrankedAt: pack.getFloat64(at + field.outrankedAt) || undefined,
  };
}

const packBits = 18;
const packMask = 2 ** packBits - 1;
/** Packs are numbered from 1, because 0 marks an empty slot. */
export const packsMax: number = packMask;
const slotBytes = 4;
const none: readonly number[] = [];

/** A table with linear probing. A slot has 14 bits of the hash and a pack's number. That is too little to rehash, so the size is fixed. */
export class AttemptIndex {
  /** The slots, as they are stored. */
  readonly bytes: Uint8Array;
  size = 0;
  readonly #slots: DataView;

  constructor(slotBits: number) {
    this.bytes = new Uint8Array(slotBytes * 2 ** slotBits);
    this.#slots = new DataView(this.bytes.buffer);
  }

  get isFull(): boolean {
    return this.size * slotBytes >= 0.75 * this.bytes.length;
  }

  /** The table must not be full. */
  add({ high, low }: RequestHash, pack: number): void {
    const mask = this.bytes.length - 1;
    let at = (low << 2) & mask;
    while (this.#slots.getInt32(at) !== 0) at = (at + slotBytes) & mask;
    this.#slots.setInt32(at, (high & ~packMask) | pack);
    this.size++;
  }

  /** Returns the packs that may have the hash, each once. For an unknown hash, about one lookup in 2,000 returns a pack. */
  packsOf({ high, low }: RequestHash): readonly number[] {
    const mask = this.bytes.length - 1;
    let packs = none;
    for (let at = (low << 2) & mask; ; at = (at + slotBytes) & mask) {
      const slot = this.#slots.getInt32(at);
      if (slot === 0) return packs;
      if (((slot ^ high) & ~packMask) === 0 && !packs.includes(slot & packMask))
        packs = [...packs, slot & packMask];
    }
  }
}
