import type { VersionedRecord } from '../core/causality/record.ts';
import { deathOfEncoded } from '../core/causality/record-death.ts';
import { sizeOf } from '../core/crdt/fields.ts';
import { decodeShownRecord } from '../core/linearizable/shown-record.ts';
import { digestName64 } from '../env/xxhash.ts';

/** A stored record. Small records also cache their decoded form. */
export class CachedRecord {
  readonly kind = 'found';
  /** The stored bytes, which must not be modified. */
  readonly record: Uint8Array;
  #decoded: VersionedRecord | undefined;
  #digest: string | undefined;
  #isPerishable: boolean | undefined;

  constructor(record: Uint8Array) {
    this.record = record;
  }

  /** The record's digest, which replicas use to compare their copies. */
  get digest(): string {
    this.#digest ??= digestName64(this.record);
    return this.#digest;
  }

  /** True if every version has a TTL or is a deletion, so the record can eventually be garbage-collected. Throws MalformedError. */
  get isPerishable(): boolean {
    this.#isPerishable ??= deathOfEncoded(this.record) !== undefined;
    return this.#isPerishable;
  }

  /** The decoded record, whose values alias the stored bytes. Throws MalformedError. */
  get decoded(): VersionedRecord {
    const decoded = this.decodedOnce();
    // Cache only small results. Decoded siblings, clocks and sets are many times larger than their encoding,
    // and the cache's size limit allows only a fixed amount of memory for each decoded record.
    const { versions, clock, state } = decoded;
    const isSmall = versions.length <= 1 && clock.length <= clockKeptMax;
    if (isSmall && (state === undefined || sizeOf(state.fields) <= membersKeptMax)) this.#decoded = decoded;
    return decoded;
  }

  /**
   * Decodes the record without caching the result. Use this when the record is about to be replaced, because keeping the decoded
   * objects alive would cost more in garbage collection than decoding again. Throws MalformedError.
   */
  decodedOnce(): VersionedRecord {
    return this.#decoded ?? decodeShownRecord(this.record);
  }
}

/** The maximum vector clock length of a record that is cached in decoded form. */
const clockKeptMax = 8;
/** The maximum number of fields and members of a CRDT that is cached in decoded form. */
const membersKeptMax = 8;
