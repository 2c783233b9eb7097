/** The engines that store data on disk. To run the whole contract suite on a new engine, add it to `diskEngines`. */

import { assert } from '../../../src/core/assert.ts';
import type { EngineKind, EngineOptions, OpenEngine, StorageEngine } from '../../../src/storage/engine.ts';
import { openEngine } from '../../../src/storage/engines/open-engine.ts';
import { openRocksEngine } from '../../../src/storage/engines/rocksdb/rocksdb.ts';

export interface TestedEngine {
  readonly name: string;
  readonly kind: EngineKind;
  readonly open: OpenEngine;
  readonly tags?: 'slow'[];
}

export interface DiskEngine extends TestedEngine {
  /** Returns true for the pages that commit a batch. The engine must sync the batch's other pages before it writes these. */
  readonly isCommitPage: (file: string, offset: number) => boolean;
  /** True if a block that goes bad under a running engine may crash the process. See docs/internals/storage-format.md. */
  readonly mayCrashOnBadBlock: boolean;
  /** False if only the startup check notices a block of zeros. */
  readonly detectsZeroedBlock: boolean;
  /** True if a `pwrite` to a file with O_DSYNC makes small batches durable. */
  readonly hasSyncedWrites?: boolean;
}

const lsm: DiskEngine = {
  name: 'lsm',
  kind: 'lsm',
  open: openEngine,
  isCommitPage: (file) => file.endsWith('.log'),
  mayCrashOnBadBlock: false,
  detectsZeroedBlock: true,
  hasSyncedWrites: true,
};

/** LMDB uses the operating system's page size. */
const btreePageBytes = process.platform === 'darwin' && process.arch === 'arm64' ? 16_384 : 4_096;

export const diskEngines: readonly DiskEngine[] = [
  lsm,
  { ...lsm, name: 'lsm with all values in tiny files', open: openWithValueFiles, tags: ['slow'] },
  {
    name: 'btree',
    kind: 'btree',
    open: openEngine,
    isCommitPage: (file, offset) => file.endsWith('data.mdb') && offset < 2 * btreePageBytes,
    mayCrashOnBadBlock: true,
    detectsZeroedBlock: false,
    tags: ['slow'],
  },
];

/** Returns the tags of a test that takes a few seconds. If all the engine's tests are slow, this one is too. */
export function longTestTags(engine: TestedEngine): ('slow' | 'gate')[] {
  return engine.tags ?? ['gate'];
}

export function isOnDisk(engine: TestedEngine): engine is DiskEngine {
  return 'isCommitPage' in engine;
}

/** Opens an engine by name, because a test can't pass a function to a child process. */
export function openDiskEngine(name: string, path: string): Promise<StorageEngine> {
  const engine = diskEngines.find((each) => each.name === name);
  assert(engine !== undefined, `no engine is named ${name}`);
  return engine.open({ kind: engine.kind, path });
}

/** A value file is as large as a write buffer. By default it is tiny, so that garbage collection runs constantly. */
async function openWithValueFiles(options: EngineOptions): Promise<StorageEngine> {
  if (options.kind !== 'lsm') return openEngine(options);
  const fileBytesMax = options.memory?.writeBufferBytes ?? 1_000;
  return await openRocksEngine(options, { valueBytesMin: 0, fileBytesMax });
}
