/** Implements `kindred server --shards`. */

import { availableParallelism } from 'node:os';
import { ownMember } from '../config/config.ts';
import { ConfigError } from '../config/config-error.ts';
import { shardsMax } from '../core/layout/machines.ts';
import { loadConfig, type ServerFlags } from '../server/server-settings.ts';
import { automaticShards } from '../supervisor/shard-count.ts';
import type { Terminal } from '../toolkit/output/terminal.ts';

/** Returns flags whose `--member` has the number of shards, so that every shard gets the same number. Throws ConfigError. */
export function withShards(
  flags: ServerFlags,
  shards: string,
  terminal: Pick<Terminal, 'environment' | 'outIsTerminal'>,
): ServerFlags {
  const { config } = loadConfig(flags, terminal);
  if ((config.founding ?? config).members.length > 1 || config.members.length > 1) {
    throw new ConfigError([
      '--shards is for a machine that joins a cluster or runs alone. All machines must know the shards of those in members, so set shards there instead. If --member ends with #SHARDS, omit --shards',
    ]);
  }
  const count = shards === 'auto' ? automaticShards(config, availableParallelism()) : Number(shards);
  if (!Number.isInteger(count) || count < 1 || count > shardsMax)
    throw new ConfigError([`--shards ${shards}: must be auto, or a number from 1 to ${shardsMax}`]);
  const { id, region, host, clientPort, peerPort, httpPort, zone, weight } = ownMember(config);
  const address = [host.includes(':') ? `[${host}]` : host, clientPort, peerPort, httpPort].join(':');
  const member = `${region === undefined ? '' : `${region}/`}${id}@${address}/${zone}*${weight}#${count}`;
  // The default of this setting depends on whether the operator has listed any member.
  const state = `initial_cluster_state=${config.initialClusterState}`;
  return { ...flags, member: [member], set: [...flags.set, state] };
}
