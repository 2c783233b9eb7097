import { EngineError } from '../engine.ts';
import type { openRocksEngine } from './rocksdb/rocksdb.ts';

/** Loads RocksDB on demand, because it is large and needs newer system libraries than the rest of Kindred. Rejects with EngineError. */
export async function loadRocksDb(): Promise<typeof openRocksEngine> {
  try {
    await import('@harperfast/rocksdb-js');
  } catch (cause) {
    const message =
      `RocksDB could not be loaded: ${(cause as Error).message}. Reinstall Kindred with its optional dependencies, under the ` +
      'Node.js version that runs it. On Linux, RocksDB also needs glibc 2.34 and the libstdc++ of GCC 12, or later versions. On an ' +
      'older system, start with an empty data directory and storage.engine: btree';
    throw new EngineError('io-error', message, { cause });
  }
  return (await import('./rocksdb/rocksdb.ts')).openRocksEngine;
}
