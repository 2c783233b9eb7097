/**
 * The number of shards that a machine's data was written with. It is kept in a file next to the shards' directories. With another
 * number, some shards would start empty and report existing keys as absent.
 */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type Config, ownMember } from '../config/config.ts';
import { ConfigError } from '../config/config-error.ts';
import { machineOf, shardId, shardsMax } from '../core/layout/machines.ts';
import { makeDirectory } from '../storage/data-directory/make-directory.ts';

/** The subdirectories that indicate an existing store. */
const storeFolders = ['lsm', 'btree'];
const budgetBytesOfShard = 512 * 2 ** 20;

export function hasStore(path: string): boolean {
  return storeFolders.some((folder) => existsSync(join(path, folder)));
}

/** Implements `--shards auto`. `config` must not have shards yet. */
export function automaticShards(config: Config, cores: number): number {
  const fitting = Math.floor(config.memory.budgetBytes / budgetBytesOfShard);
  return storedShards(config) ?? Math.max(1, Math.min(cores, fitting, shardsMax));
}

/** Throws ConfigError if the machine's data was written with another number of shards. */
export function requireStoredShards(config: Config): void {
  const { shards = 1 } = ownMember(config);
  const stored = storedShards(config) ?? shards;
  if (stored === shards) return;
  const { machine, path } = placeOf(config);
  const text = (count: number): string => (count === 1 ? 'no shards' : `${count} shards`);
  throw new ConfigError([
    `${machine} is configured with ${text(shards)}, but the data in ${path} was written with ${text(stored)}. Undo the change. To use another ` +
      'number of shards, start a machine with a new ID and an empty directory, and run "kindred cluster plan --replace" (docs/operating/growing.md)',
  ]);
}

/** Throws ConfigError if the file can't be written. */
export function storeShards(config: Config): void {
  if (config.storage.engine === 'memory' || storedShards(config) !== undefined) return;
  const { path, file } = placeOf(config);
  try {
    makeDirectory(path);
    writeFileSync(file, `${ownMember(config).shards}\n`, { flush: true });
  } catch (cause) {
    throw new ConfigError([`${file}: cannot be written: ${(cause as Error).message}`], { cause });
  }
}

/** Returns `undefined` if the machine has no data yet. */
function storedShards(config: Config): number | undefined {
  if (config.storage.engine === 'memory') return undefined;
  const { machine, path, file } = placeOf(config);
  if (hasStore(path)) return 1;
  const count = existsSync(file) ? Number(readFileSync(file, 'utf8')) : 0;
  if (!(count > 1 && count <= shardsMax)) return undefined;
  const ids = Array.from({ length: count }, (_, index) => shardId(machine, index));
  return ids.some((id) => hasStore(join(path, id))) ? count : undefined;
}

function placeOf(config: Config): { readonly machine: string; readonly path: string; readonly file: string } {
  const own = ownMember(config);
  const path = own.machine === undefined ? config.storage.path : dirname(config.storage.path);
  return { machine: machineOf(own), path, file: join(path, `${machineOf(own)}.shards`) };
}
