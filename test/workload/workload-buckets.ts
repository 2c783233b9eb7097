/** The buckets that the test clients need. */

import type { RawBucket } from '../../src/config/schema.ts';

/** The default TTL of the bucket `short-lived`. */
export const shortLivedMs: number = 4_000;

/** The `buckets` section of a configuration file. */
export const workloadBuckets: readonly (Partial<RawBucket> & Pick<RawBucket, 'name'>)[] = [
  { name: 'default' },
  { name: 'lww', conflict_policy: 'last-write-wins' },
  { name: 'short-lived', ttl_ms: shortLivedMs },
];

/** The bucket for `linearizer` clients. Other runs omit it, because it requires a newer storage format. */
export const linearizableBucket = { name: 'agreed', conflict_policy: 'linearizable' };

type TestBucket = Pick<RawBucket, 'name' | 'conflict_policy'>;

function pairOf(name: string): readonly [TestBucket, TestBucket] {
  return [
    { name, conflict_policy: 'siblings' },
    { name: `${name}-linearizable`, conflict_policy: 'linearizable' },
  ];
}

/** The buckets that have a storage quota. */
export const meteredBuckets: readonly [TestBucket, TestBucket] = pairOf('metered');
/** The buckets for callers that may only read. */
export const catalogBuckets: readonly [TestBucket, TestBucket] = pairOf('catalog');
/** The bucket whose values fill small disks. */
export const bulkBucket: TestBucket = { name: 'bulk', conflict_policy: 'siblings' };
/** The additional buckets of the profile `combinations`. */
export const featureBuckets: readonly TestBucket[] = [...meteredBuckets, ...catalogBuckets, bulkBucket];

export const historyLimit = 6;
/** The buckets of the profile `history`. The first one has siblings. */
export const historyBuckets: readonly (TestBucket & Pick<RawBucket, 'history'>)[] = [
  ...pairOf('past'),
  { name: 'past-lww', conflict_policy: 'last-write-wins' } as const,
].map((bucket) => ({ ...bucket, history: historyLimit }));

/** The linearizable bucket that the operator of the profile `restores` creates, deletes and restores. */
export const restoredBucket = 'ledger';

export function isLinearizableBucket(bucket: string): boolean {
  return bucket === linearizableBucket.name || bucket === restoredBucket || bucket.endsWith('-linearizable');
}

export function conflictPolicyOf(bucket: string): 'siblings' | 'last-write-wins' {
  return bucket.endsWith('lww') ? 'last-write-wins' : 'siblings';
}

/** Returns the bucket's default TTL, if it has one. */
export function defaultTtlMs(bucket: string): number | undefined {
  return bucket === 'short-lived' ? shortLivedMs : undefined;
}

/** The key without running totals, where later calls can't make up for a lost addition. */
export const plainKey = 'plain';
