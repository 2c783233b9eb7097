import { join } from 'node:path';
import { pathExists } from '../data-directory/directories.ts';
import { EngineError, type EngineKind, type OpenEngine, type StorageEngine } from '../engine.ts';
import { openBtreeEngine } from './btree/btree.ts';
import { openLsmEngine } from './lsm/lsm.ts';
import { openMemoryEngine } from './memory.ts';

export const openEngine: OpenEngine = async (options): Promise<StorageEngine> => {
  if (options.kind === 'memory') return openMemoryEngine();
  // Creating an empty store next to the other engine's data would lose every write that the node has acknowledged.
  const other: EngineKind = options.kind === 'lsm' ? 'btree' : 'lsm';
  const has = (folder: string): boolean => pathExists(join(options.path, folder));
  if (has(other) || (other === 'lsm' && has('rocksdb'))) {
    throw new EngineError(
      'other-engine',
      `the data directory ${options.path} was created by the ${other} engine, but this node is configured for ${options.kind}. ` +
        `Configure ${other}, or start the node with an empty data directory to rejoin as a new replica`,
    );
  }
  if (options.kind === 'btree') return openBtreeEngine(options);
  if (has('lsm')) return openLsmEngine(options);
  // The library is large, so only a process that opens such a store loads it.
  const { openRocksEngine } = await import('./rocksdb/rocksdb.ts');
  return openRocksEngine(options);
};
