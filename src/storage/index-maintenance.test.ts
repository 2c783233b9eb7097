import { crc32 } from 'node:zlib';
import { expect, onTestFinished, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { partitionId } from '../core/identity.ts';
import { recordKeyOf } from '../core/layout/record-key.ts';
import { unthrottled } from '../core/rate-limit/throttle.ts';
import { yieldToEventLoop } from '../env/async.ts';
import { systemEnv } from '../env/system-env.ts';
import { GroupCommit } from './engines/group-commit.ts';
import { openMemoryEngine } from './engines/memory.ts';
import { IndexMaintenance } from './index-maintenance.ts';
import { KeyIndex } from './stores/key-index.ts';
import { RecordStore } from './stores/record-store.ts';

async function start() {
  const [engine, real, env] = [openMemoryEngine(), systemEnv(), new FakeEnv()];
  const shared = { engine, env: real, crc32, commit: new GroupCommit({ engine, env: real }) };
  const keyIndex = new KeyIndex({ ...shared, isEnabled: () => true });
  const records = new RecordStore(shared, keyIndex);
  const partitionOf = () => partitionId(0);
  await keyIndex.buildStep((from) => records.page(from, { keys: 1, bytes: 1 }), partitionOf);
  const disk = { hasRoom: true, compacted: [] as string[][] };
  const maintenance = new IndexMaintenance({
    env,
    log: partial({}),
    store: {
      records,
      keyIndex,
      reclaim: async (range) => {
        disk.compacted.push([range?.from, range?.to].map((key) => Buffer.from(key ?? []).toString()));
      },
    },
    throttle: unthrottled,
    partitionOf,
    mayCompact: () => disk.hasRoom,
  });
  maintenance.start();
  onTestFinished(() => maintenance.stop());
  const remove = (name: string, times = 1): void => {
    const recordKey = recordKeyOf('b', Buffer.from(name));
    for (let time = 0; time < times; time++) keyIndex.removing(recordKey);
  };
  const pass = async (seconds: number): Promise<void> => {
    for (let second = 0; second < seconds; second++) {
      await yieldToEventLoop(real.timers);
      env.advance(1_000);
    }
    await yieldToEventLoop(real.timers);
  };
  return { disk, remove, pass };
}

test('compacts the range of the removed entries after 20,000 removals, and at most once a minute', async () => {
  const { disk, remove, pass } = await start();
  remove('m', 19_998);
  remove('x');
  await pass(3);
  expect(disk.compacted).toEqual([]);
  remove('c');
  await pass(3);
  expect(disk.compacted).toEqual([['\fb\0c', '\fb\0x\0']]);
  remove('n', 20_000);
  await pass(50);
  expect(disk.compacted).toHaveLength(1);
  await pass(15);
  expect(disk.compacted.slice(1)).toEqual([['\fb\0n', '\fb\0n\0']]);
  await pass(120);
  expect(disk.compacted).toHaveLength(2);
});

test('postpones the compaction while the disk has no room for it', async () => {
  const { disk, remove, pass } = await start();
  disk.hasRoom = false;
  remove('m', 20_000);
  await pass(3);
  expect(disk.compacted).toEqual([]);
  disk.hasRoom = true;
  await pass(3);
  expect(disk.compacted).toHaveLength(1);
});
