/**
 * The number of shards that a machine's data was written with. It is kept in a file next to the shards' directories. With another
 * number, some shards would start empty and report existing keys as absent.
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Config, ownMember } from '../config/config.ts';
import { ConfigError } from '../config/config-error.ts';
import { shardBudgetBytesAdvised } from '../config/memory-budget.ts';
import { machineOf, shardsMax } from '../core/layout/machines.ts';
import { pathExists } from '../storage/data-directory/directories.ts';
import { makeDirectory } from '../storage/data-directory/make-directory.ts';
import { engineError } from '../storage/engines/engine-failure.ts';
import { hasStore, hostDirectoryOf, shardIndexesIn, storesIn } from './host-directory.ts';

/** Implements `--shards auto`. `config` must not have shards yet. */
export function automaticShards(config: Config, cores: number): number {
  const fitting = Math.floor(config.memory.budgetBytes / shardBudgetBytesAdvised);
  return storedShards(config)?.count ?? Math.max(1, Math.min(cores, fitting, shardsMax));
}

/** Throws ConfigError if the machine's data was written with another number of shards, and EngineError if the disk fails. */
export function requireStoredShards(config: Config): void {
  const { shards = 1 } = ownMember(config);
  const { count: stored, isExact } = storedShards(config) ?? { count: shards, isExact: true };
  if (isExact ? stored === shards : stored <= shards) return;
  const { machine, path } = placeOf(config);
  const text = (count: number): string => (count === 1 ? 'no shards' : `${count} shards`);
  throw new ConfigError([
    `${machine} is configured with ${text(shards)}, but the data in ${path} was written with ${isExact ? '' : 'at least '}${text(stored)}. Undo the change, or ` +
      'correct the path if it holds the data of another node or shard. To use another number of shards, start a machine with a new ID ' +
      'and an empty directory, and run "kindred cluster plan --replace" (docs/operating/growing.md)',
  ]);
}

/** Throws EngineError if the file can't be written. */
export function storeShards(config: Config): void {
  const { shards } = ownMember(config);
  const stored = storedShards(config);
  // Replace a lost file only if the directories confirm the number. A mistake in the configuration must not become permanent.
  if (
    config.storage.engine === 'memory' ||
    (stored !== undefined && (stored.isExact || stored.count !== shards))
  )
    return;
  const { path, file } = placeOf(config);
  try {
    makeDirectory(path);
    writeFileSync(file, `${shards}\n`, { flush: true });
  } catch (cause) {
    throw engineError(cause, 'writing to', path);
  }
}

/**
 * Returns `undefined` if the machine has no data yet. If the file is lost or corrupt, the shards' directories give a lower bound. The
 * stores themselves reject a higher number, because it changes their layout.
 */
function storedShards(config: Config): { readonly count: number; readonly isExact: boolean } | undefined {
  if (config.storage.engine === 'memory') return undefined;
  const { machine, path, file } = placeOf(config);
  if (hasStore(path)) return { count: 1, isExact: true };
  const indexes = shardIndexesIn(storesIn(path), machine);
  if (indexes.length === 0) return undefined;
  const count = readCount(file);
  if (count > 1 && count <= shardsMax) return { count, isExact: true };
  return { count: Math.max(1, ...indexes) + 1, isExact: false };
}

function readCount(file: string): number {
  try {
    return pathExists(file) ? Number(readFileSync(file, 'utf8')) : 0;
  } catch (cause) {
    throw engineError(cause, 'reading', file);
  }
}

function placeOf(config: Config): { readonly machine: string; readonly path: string; readonly file: string } {
  const machine = machineOf(ownMember(config));
  const path = hostDirectoryOf(config);
  return { machine, path, file: join(path, `${machine}.shards`) };
}
