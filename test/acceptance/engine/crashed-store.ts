/** Builds the files that a killed node leaves, with every kind of file in use, and knows what the node has acknowledged. */

import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { crc32 } from 'node:zlib';
import { nodeId } from '../../../src/core/identity.ts';
import { recordKeyOf } from '../../../src/core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../../src/core/layout/token.ts';
import { systemEnv } from '../../../src/env/system-env.ts';
import { loadHash64 } from '../../../src/env/xxhash.ts';
import { type DataStore, openDataStore } from '../../../src/storage/data-store.ts';
import type { EngineOperation, Rollback, StorageEngine } from '../../../src/storage/engine.ts';
import { openEngine } from '../../../src/storage/engines/open-engine.ts';
import { openValue, sealValue } from '../../../src/storage/value-envelope.ts';
import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { bytes, hex, noise } from './engine-entries.ts';
import { frontLogRecorded, readStoreFiles, type StoreFiles, temporaryStore } from './store-files.ts';

export type Kind = 'lsm' | 'btree';

export interface CrashedStore {
  readonly kind: Kind;
  readonly path: string;
  readonly files: StoreFiles;
  readonly replicaId: number;
  /** The states of each engine key, oldest first. A state is the checksum of a payload, or `absent`. */
  readonly history: ReadonlyMap<string, readonly State[]>;
}

export type State = number | 'absent' | 'corrupt';

export const configured = { cluster: 'shop', node: 'n1', partitions: 16 } as const;

export async function openStore(
  kind: Kind,
  path: string,
  rollback?: Rollback,
): Promise<{ readonly store: DataStore; readonly engine: StorageEngine }> {
  let engine: StorageEngine | undefined;
  const store = await openDataStore(
    {
      env: systemEnv(),
      openEngine: async (options) =>
        (engine = await openEngine({ ...options, ...(rollback && { rollback }) })),
      onCommit: () => undefined,
    },
    {
      kind,
      path,
      integrityCheck: 'full',
      clusterId: configured.cluster,
      nodeId: nodeId(configured.node),
      partitionCount: configured.partitions,
      hintBytesMax: 2 ** 20,
    },
  );
  return { store, engine: engine as StorageEngine };
}

/** `ending` chooses the log that has the last write. */
export async function crashedStore(
  kind: Kind,
  ending: 'small batches' | 'a large batch',
  random: SeededRandom,
): Promise<CrashedStore> {
  const path = temporaryStore();
  const hash = await loadHash64();
  const history = new Map<string, State[]>();
  const operation = (lengths: readonly number[]): EngineOperation => {
    const recordKey = recordKeyOf('default', bytes(`key-${random.below(1_500)}`));
    const key = Uint8Array.of(
      1,
      0,
      partitionOf(tokenOf(hash, recordKey), configured.partitions),
      ...recordKey,
    );
    // Only some partitions have values that can be compressed, so that the tables have both kinds of block.
    const length = random.pick(lengths);
    const payload = Buffer.concat([noise(random, (key[2] as number) < 8 ? length : 8)], length);
    const isDelete = random.percent(10);
    history.set(hex(key), [...(history.get(hex(key)) ?? ['absent']), isDelete ? 'absent' : crc32(payload)]);
    return isDelete ? { kind: 'delete', key } : { kind: 'put', key, value: sealValue(crc32, key, payload) };
  };
  const mixed = [...Array.from({ length: 40 }, (_, at) => 10 + 5 * at), 5_000];
  for (let run = 1; ; run++) {
    const { store, engine } = await openStore(kind, path);
    const write = async (batches: number, count: number, lengths: readonly number[]): Promise<void> => {
      for (let batch = 0; batch < batches; batch++)
        await engine.write(
          Array.from({ length: count }, () => operation(lengths)),
          { sync: true },
        );
    };
    await write(4, 120, mixed);
    if (run < 3) {
      await store.close();
      continue;
    }
    await write(25, 2, [20, 100, 1_900]);
    await write(2, 45, [1_900]);
    await write(25, 3, [20, 100, 1_900]);
    if (kind === 'lsm') await frontLogRecorded(path);
    if (ending === 'a large batch') await write(1, 45, [1_900]);
    const files = dataFiles(path);
    await engine.close();
    return { kind, path, files, replicaId: store.identity.replicaId, history };
  }
}

/** Leaves out the lock and the diagnostic logs. */
export function dataFiles(path: string): Map<string, Buffer> {
  return new Map([...readStoreFiles(path)].filter(([name]) => !/^lock|\bLOG\b/.test(name)));
}

/** Makes the directory hold these files. The marker keeps its inode, so that the store doesn't count as a copy. */
export function restoreFiles(path: string, files: StoreFiles): void {
  for (const name of readdirSync(path)) if (name !== 'mark') rmSync(join(path, name), { recursive: true });
  for (const [name, contents] of files) {
    mkdirSync(dirname(join(path, name)), { recursive: true });
    writeFileSync(join(path, name), contents);
  }
}

/** Returns the state of each key that differs from the acknowledged one. */
export function differences({ history }: CrashedStore, engine: StorageEngine): ReadonlyMap<string, State> {
  const found = new Map<string, State>();
  for (const [name, states] of history) {
    const key = Buffer.from(name, 'hex');
    const value = engine.get(key);
    const payload = value && openValue(crc32, key, value);
    const state = value === undefined ? 'absent' : payload === undefined ? 'corrupt' : crc32(payload);
    if (state !== states.at(-1)) found.set(name, state);
  }
  return found;
}
