/** Fills the LSM store of a stopped node much faster than its API could, by copying one of its records to new keys. */

import { randomFillSync } from 'node:crypto';
import { assert } from '../../src/core/assert.ts';
import { decodeRecord, encodeRecord } from '../../src/core/causality/record-codec.ts';
import { recordKeyOf } from '../../src/core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../src/core/layout/token.ts';
import { crc32 } from '../../src/env/crc32.ts';
import { loadHash64 } from '../../src/env/xxhash.ts';
import type { EngineOperation } from '../../src/storage/engine.ts';
import { openEngine } from '../../src/storage/engines/open-engine.ts';
import { partitionStart } from '../../src/storage/stores/record-store.ts';
import { openValue, sealValue } from '../../src/storage/value-envelope.ts';

export interface Preload {
  readonly path: string;
  readonly partitions: number;
  readonly bytes: number;
  /** Returns the bucket of the key `preloaded-NUMBER`. */
  readonly bucketOf: (number: number) => string;
  /** The key in the bucket `default` whose record is copied. */
  readonly template: string;
  /** Returns true for the partitions of this store. `bytes` also covers the other partitions. */
  readonly owns: (partition: number) => boolean;
}

/** Put this under the key `Preload.template` first. It is just small enough to stay out of the value files. */
export const templateValue: Buffer = Buffer.alloc(1_900, 'x');
const recordsPerBatch = 1_000;

/** Returns the number of records in all partitions. Kill the node beforehand, so that it rebuilds its Merkle trees. */
export async function preloadRecords(preload: Preload): Promise<number> {
  const { path, partitions, bytes, bucketOf, template, owns } = preload;
  const hash = await loadHash64();
  const keyOf = (bucket: string, name: string): Buffer => {
    const key = recordKeyOf(bucket, Buffer.from(name));
    return Buffer.concat([partitionStart(partitionOf(tokenOf(hash, key), partitions)), key]);
  };
  const engine = await openEngine({ kind: 'lsm', path, integrityCheck: 'quick' });
  try {
    const templateKey = keyOf('default', template);
    const stored = engine.get(templateKey);
    const opened = stored && openValue(crc32, templateKey, stored);
    assert(opened instanceof Uint8Array, 'the template is missing');
    const record = decodeRecord(opened);
    const records = Array.from({ length: recordsPerBatch }, () => {
      const versions = record.versions.map((version) => {
        const value = Buffer.from(version.value ?? []);
        randomFillSync(value, value.indexOf(templateValue), templateValue.length);
        return { ...version, value };
      });
      return encodeRecord({ ...record, versions }, crc32);
    });
    // In key order, RocksDB moves its tables down without rewriting them.
    const count = Math.ceil(bytes / opened.length);
    const keys = Array.from({ length: count }, (_, number) => keyOf(bucketOf(number), `preloaded-${number}`))
      .flatMap((key) => (owns(key.readUInt16BE(1)) ? key.toString('latin1') : []))
      .sort();
    for (let first = 0; first < keys.length; first += recordsPerBatch) {
      const batch = keys.slice(first, first + recordsPerBatch).map((text, at): EngineOperation => {
        const key = Buffer.from(text, 'latin1');
        return { kind: 'put', key, value: sealValue(crc32, key, records[at] as Uint8Array) };
      });
      await engine.write(batch, { sync: false });
    }
    // An old store has full tables in its last level.
    await engine.reclaim?.({ from: Uint8Array.of(), to: Uint8Array.of(0xff) });
    return count;
  } finally {
    await engine.close();
  }
}
