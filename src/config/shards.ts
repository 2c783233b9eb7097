/** Finds and validates the member entries that have shards (core/cluster-map/shards.ts). */

import { shardId } from '../core/layout/machines.ts';
import type { Config } from './config.ts';
import type { Problem } from './problem.ts';
import type { RawMember } from './schema.ts';
import type { RawConfig } from './settings.ts';

const membersMax = 1000;
const idLengthMax = 63;

/** Returns the entry that `node` refers to, either by its own ID or by the ID of one of its shards. */
export function ownEntry({ node, members }: Pick<RawConfig, 'node' | 'members'>): RawMember | undefined {
  if (node === undefined) return members.length === 1 ? members[0] : undefined;
  return members.find((member) => member.id === node || shardIdsOf(member).includes(node));
}

/** Returns the ports that an entry uses for one purpose. */
export function portsOf(member: RawMember, field: 'client_port' | 'peer_port' | 'http_port'): number[] {
  const shards = shardIdsOf(member).length;
  const count = field === 'peer_port' ? Math.max(1, shards) : 1 + shards;
  return Array.from({ length: count }, (_, index) => member[field] + index);
}

export function checkShards({ members }: Config, raw: RawConfig, problems: Problem[]): void {
  const ids = new Set(raw.members.map(({ id }) => id));
  raw.members.forEach((member, index) => {
    const report = (message: string): void =>
      void problems.push({
        paths: [['members', index, 'shards']],
        message: `is ${member.shards}, ${message}`,
      });
    const shards = shardIdsOf(member);
    const taken = shards.find((id) => ids.has(id));
    if (taken !== undefined) report(`so a shard is called ${taken}, like another member: rename one of them`);
    if (shards.some((id) => id.length > idLengthMax))
      report(`so the ID of a shard would exceed ${idLengthMax} characters: shorten the member's ID`);
    if (
      Math.max(
        ...(['client_port', 'peer_port', 'http_port'] as const).flatMap((field) => portsOf(member, field)),
      ) > 65_535
    )
      report('so a shard would need a port above 65535: choose lower ports');
  });
  if (members.length > membersMax) {
    const message = `has ${members.length} shards in total, but the limit is ${membersMax}: use fewer shards`;
    problems.push({ paths: [['members']], message });
  }
}

function shardIdsOf({ id, shards = 1 }: RawMember): string[] {
  return shards === 1 ? [] : Array.from({ length: shards }, (_, index) => shardId(id, index));
}
