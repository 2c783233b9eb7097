import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { all, bytes, collect, put, text } from '../../../../test/acceptance/engine/engine-entries.ts';
import { readStoreFiles, temporaryStore } from '../../../../test/acceptance/engine/store-files.ts';
import { systemEnv } from '../../../env/system-env.ts';
import { openRocksEngine } from './rocksdb.ts';
import { readSyncRecord } from './sync-record.ts';

test('a running engine replaces its manifest, but not under an iterator', { tags: 'gate' }, async () => {
  const path = temporaryStore();
  const folder = join(path, 'rocksdb');
  const manifests = (): string[] => readdirSync(folder).filter((name) => name.startsWith('MANIFEST'));
  const { timers } = systemEnv();
  const every = (intervalMs: number, task: () => void) => timers.every(Math.min(intervalMs, 20), task);
  const memory = { blockCacheBytes: 2 ** 20, writeBufferBytes: 2 ** 16 };
  const engine = await openRocksEngine({ path, memory, timers: { ...timers, every } }, undefined, 0);
  onTestFinished(() => engine.close());
  let count = 0;
  const writeMore = async (): Promise<string[]> => {
    for (const end = count + 20; count < end; count++) {
      await engine.write([put(`key-${count % 400}`, `${count}`.padEnd(1_500))], { sync: count % 50 < 20 });
      expect(text(engine.get(bytes(`key-${count % 400}`))).trim()).toBe(`${count}`);
    }
    return manifests();
  };
  while (count < 400) await writeMore();

  const iterator = engine.entries(all)[Symbol.asyncIterator]();
  await iterator.next();
  const before = manifests();
  while (count < 1_200) expect(await writeMore()).toEqual(before);
  expect(await collect({ [Symbol.asyncIterator]: () => iterator })).toHaveLength(399);
  await expect.poll(manifests, { timeout: 30_000 }).not.toContain(before[0]);
  const second = manifests();
  await expect.poll(writeMore, { timeout: 30_000, interval: 1 }).not.toContain(second[0]);

  await engine.write([put('last', 'write')], { sync: false });
  await engine.flush();
  const logs = readdirSync(folder).filter((name) => name.endsWith('.log'));
  expect(Object.keys(readSyncRecord(folder).logs).sort().at(-1)).toBeOneOf(logs);
  const expected = await collect(engine.entries(all));
  await engine.close();
  const restarted = await openRocksEngine({ path: temporaryStore(readStoreFiles(path)) });
  onTestFinished(() => restarted.close());
  expect(await collect(restarted.entries(all))).toEqual(expected);
});
