/** Decides how far the record cache and the digest table may grow when table indexes or other processes need memory. */

export interface CacheLimits {
  /** 0 disables the caching of records. */
  readonly recordBytes: number;
  /** 0 disables the digest table. */
  readonly digestBytes: number;
}

const mib = 2 ** 20;

/** When indexes need memory, the record cache keeps this share for hot keys, up to `keptBytesMax`. */
const keptShare = 1 / 4;
const keptBytesMax = 16 * mib;

/**
 * The caches stop growing when less than a fifth of the memory is free, and resume at a quarter. The default budget leaves a
 * quarter of a container free, so a node that has a container to itself never stops.
 */
const freeShares = { stop: 1 / 5, resume: 1 / 4 } as const;
/** The record cache can always grow to this size. */
const recordBytesMin = 64 * mib;
/** It can also grow to this share of its planned size. The shards of a very large cache would otherwise be too small for a chunk. */
const recordShareMin = 1 / 64;
/** The shards of the record cache fill unevenly, so a limit of exactly its size would evict records from the fuller ones. */
const unevenShare = 1 / 64;

/** Takes up to `neededBytes` from the planned sizes. `excessBytes` is the part that the caches can't give up. */
export function makeRoomForIndexes(
  { recordBytes, digestBytes }: CacheLimits,
  neededBytes: number,
): { readonly limits: CacheLimits; readonly excessBytes: number } {
  // A digest serves more keys per byte than a record, so the record cache shrinks first.
  const keptBytes = Math.min(keptBytesMax, Math.ceil(recordBytes * keptShare));
  const fromRecords = Math.min(neededBytes, recordBytes - keptBytes);
  const fromDigests = Math.min(neededBytes - fromRecords, digestBytes);
  return {
    limits: { recordBytes: recordBytes - fromRecords, digestBytes: digestBytes - fromDigests },
    excessBytes: neededBytes - fromRecords - fromDigests,
  };
}

/**
 * Returns the limits that apply while memory is low, or `undefined` if there is enough. `previous` is the last result.
 *
 * The limits hold the caches at the size that they had when memory became low. They never fall further, because the allocator keeps
 * most of the memory of evicted records. Evicting would empty the caches without ending the shortage.
 */
export function lowMemoryLimits(
  previous: CacheLimits | undefined,
  { freeShare, used, planned }: { freeShare: number; used: CacheLimits; planned: CacheLimits },
): CacheLimits | undefined {
  if (freeShare >= freeShares.resume) return undefined;
  if (previous !== undefined || freeShare >= freeShares.stop) return previous;
  const recordBytes = Math.ceil(
    Math.max(used.recordBytes * (1 + unevenShare), recordBytesMin, planned.recordBytes * recordShareMin),
  );
  return lowerLimits(planned, { recordBytes, digestBytes: used.digestBytes });
}

/** Returns the lower limit for each cache. */
export function lowerLimits(one: CacheLimits, other: CacheLimits = one): CacheLimits {
  return {
    recordBytes: Math.min(one.recordBytes, other.recordBytes),
    digestBytes: Math.min(one.digestBytes, other.digestBytes),
  };
}
