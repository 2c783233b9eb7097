import { partitionId } from '../../../src/core/identity.ts';
import { RecordCache, type RecordCacheDependencies } from '../../../src/replica/record-cache.ts';

/** Returns a record cache whose keys are all in partition 1, unless `partitionOf` says otherwise. */
export function recordCacheOf(
  recordBytes: number,
  { digestBytes = 0, ...dependencies }: Partial<RecordCacheDependencies> & { digestBytes?: number } = {},
): RecordCache {
  return new RecordCache(
    { partitionOf: () => partitionId(1), seed: 1, ...dependencies },
    { recordBytes, digestBytes },
  );
}
