/**
 * Fills a stopped node's store through the storage layer, which is several times cheaper than sending puts. Each new key gets a copy
 * of a record that the node itself wrote. The keys arrive in random order, and pass through the engine's log, flushes and compactions.
 */

import { partitionId } from '../../src/core/identity.ts';
import type { OwnerClass } from '../../src/core/layout/owner-class.ts';
import { recordKeyOf } from '../../src/core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../src/core/layout/token.ts';
import { elementHash, leafOf, PartitionTree } from '../../src/core/merkle-tree.ts';
import { crc32 } from '../../src/env/crc32.ts';
import { systemEnv } from '../../src/env/system-env.ts';
import { loadHash64 } from '../../src/env/xxhash.ts';
import { RecordCounts } from '../../src/repair/anti-entropy/record-counts.ts';
import type { EngineKind } from '../../src/storage/engine.ts';
import { GroupCommit } from '../../src/storage/engines/group-commit.ts';
import { openEngine } from '../../src/storage/engines/open-engine.ts';
import { KeyIndex } from '../../src/storage/stores/key-index.ts';
import { RecordStore } from '../../src/storage/stores/record-store.ts';
import { TreeStore } from '../../src/storage/stores/tree-store.ts';
import { shuffled } from '../load/key-chooser.ts';
import { keyName } from '../load/request-template.ts';
import { storedValueBytes } from '../real-clients/load-program.ts';

export interface BulkLoad {
  readonly engine: EngineKind;
  readonly partitions: number;
  /** The owner class of every bucket. The node must be a replica of all keys. */
  readonly classes: ReadonlyMap<string, OwnerClass>;
  /** The buckets to fill. They must hold the first `sampleKeys` keys, and the store must hold no other records. */
  readonly filled: readonly string[];
  readonly keys: number;
  readonly onProgress: (keys: number) => void;
}

/** With this many different records, a table block rarely holds one twice, so the copies don't compress better than real data. */
export const sampleKeys = 20_000;
const batchKeys = 2_000;
const progressKeys = 1_000_000;

export async function bulkLoad(path: string, load: BulkLoad): Promise<void> {
  const { partitions, keys } = load;
  const [env, hash64] = [systemEnv(), await loadHash64()];
  const engine = await openEngine({ kind: load.engine, path });
  try {
    const dependencies = { engine, env, crc32, commit: new GroupCommit({ engine, env }) };
    const keyIndex = new KeyIndex({ ...dependencies, isEnabled: () => true });
    // The store of an earlier commit has no key index.
    const records = new RecordStore(dependencies, keyIndex.isComplete ? keyIndex : undefined);
    // Without stored Merkle trees, the node would read every record again during the measurement.
    const trees = Array.from({ length: partitions }, () => new PartitionTree());
    const counts = new RecordCounts(partitions);
    for (const bucket of load.filled) {
      const placeOf = (number: number) => {
        const recordKey = recordKeyOf(bucket, Buffer.from(keyName(storedValueBytes, number)));
        const token = tokenOf(hash64, recordKey);
        return { recordKey, token, partition: partitionOf(token, partitions) };
      };
      const samples = Array.from({ length: sampleKeys }, (_, number) => {
        const { partition, recordKey } = placeOf(number);
        const read = records.read(partition, recordKey);
        if (read.kind !== 'found') throw new Error(`key ${number} of ${bucket} is ${read.kind} in ${path}`);
        return { record: read.record, digest: hash64(read.record) };
      });
      for (let from = 0; from < keys; from += batchKeys) {
        const writes = new Set<Promise<void>>();
        for (let index = from; index < Math.min(keys, from + batchKeys); index++) {
          const number = shuffled(index, keys);
          const { recordKey, token, partition } = placeOf(number);
          const { record, digest } = samples[number % sampleKeys] as (typeof samples)[number];
          trees[partition]?.toggle(leafOf(token, partitions), elementHash(token, digest));
          counts.add(bucket, partition, 1);
          writes.add(records.write(partition, recordKey, record, { sync: false }));
        }
        await Promise.all(writes);
        if ((from + batchKeys) % progressKeys === 0) load.onProgress(from + batchKeys);
      }
    }
    const store = new TreeStore(dependencies);
    const bucketsIn = (partition: number) =>
      [...counts.in(partitionId(partition))].map(([name, records]) => ({
        name,
        ownerClass: load.classes.get(name),
        records,
      }));
    await store.flush();
    await Promise.all(
      trees.map((tree, partition) => store.put(partitionId(partition), [tree], bucketsIn(partition))),
    );
  } finally {
    await engine.close();
  }
}
