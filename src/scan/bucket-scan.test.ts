import { expect, test } from 'vitest';
import { recordRangeOf } from '../core/layout/key-range.ts';
import { KeyRange } from '../gen/kindred/v1/types.ts';
import { type BucketScanDependencies, bucketScan } from './bucket-scan.ts';
import { scanStart } from './range-scan.ts';

/** Pauses a scan that began under map 5, and resumes it under a map that says when a bucket was last deleted. */
async function resumeAfter(deletion: { readonly name: string; readonly by: number }): Promise<number> {
  const layout = {
    self: { id: 'n1' },
    partitions: 16,
    version: 5,
    map: {},
    buckets: new Map([['cache', {}]]),
    ownerClassOf: () => 0,
    ownersOf: () => ({ replicas: [] }),
  };
  const scanBucket = bucketScan({ layout } as unknown as BucketScanDependencies);
  const batches = scanBucket(
    'cache',
    { kind: 'level', level: 'quorum' },
    {
      range: recordRangeOf('cache', KeyRange.create()),
      from: scanStart,
      byPartition: true,
      records: true,
      withDeleted: true,
      // Such a scan needs no replica, so every partition is empty.
      replicas: { allowsIncomplete: true, merge: () => new Uint8Array(0) },
      read: async () => undefined,
    },
  );
  let partitions = 0;
  for await (const _ of batches)
    if (partitions++ === 0) Object.assign(layout, { version: 8, map: { deleted: [deletion] } });
  return partitions;
}

test('a paused scan does not continue in a new bucket with the same name', async () => {
  await expect(resumeAfter({ name: 'cache', by: 6 })).rejects.toMatchObject({
    failure: { kind: 'bucket-unknown' },
  });
  expect(await resumeAfter({ name: 'cache', by: 5 })).toBe(16);
  expect(await resumeAfter({ name: 'other', by: 6 })).toBe(16);
});
