import { chmodSync, mkdirSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { lockDirectory } from './directory-lock.ts';

test.skipIf(process.platform === 'win32')('a node hides its existing data, and nothing else', async () => {
  const path = mkdtempSync(join(tmpdir(), 'kindred-private-'));
  onTestFinished(() => rmSync(path, { recursive: true }));
  const folders = ['rocksdb', 'btree', 'outdated-1', 'photos', '.'].map((name) => join(path, name));
  for (const folder of folders) {
    mkdirSync(folder, { recursive: true });
    chmodSync(folder, 0o755);
  }
  await (await lockDirectory(path)).release();
  expect(folders.map((folder) => statSync(folder).mode & 0o777)).toEqual([0o700, 0o700, 0o700, 0o755, 0o755]);
});
