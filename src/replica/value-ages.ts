/** The ages of this store's linearizable values, as they pass through locks and copies. See core/linearizable/expiry.ts. */

import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import { expires, keepsAge } from '../core/linearizable/expiry.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import {
  decodeLinearizableRecord,
  isLinearizableRecord,
  mayGo,
  stampOfRecord,
} from '../core/linearizable/linearizable-record-codec.ts';
import { nameOf } from '../env/key-name.ts';
import { EngineError } from '../storage/engine.ts';
import type { PendingRecords } from './pending-records.ts';

export interface ValueAgesDependencies {
  readonly pending: Pick<PendingRecords, 'newest'>;
  /** Returns a lower bound on the age of an expiring record. */
  readonly ageMs: (key: AskedKey, record: Uint8Array, isRunningTime?: boolean) => number;
  /** Sets the age of the record that has just been queued. */
  readonly inheritAge: (key: AskedKey, record: Uint8Array, ageMs: number) => void;
}

const lockAgesMax = 10_000;
/** A smaller difference between two replicas' ages is only the delay of a message. */
const lateMsMin = 100;

export class ValueAges {
  readonly #deps: ValueAgesDependencies;
  /** For a locked key whose current and staged values both expire, the age of the current value when the key was locked. */
  readonly #lockAgesMs = new Map<string, number>();

  constructor(dependencies: ValueAgesDependencies) {
    this.#deps = dependencies;
  }

  /**
   * Returns a lower bound on the age of an expiring value, or `undefined` if this store doesn't hold that version. If `revision` is that of the
   * record's intent, the result is the age of the staged value.
   */
  ageMs(key: AskedKey, { stamp, revision, intent }: LinearizableRecord): number | undefined {
    const newest = this.#deps.pending.newest(key);
    if (newest.kind !== 'found' || stampOfRecord(newest.bytes) !== stamp) return undefined;
    const isStaged = revision === intent?.stamp && expires(decodeLinearizableRecord(newest.bytes));
    const ageMs = this.#deps.ageMs(key, newest.bytes, isStaged);
    // After a restart, the time of the lock is unknown, and zero is the only safe age.
    return isStaged ? Math.max(0, ageMs - (this.#lockAgesMs.get(nameOf(key.recordKey)) ?? ageMs)) : ageMs;
  }

  /**
   * Returns the age to send along with a record of any bucket, so that a copy doesn't expire late. The result is `undefined` unless this
   * store has the same expiring value. A locked record gets none, because its staged value may have another age.
   */
  ageOfValue(key: AskedKey, bytes: Uint8Array): number | undefined {
    const record = isLinearizableRecord(bytes) && mayGo(bytes) ? decodeLinearizableRecord(bytes) : undefined;
    if (record === undefined || !expires(record) || record.intent !== undefined) return undefined;
    try {
      const newest = this.#deps.pending.newest(key, true);
      const isHeld = newest.kind === 'found' && keepsAge(decodeLinearizableRecord(newest.bytes), record);
      return isHeld ? Math.floor(this.#deps.ageMs(key, newest.bytes)) : undefined;
    } catch (error) {
      // A failed read must not fail the write that only wants to pass the age along.
      if (error instanceof EngineError) return undefined;
      throw error;
    }
  }

  /** Returns the age that came with a record, if this store would underestimate it. Call this before the record is queued. */
  toInherit(key: AskedKey, bytes: Uint8Array, ageMs: number | undefined): number | undefined {
    const lateMs = ageMs === undefined ? 0 : ageMs - (this.ageOfValue(key, bytes) ?? 0);
    return lateMs >= lateMsMin ? ageMs : undefined;
  }

  /** Call this when a record has been queued, with the result of `toInherit`. */
  stored(
    key: AskedKey,
    bytes: Uint8Array,
    record: LinearizableRecord,
    inheritedMs: number | undefined,
  ): void {
    if (inheritedMs !== undefined) this.#deps.inheritAge(key, bytes, inheritedMs);
    if (expires(record) && record.intent?.staged?.expiresAt !== undefined) {
      if (this.#lockAgesMs.size >= lockAgesMax) this.#lockAgesMs.clear();
      // The measured age can be up to a millisecond too low, which would make the staged value seem older.
      this.#lockAgesMs.set(nameOf(key.recordKey), this.#deps.ageMs(key, bytes, true) + 2);
    } else if (this.#lockAgesMs.size > 0) this.#lockAgesMs.delete(nameOf(key.recordKey));
  }
}
