import { crc32 } from 'node:zlib';
import { encodeRecord } from '../../../src/core/causality/record-codec.ts';
import { partitionId, replicaId } from '../../../src/core/identity.ts';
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

/** Returns a record with one version, whose dot has this counter. */
export function encodedRecordOf(
  counter: number,
  {
    valueBytes = 1,
    value = new Uint8Array(valueBytes),
    expiresAt,
  }: { readonly valueBytes?: number; readonly value?: Uint8Array; readonly expiresAt?: number } = {},
): Uint8Array {
  const dot = { replica: replicaId(7), epoch: 1, counter };
  const version = { dot, clock: [], value, writtenAt: 1, expiresAt, requestId: undefined };
  return encodeRecord({ clock: [dot], versions: [version] }, crc32);
}
