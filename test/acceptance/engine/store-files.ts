/** Copies a data directory into memory and back, so that a test can edit the bytes on disk. */

import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { onTestFinished } from 'vitest';

/** The contents of each file, by relative path. */
export type StoreFiles = ReadonlyMap<string, Buffer>;

export function readStoreFiles(path: string): StoreFiles {
  const files = readdirSync(path, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
  return new Map(files.sort().map((file) => [relative(path, file), readFileSync(file)]));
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
