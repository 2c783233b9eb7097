import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { partitionId } from '../core/identity.ts';
import { recordKeyOf, recordKeysOf } from '../core/layout/record-key.ts';
import { systemEnv } from '../env/system-env.ts';
import { openMemoryEngine } from '../storage/engines/memory.ts';
import { RecordStore } from '../storage/stores/record-store.ts';
import { unindexedKeys } from './unindexed-keys.ts';

test.each([1, 7, 100, 2_000])(
  'finds the first %i keys of several partitions in both directions',
  async (count) => {
    const records = new RecordStore({ engine: openMemoryEngine(), crc32, env: systemEnv() });
    // Partition 2 is much larger than the others, and partition 4 is not requested.
    const keys = Array.from({ length: 1_000 }, (_, number) => ({
      recordKey: recordKeyOf('default', Uint8Array.of(number >> 8, number)),
      partition: partitionId(number % 3 === 0 ? (number * 7) % 5 : 2),
    }));
    await Promise.all(
      keys.map(({ partition, recordKey }) => records.write(partition, recordKey, recordKey, { sync: false })),
    );
    const wanted = keys.filter(({ partition }) => partition < 4);
    for (const reverse of [false, true]) {
      const range = { ...recordKeysOf('default'), reverse };
      const found = await unindexedKeys(records, [0, 1, 2, 3].map(partitionId), range, count);
      expect(found.map(({ recordKey, entry }) => ({ recordKey, partition: entry.partition }))).toEqual(
        (reverse ? wanted.toReversed() : wanted).slice(0, count),
      );
    }
  },
);
