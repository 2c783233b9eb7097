import { join } from 'node:path';
import { pathExists } from '../data-directory/directories.ts';
import { EngineError, type EngineKind, type OpenEngine, type StorageEngine } from '../engine.ts';
import { createRocksDirectory, finishSwitch, usesLevelDb, usesRocksDb } from '../migration/library-switch.ts';
import { loadRocksDb } from './load-rocksdb.ts';
import { openMemoryEngine } from './memory.ts';

/** A directory that still uses LevelDB is opened read-only, until `openDataStore` migrates it. */
export const openEngine: OpenEngine = async (options): Promise<StorageEngine> => {
  const { kind, path } = options;
  if (kind === 'memory') return openMemoryEngine();
  await finishSwitch(path);
  // Creating an empty store next to the other engine's data would lose every write that the node has acknowledged.
  const other: EngineKind = kind === 'lsm' ? 'btree' : 'lsm';
  if (pathExists(join(path, other)) || (other === 'lsm' && usesRocksDb(path))) {
    throw new EngineError(
      'other-engine',
      `the data directory ${path} was created by the ${other} engine, but this node is configured for ${kind}. ` +
        `Configure ${other}, or start the node with an empty data directory to rejoin as a new replica`,
    );
  }
  if (usesLevelDb(path)) {
    const { openLevelDbSource } = await import('../migration/leveldb/leveldb-source.ts');
    return (await openLevelDbSource(path)) ?? openEngine(options);
  }
  if (kind === 'lsm') {
    const openRocksEngine = await loadRocksDb();
    if (!pathExists(join(path, 'lsm'))) await createRocksDirectory(path);
    return openRocksEngine(options);
  }
  // LMDB's library takes memory from the budget, so only a node that uses it loads it.
  const { openBtreeEngine } = await import('./btree/btree.ts').catch((cause: Error) => {
    const message = `LMDB could not be loaded: ${cause.message}. Reinstall Kindred with its optional dependencies`;
    throw new EngineError('io-error', message, { cause });
  });
  return openBtreeEngine(options);
};
