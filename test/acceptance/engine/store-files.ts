/** Copies a data directory into memory and back, so that a test can edit the bytes on disk. */

import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { loggedEntries } from '../../../src/storage/engines/rocksdb/log-pages.ts';
import { readSyncRecord } from '../../../src/storage/engines/rocksdb/sync-record.ts';

/** The contents of each file, by relative path. */
export type StoreFiles = ReadonlyMap<string, Buffer>;

export function readStoreFiles(path: string): StoreFiles {
  const files = readdirSync(path, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
  return new Map(files.sort().map((file) => [relative(path, file), readFileSync(file)]));
}

/** Waits until a running RocksDB engine has recorded that the last entry of its front log is synced. */
export async function frontLogRecorded(path: string): Promise<void> {
  const folder = join(path, 'rocksdb');
  const last = loggedEntries(readFileSync(join(folder, 'front-log'))).at(-1);
  await expect
    .poll(() => readSyncRecord(folder).front?.page, { timeout: 30_000 })
    .toBeGreaterThan(last?.page ?? 0);
}

/** Creates a directory that is removed when the current test ends. */
export function temporaryStore(files: StoreFiles = new Map()): string {
  const path = mkdtempSync(join(tmpdir(), 'kindred-engine-'));
  onTestFinished(() => rmSync(path, { recursive: true, force: true }));
  for (const [file, contents] of files) {
    mkdirSync(dirname(join(path, file)), { recursive: true });
    writeFileSync(join(path, file), contents);
  }
  return path;
}
