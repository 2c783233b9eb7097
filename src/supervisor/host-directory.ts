/**
 * Checks that `storage.path` isn't the disk of another host. A store rejects any node but its own. However, shards and the nodes in
 * `--nodes` have subdirectories that are named after them, so on the wrong disk they would never open the stores that are there. They
 * would start empty, and two such hosts can form a quorum that reports existing keys as absent.
 */

import { existsSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type Config, ownMember } from '../config/config.ts';
import { machineOf, shardId, shardsMax } from '../core/layout/machines.ts';
import { engineError } from '../storage/engines/engine-failure.ts';
import { IdentityError } from '../storage/stores/identity-format.ts';

/** The subdirectories that indicate an existing store. */
const storeFolders = ['lsm', 'btree', 'rocksdb'];
/** Matches node IDs, but not the names of quarantined directories. */
const nodeIdPattern = /^[a-z0-9-]{1,63}$/;
const namesShownMax = 4;

/** Resolves with true if a running cluster confirms that the host isn't a member yet. Such a host has no disk of its own to miss. */
export type IsNewHost = () => Promise<boolean>;

export function hasStore(path: string): boolean {
  return storeFolders.some((folder) => existsSync(join(path, folder)));
}

/** Returns the `storage.path` that the operator configured. A shard's own path is a subdirectory of it. */
export function hostDirectoryOf(config: Config): string {
  return ownMember(config).machine === undefined ? config.storage.path : dirname(config.storage.path);
}

/** Returns the IDs of the nodes that have a store in a subdirectory of `path`. Throws EngineError. */
export function storesIn(path: string): string[] {
  try {
    return readdirSync(path)
      .filter((name) => nodeIdPattern.test(name) && hasStore(join(path, name)))
      .sort();
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR') return [];
    throw engineError(cause, 'listing', path);
  }
}

/** Returns the indexes of the machine's shards that are among `ids`. */
export function shardIndexesIn(ids: readonly string[], machine: string): number[] {
  return [...Array(shardsMax).keys()].filter((index) => ids.includes(shardId(machine, index)));
}

/** Rejects with IdentityError if the node or machine would start empty on the disk of another, and with EngineError if the disk fails. */
export async function requireOwnDirectory(config: Config, isNew: IsNewHost): Promise<void> {
  const path = hostDirectoryOf(config);
  if (config.storage.engine === 'memory' || hasStore(path)) return;
  const own = ownMember(config);
  if (own.machine !== undefined) {
    const shards = config.members.filter((member) => machineOf(member) === own.machine).map(({ id }) => id);
    await requireOwnStores(path, shards, `machine ${own.machine}`, isNew);
    return;
  }
  // An operator may have moved a node's old store into a subdirectory, so only the names of members and shards count.
  const members = (config.founding ?? config).members.map(({ id }): string => id);
  const others = storesIn(path).filter((id) => members.includes(id) || machineIn(path, id) !== undefined);
  if (others.length > 0) throw wrongDirectory(path, others, `node ${own.id}`);
}

/**
 * Rejects with IdentityError if `path` has stores, but none for any of `ids`. Several hosts may share a directory, so a store that is in
 * use also passes: a disk that was mounted in the wrong place isn't in use by its own node. A new host passes too.
 * `host` names the nodes in the message.
 */
export async function requireOwnStores(
  path: string,
  ids: readonly string[],
  host: string,
  isNew: IsNewHost,
): Promise<void> {
  const stores = storesIn(path);
  if (stores.length === 0 || stores.some((id) => ids.includes(id))) return;
  // LevelDB is slow to load, and a supervisor needs it for nothing else.
  const { isDirectoryLocked } = await import('../storage/data-directory/directory-lock.ts');
  for (const id of stores) if (await isDirectoryLocked(join(path, id))) return;
  if (await isNew()) return;
  throw wrongDirectory(
    path,
    stores,
    host,
    'To share the directory on purpose, start the other member first. ',
  );
}

/** Returns the machine that wrote the store `id`, if the store is a shard's. See shard-count.ts for the file. */
function machineIn(path: string, id: string): string | undefined {
  const machine = /^(.+)-\d+$/.exec(id)?.[1];
  return machine !== undefined && existsSync(join(path, `${machine}.shards`)) ? machine : undefined;
}

function wrongDirectory(path: string, stores: readonly string[], host: string, sharing = ''): IdentityError {
  const machines = stores.map((id) => machineIn(path, id));
  const nodeNames = [
    ...new Set(stores.map((id, at) => (machines[at] ? `machine ${machines[at]}` : `node ${id}`))),
  ];
  const more = nodeNames.length > namesShownMax ? `, and ${nodeNames.length - namesShownMax} more` : '';
  return new IdentityError(
    'other-node',
    `the data directory ${path} belongs to ${nodeNames.slice(0, namesShownMax).join(', ')}${more}, whose data is in subdirectories, but ` +
      `this process is configured for ${host}, which would start empty. Correct the configuration or the path, or give a new member ` +
      `its own empty directory. ${sharing}The data was not modified`,
  );
}
