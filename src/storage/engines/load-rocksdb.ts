import { EngineError } from '../engine.ts';
import type { openRocksEngine } from './rocksdb/rocksdb.ts';

export type RocksDbLibrary =
  | { readonly kind: 'loaded'; readonly open: typeof openRocksEngine }
  | { readonly kind: 'unavailable'; readonly error: EngineError };

/** Loads RocksDB on demand, because it is large, and because it needs newer system libraries than the rest of Kindred. */
export async function loadRocksDb(): Promise<RocksDbLibrary> {
  try {
    await import('@harperfast/rocksdb-js');
  } catch (cause) {
    const message =
      `RocksDB could not be loaded: ${(cause as Error).message}. Reinstall Kindred with its optional dependencies, under the ` +
      'Node.js version that runs it. On Linux, RocksDB also needs glibc 2.34 and the libstdc++ of GCC 12, or later versions';
    return { kind: 'unavailable', error: new EngineError('io-error', message, { cause }) };
  }
  const { openRocksEngine: open } = await import('./rocksdb/rocksdb.ts');
  return { kind: 'loaded', open };
}
