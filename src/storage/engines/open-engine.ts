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
  if (pathExists(join(options.path, other))) {
    throw new EngineError(
      'other-engine',
      `the data directory ${options.path} was created by the ${other} engine, but this node is configured for ${options.kind}. ` +
        `Configure ${other}, or start the node with an empty data directory to rejoin as a new replica`,
    );
  }
  return options.kind === 'lsm' ? openLsmEngine(options) : openBtreeEngine(options);
};
