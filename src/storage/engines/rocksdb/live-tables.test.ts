import { randomBytes } from 'node:crypto';
import { readdirSync, renameSync, rmSync, symlinkSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { bytes } from '../../../../test/acceptance/engine/engine-entries.ts';
import { temporaryStore } from '../../../../test/acceptance/engine/store-files.ts';
import { openRocksEngine } from './rocksdb.ts';

const memory = { blockCacheBytes: 2 ** 20, writeBufferBytes: 2 ** 16 };

test.for([
  ['is missing', (file: string) => rmSync(file)],
  ['is 100 bytes long', (file: string) => truncateSync(file, 100)],
] as const)('a store of many tables does not open if one %s', { tags: 'slow' }, async ([problem, spoil]) => {
  const options = { path: temporaryStore(), memory, integrityCheck: 'quick' } as const;
  const engine = await openRocksEngine(options);
  // The keys ascend, so RocksDB never merges the tables.
  for (let number = 0; number < 4_000; number++)
    await engine.write([{ kind: 'put', key: bytes(`key-${10_000 + number}`), value: randomBytes(1_000) }], {
      sync: false,
    });
  await engine.close();
  await (await openRocksEngine(options)).close();

  const folder = join(options.path, 'rocksdb');
  const tables = readdirSync(folder).filter((name) => name.endsWith('.sst'));
  expect(tables.length).toBeGreaterThan(40);
  const table = tables[tables.length >> 1] as string;
  spoil(join(folder, table));
  await expect(openRocksEngine(options)).rejects.toMatchObject({
    code: 'damaged',
    message: expect.stringContaining(`${table} ${problem}`),
  });
});

test('an I/O error in a directory named corrupt-copy is not corruption', { tags: 'slow' }, async () => {
  const path = join(temporaryStore(), 'corrupt-copy');
  await (await openRocksEngine({ path })).close();
  const current = join(path, 'rocksdb/CURRENT');
  renameSync(current, join(path, 'CURRENT'));
  symlinkSync('CURRENT', current);
  await expect(openRocksEngine({ path })).rejects.toMatchObject({ code: 'io-error' });
});
