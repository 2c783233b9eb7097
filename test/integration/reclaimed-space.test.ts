/** The files of both LSM libraries shrink after partitions are dropped, without any further writes. */

import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { nodeId, partitionId } from '../../src/core/identity.ts';
import { recordKeyOf } from '../../src/core/layout/record-key.ts';
import { systemEnv } from '../../src/env/system-env.ts';
import { silentLogger } from '../../src/observe/log.ts';
import { openDataStore } from '../../src/storage/data-store.ts';
import { openEngine } from '../../src/storage/engines/open-engine.ts';
import { SpaceReclaimer } from '../../src/storage/space-reclaimer.ts';
import { RunDirectory } from '../campaign/run-directory.ts';

const partitions = [0, 1, 2, 3].map(partitionId);
const partitionBytes = 6_000_000;

test.each([1_000, 50_000])('RocksDB frees the space of %i-byte values', { tags: 'slow' }, async (bytes) => {
  await using directory = new RunDirectory();
  const identity = { clusterId: 'test', nodeId: nodeId('n1'), partitionCount: partitions.length };
  const store = await openDataStore(
    { env: systemEnv(), openEngine, onCommit: () => {} },
    { ...identity, kind: 'lsm', path: directory.below('n1'), integrityCheck: 'quick', hintBytesMax: 0 },
  );
  try {
    const keys = Array.from({ length: partitionBytes / bytes }, (_, at) =>
      recordKeyOf('logs', Buffer.from(`${at}`)),
    );
    await Promise.all(
      keys.flatMap((key) =>
        partitions.map((each) => store.records.write(each, key, randomBytes(bytes), { sync: false })),
      ),
    );
    await store.records.clear(partitionId(1));
    expect(await store.sizeBytes()).toBeGreaterThan(4 * partitionBytes);

    const diskGuard = { isLow: false, freeBytes: 0, reserveBytes: 0 };
    const reclaimer = new SpaceReclaimer({ log: silentLogger(), store, diskGuard }, partitions.length);
    reclaimer.dropped([partitionId(1)], 1 / 4);
    await reclaimer.poll(0);
    // Nothing is rewritten while the copy wouldn't fit.
    expect(await store.sizeBytes()).toBeGreaterThan(4 * partitionBytes);

    diskGuard.freeBytes = 2 ** 30;
    reclaimer.dropped([partitionId(1)], 1 / 4);
    await reclaimer.poll(10_000);
    expect(await store.sizeBytes()).toBeLessThan(3.3 * partitionBytes);
    expect(keys.filter((key) => store.records.read(partitionId(2), key).kind !== 'found')).toEqual([]);
  } finally {
    await store.close();
  }
});
