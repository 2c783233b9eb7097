/** Which keys a watch is about, and how those are found whose keys have changed. */

import { equalBytes } from '../bytes.ts';
import type { PartitionId } from '../identity.ts';
import { isInRange, type RecordRange } from '../scan/key-range.ts';

export type WatchedKeys =
  | { readonly kind: 'key'; readonly recordKey: Uint8Array }
  | { readonly kind: 'range'; readonly range: RecordRange };

/** Whether a record is among those that are watched. */
export function isWatched(keys: WatchedKeys, recordKey: Uint8Array): boolean {
  return keys.kind === 'key' ? equalBytes(keys.recordKey, recordKey) : isInRange(keys.range, recordKey);
}

/** Somebody who waits for the next change. */
export interface ChangeWait {
  readonly keys: WatchedKeys;
  /** A watched key has changed. The wait is over if this returns true. */
  changed(partition: PartitionId, position: number): boolean;
}

/**
 * All who wait for a change. Those who wait for one key are found by one look-up for each change, however many they are; those who wait for a
 * range look at every change, so there must not be many.
 */
export class ChangeWaits {
  readonly #byKey = new Map<string, Set<ChangeWait>>();
  readonly #ranges = new Set<ChangeWait>();
  readonly #nameOf: (bytes: Uint8Array) => string;

  /** `nameOf`: equal bytes have equal names. */
  constructor(nameOf: (bytes: Uint8Array) => string) {
    this.#nameOf = nameOf;
  }

  add(wait: ChangeWait): void {
    const { keys } = wait;
    if (keys.kind === 'range') {
      this.#ranges.add(wait);
      return;
    }
    const name = this.#nameOf(keys.recordKey);
    const waits = this.#byKey.get(name);
    if (waits === undefined) this.#byKey.set(name, new Set([wait]));
    else waits.add(wait);
  }

  delete(wait: ChangeWait): void {
    const { keys } = wait;
    if (keys.kind === 'range') {
      this.#ranges.delete(wait);
      return;
    }
    const name = this.#nameOf(keys.recordKey);
    const waits = this.#byKey.get(name);
    waits?.delete(wait);
    if (waits?.size === 0) this.#byKey.delete(name);
  }

  /** Tells those who wait for this key. */
  changed(partition: PartitionId, recordKey: Uint8Array, position: number): void {
    const waits = this.#byKey.size === 0 ? undefined : this.#byKey.get(this.#nameOf(recordKey));
    if (waits !== undefined)
      for (const wait of [...waits]) if (wait.changed(partition, position)) this.delete(wait);
    for (const wait of this.#ranges)
      if (isWatched(wait.keys, recordKey) && wait.changed(partition, position)) this.#ranges.delete(wait);
  }
}
