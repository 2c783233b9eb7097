/**
 * Decides what the past anti-entropy exchanges still cover under a new cluster map. The result is stored, and a node applies the same rule
 * when it starts, so a restart doesn't change what it may collect. All times are in running time.
 */

import { areSameOwners, type Owners } from '../../core/layout/same-owners.ts';

export interface Coverage {
  readonly owners: Owners;
  /** When replica placement last changed. */
  readonly ownersSinceMs: number;
  /**
   * When each bucket was created, unless it is older than all exchanges. A deleted bucket with the same name may have left records behind,
   * and earlier exchanges didn't cover those.
   */
  readonly bucketsSinceMs: readonly (readonly [name: string, sinceMs: number])[];
}

export function firstCoverage(owners: Owners): Coverage {
  return { owners, ownersSinceMs: 0, bucketsSinceMs: [] };
}

/** `keepsExchanges` is true unless placement has changed. Otherwise, a cluster that adds a bucket daily would never collect tombstones. */
export function coverageAfter(
  before: Coverage,
  owners: Owners,
  nowMs: number,
): { readonly coverage: Coverage; readonly keepsExchanges: boolean } {
  const keepsExchanges = areSameOwners(owners, before.owners);
  const known = new Set(before.owners.buckets.map(([name]) => name));
  const created = new Map(before.bucketsSinceMs);
  const bucketsSinceMs = owners.buckets.flatMap(([name]) => {
    const sinceMs = known.has(name) ? created.get(name) : nowMs;
    return sinceMs === undefined ? [] : [[name, sinceMs] as const];
  });
  const ownersSinceMs = keepsExchanges ? before.ownersSinceMs : nowMs;
  return { coverage: { owners, ownersSinceMs, bucketsSinceMs }, keepsExchanges };
}
