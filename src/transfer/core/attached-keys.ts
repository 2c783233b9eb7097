/**
 * Tracks the exported keys that are attached to leases. Ending a lease removes all of its keys without locking them, so no witness
 * reports it. Instead, an export checks a lease after it has read any of the lease's keys, or the lease key itself.
 *
 * A key that has vanished doesn't name its lease. After the export has read an attached key, the next round reads the other keys of
 * that transaction, and may find them gone. The export therefore checks the lease both before and after that round.
 */

import { mapKeyOf } from '../../core/bytes.ts';
import type { Lease } from '../../core/linearizable/linearizable-record.ts';

export interface AttachedKey {
  readonly recordKey: Uint8Array;
  readonly lease: Lease;
}

export interface LeaseKey {
  readonly recordKey: Uint8Array;
  /** The keys may be attached to different revisions of the lease key. */
  readonly attached: Map<string, AttachedKey>;
}

export class AttachedKeys {
  readonly #leaseKeys = new Map<string, LeaseKey>();
  readonly #byAttached = new Map<string, LeaseKey>();
  #unchecked = new Set<LeaseKey>();
  /** The lease keys that have gained an attached key since the last check. */
  #newlyAttached = new Set<LeaseKey>();

  get size(): number {
    return this.#byAttached.size + this.#leaseKeys.size;
  }

  get uncheckedCount(): number {
    return this.#unchecked.size;
  }

  /** Records a read of any key. `lease` is set if the key was attached at the time. */
  read(recordKey: Uint8Array, lease: Lease | undefined): void {
    const name = mapKeyOf(recordKey);
    const before = this.#byAttached.get(name);
    before?.attached.delete(name);
    this.#byAttached.delete(name);
    const after = lease && this.#attach(name, { recordKey, lease });
    for (const leaseKey of [before, after, this.#leaseKeys.get(name)])
      if (leaseKey !== undefined) this.#unchecked.add(leaseKey);
  }

  /** Returns the lease keys that must be checked now. */
  takeUnchecked(): readonly LeaseKey[] {
    const unchecked = [...this.#unchecked].filter(({ attached }) => attached.size > 0);
    this.#unchecked = this.#newlyAttached;
    this.#newlyAttached = new Set();
    return unchecked;
  }

  /** Checks the pending leases one more time. Call this after `takeUnchecked` if the poll stopped at its limit. */
  postponeLastChecks(): void {
    for (const leaseKey of this.#unchecked) this.#newlyAttached.add(leaseKey);
  }

  #attach(name: string, key: AttachedKey): LeaseKey {
    const { recordKey } = key.lease;
    const leaseKey = this.#leaseKeys.get(mapKeyOf(recordKey)) ?? { recordKey, attached: new Map() };
    leaseKey.attached.set(name, key);
    this.#leaseKeys.set(mapKeyOf(recordKey), leaseKey);
    this.#byAttached.set(name, leaseKey);
    this.#newlyAttached.add(leaseKey);
    return leaseKey;
  }
}
