import { join } from 'node:path';
import { pathExists } from '../data-directory/directories.ts';
import {
  EngineError,
  type EngineKind,
  type EngineOptions,
  type OpenEngine,
  type StorageEngine,
} from '../engine.ts';
import { createRocksDirectory, finishSwitch, usesRocksDb } from '../migration/library-switch.ts';
import { openLevelDbEngine } from './leveldb/leveldb.ts';
import { loadRocksDb } from './load-rocksdb.ts';
import { openMemoryEngine } from './memory.ts';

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
  if (kind === 'lsm') return openEitherLibrary(options);
  // LMDB's library takes memory from the budget, so only a node that uses it loads it.
  const { openBtreeEngine } = await import('./btree/btree.ts').catch((cause: Error) => {
    const message = `LMDB could not be loaded: ${cause.message}. Reinstall Kindred with its optional dependencies`;
    throw new EngineError('io-error', message, { cause });
  });
  return openBtreeEngine(options);
};

/** A directory keeps its library. A new one gets RocksDB, unless this machine can't load it, in which case `openStore` logs why. */
async function openEitherLibrary(options: EngineOptions): Promise<StorageEngine> {
  const { path } = options;
  if (!pathExists(join(path, 'lsm')) && (await loadRocksDb()).kind === 'loaded')
    await createRocksDirectory(path);
  if (usesRocksDb(path)) {
    const library = await loadRocksDb();
    if (library.kind === 'unavailable') throw library.error;
    return await library.open(options);
  }
  const engine = await openLevelDbEngine(options);
  if (!usesRocksDb(path)) return engine;
  // Another process committed a migration just before this one took the lock.
  await engine.close();
  return await openEngine(options);
}
