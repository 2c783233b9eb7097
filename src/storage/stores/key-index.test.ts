import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { encodeRecord } from '../../core/causality/record-codec.ts';
import { partitionId, replicaId } from '../../core/identity.ts';
import { recordKeyOf, recordKeysOf, splitRecordKey } from '../../core/layout/record-key.ts';
import { systemEnv } from '../../env/system-env.ts';
import type { StorageEngine } from '../engine.ts';
import { GroupCommit } from '../engines/group-commit.ts';
import { openMemoryEngine } from '../engines/memory.ts';
import { KeyIndex } from './key-index.ts';
import { RecordStore } from './record-store.ts';

const unsynced = { sync: false };
const keyOf = (name: string) => recordKeyOf('default', Buffer.from(name));
const nameOf = (recordKey: Uint8Array) => Buffer.from(splitRecordKey(recordKey).key).toString();
const partitionOf = (recordKey: Uint8Array) => partitionId((recordKey.at(-1) as number) % 4);

/** Returns a record with one version, which is a deletion if it has no value. */
function recordOf(value?: string): Uint8Array {
  const dot = { replica: replicaId(1), epoch: 1, counter: 1 };
  const bytes = value === undefined ? undefined : Buffer.from(value);
  const version = { dot, clock: [], value: bytes, writtenAt: 1, expiresAt: undefined, requestId: undefined };
  return encodeRecord({ clock: [dot], versions: [version] }, crc32);
}

function open(engine: StorageEngine, isEnabled = true) {
  const env = systemEnv();
  const batches: number[] = [];
  const commit = new GroupCommit(
    { engine, env, observe: ({ operations }) => batches.push(operations) },
    { batchOperationsMax: 1 },
  );
  const index = new KeyIndex({ engine, env, crc32, commit, isEnabled: () => isEnabled });
  const records = new RecordStore({ engine, env, crc32, commit }, index);
  const write = (name: string, value?: string, before?: Uint8Array) =>
    records.write(partitionOf(keyOf(name)), keyOf(name), recordOf(value), unsynced, before);
  const step = (meanwhile?: () => Promise<unknown>) =>
    index.buildStep(async (from) => {
      const page = await records.page(from, { keys: 1, bytes: 1 });
      await meanwhile?.();
      return page;
    }, partitionOf);
  const listed = async (): Promise<string[]> => {
    const entries: string[] = [];
    for await (const keys of index.blocks(recordKeysOf('default'), 10))
      entries.push(...keys.map(({ recordKey, entry }) => `${nameOf(recordKey)} ${entry.kind}`));
    return entries;
  };
  return { index, records, commit, batches, write, step, listed };
}

test('an entry shares the batch of its record, and an overwrite writes none', async () => {
  const { step, write, records, batches, listed } = open(openMemoryEngine());
  await step();
  batches.length = 0;
  await write('a', 'one');
  await write('a', 'two', recordOf('one'));
  await write('a', undefined, recordOf('two'));
  expect(await listed()).toEqual(['a dead']);
  await records.clear(partitionOf(keyOf('a')));
  expect(await listed()).toEqual([]);
  expect(batches).toEqual([2, 1, 2, 2]);
});

test('the build keeps the changes that overtake it', async () => {
  const engine = openMemoryEngine();
  for (const name of ['a', 'b', 'c']) await open(engine, false).write(name, 'v');
  const { index, records, step, write, listed } = open(engine);
  await step(async () => {
    await write('a', 'w', recordOf('v'));
    await write('b', undefined, recordOf('v'));
    await records.clear(partitionOf(keyOf('c')));
  });
  while (index.needsBuild) await step();
  expect(await listed()).toEqual(['a value', 'b dead']);
});

test('the build resumes after a restart, and starts over if the store may have been rolled back', async () => {
  const engine = openMemoryEngine();
  const old = open(engine, false);
  await Promise.all(Array.from({ length: 200 }, (_, number) => old.write(`k${number}`, 'v')));
  let read = 0;
  while (open(engine).index.needsBuild) read += (await open(engine).step()).entries.length;
  expect(read).toBe(200);
  expect(await open(engine).listed()).toHaveLength(200);
  await open(engine, false).commit.written();
  expect(open(engine).index.isComplete).toBe(false);
});
