import { equalBytes } from '../../core/bytes.ts';
import type { PartitionId } from '../../core/identity.ts';
import { isInRange, type RecordRange } from '../../scan/core/key-range.ts';

export type WatchedKeys =
  | { readonly kind: 'key'; readonly recordKey: Uint8Array }
  | { readonly kind: 'range'; readonly range: RecordRange };

export function isWatched(keys: WatchedKeys, recordKey: Uint8Array): boolean {
  return keys.kind === 'key' ? equalBytes(keys.recordKey, recordKey) : isInRange(keys.range, recordKey);
}

export interface ChangeWait {
  readonly keys: WatchedKeys;
  /** Called when a watched key changes. Returns true to end the wait. */
  changed(partition: PartitionId, position: number): boolean;
}

/**
 * The readers that are waiting for a change. Single-key readers are found with one map lookup. Range readers must all be checked on
 * every change, so their number must stay small.
 */
export class ChangeWaits {
  readonly #byKey = new Map<string, Set<ChangeWait>>();
  readonly #ranges = new Set<ChangeWait>();
  readonly #nameOf: (bytes: Uint8Array) => string;

  /** `nameOf` must map equal bytes to equal strings. */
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

  changed(partition: PartitionId, recordKey: Uint8Array, position: number): void {
    const waits = this.#byKey.size === 0 ? undefined : this.#byKey.get(this.#nameOf(recordKey));
    if (waits !== undefined)
      for (const wait of [...waits]) if (wait.changed(partition, position)) this.delete(wait);
    for (const wait of this.#ranges)
      if (isWatched(wait.keys, recordKey) && wait.changed(partition, position)) this.#ranges.delete(wait);
  }
}
