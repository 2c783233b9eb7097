/** Configures the nodes that host-nodes.ts runs: the shards of a machine, or the nodes in `--nodes`. */

import { basename, dirname, join } from 'node:path';
import { type Config, ownMember } from '../config/config.ts';
import { ConfigError } from '../config/config-error.ts';
import { requireTls } from '../config/open-ports.ts';
import { machineEntryOf } from '../core/cluster-map/shards.ts';
import { shardId } from '../core/layout/machines.ts';
import { loadConfig, type ServerFlags } from '../server/server-settings.ts';
import type { Terminal } from '../toolkit/output/terminal.ts';
import { hasStore, requireOwnStores } from './host-directory.ts';
import { storeShards } from './shard-count.ts';

export interface HostNode {
  readonly id: string;
  readonly flags: ServerFlags;
  readonly config: Config;
}

/**
 * Configures the nodes listed in `--nodes`, giving each its own subdirectory of the data directory. Throws ConfigError for unknown
 * or duplicate IDs, or if the nodes aren't all in the same zone. Throws IdentityError if the directory belongs to other nodes, and
 * EngineError if it can't be read.
 */
export async function planHostNodes(
  ids: readonly string[],
  flags: ServerFlags,
  terminal: Pick<Terminal, 'environment' | 'outIsTerminal'>,
  isNewMember: (config: Config) => Promise<boolean>,
): Promise<readonly HostNode[]> {
  if (new Set(ids).size !== ids.length || ids.some((id) => id === ''))
    throw new ConfigError([`--nodes ${ids.join(',')}: list each node once, separated by commas`]);
  if (flags.node !== undefined) throw new ConfigError(['--node and --nodes cannot be used together']);
  const nodes = ids.map((id) => {
    const own = { ...flags, node: id, nodesOnHost: String(ids.length) };
    const { config } = loadConfig(own, terminal);
    const { machine } = ownMember(config);
    if (machine !== undefined)
      throw new ConfigError([`--nodes: ${machine} has shards, so start it with --node ${machine}`]);
    requireTls(config);
    const data = dataOf(config.storage.path, id);
    return { id, config, flags: { ...own, data, logFormat: flags.logFormat ?? 'json' } };
  });
  const zones = new Map(nodes.map(({ id, config }) => [id, ownMember(config).zone]));
  if (new Set(zones.values()).size > 1) {
    const list = [...zones].map(([id, zone]) => `${id} in ${zone === '' ? 'no zone' : zone}`).join(', ');
    throw new ConfigError([
      `--nodes: nodes on one host must share a zone, or the host could store two replicas of a key: ${list}. ` +
        'Give each host its own zone, such as its name, and use it for all members on that host. Zones cannot change once the cluster has data; ' +
        'in that case, start each node separately with --node',
    ]);
  }
  const areNew = async (): Promise<boolean> =>
    (await Promise.all(nodes.map(({ config }) => isNewMember(config)))).every(Boolean);
  // By default, each node's directory is named after it. Other hosts' nodes may then have their directories next to it.
  const nested = nodes.filter(
    ({ id, config: { storage } }) => storage.engine !== 'memory' && basename(storage.path) !== id,
  );
  for (const path of new Set(nested.map(({ config }) => config.storage.path)))
    await requireOwnStores(path, ids, ids.join(', '), areNew);
  return nodes;
}

/** Configures the shards of a machine, given the configuration of one of them. Throws ConfigError or EngineError. */
export function planShards(
  config: Config,
  flags: ServerFlags,
  terminal: Pick<Terminal, 'environment' | 'outIsTerminal'>,
): readonly HostNode[] {
  const { id: machine, shards = 1 } = machineEntryOf(ownMember(config));
  storeShards(config);
  return Array.from({ length: shards }, (_, index) => {
    const id = shardId(machine, index);
    const own = {
      ...flags,
      node: id,
      data: join(dirname(config.storage.path), id),
      logFormat: flags.logFormat ?? 'json',
    };
    return { id, config: loadConfig(own, terminal).config, flags: own };
  });
}

/** Returns a node's data directory. Appends the node's ID to `path` unless it already ends with the ID, as the default does. */
function dataOf(path: string, id: string): string {
  if (basename(path) === id) return path;
  if (hasStore(path)) {
    throw new ConfigError([
      `--nodes: ${path} holds the data of a node that was started with --node, but with --nodes each node uses its own subdirectory ` +
        `and would start empty. Stop that node, move its data to ${join(path, 'ID')} (where ID is the node's ID), and try again`,
    ]);
  }
  return join(path, id);
}
