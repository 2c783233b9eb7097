/**
 * Converts between machines, as operators describe them, and their shards, which are the members of the cluster. A machine keeps its
 * client and HTTP ports for itself, and its shards use the ports that follow. The shards' peer ports start at the machine's, so a
 * joining node can use that address.
 */

import { type NodeId, nodeId } from '../identity.ts';
import { byMachine, shardId, shardIndexOf } from '../layout/machines.ts';
import type { ClusterMap, MapMember } from './cluster-map.ts';

/** Returns a machine's members. A machine without shards is its own only member. */
export function shardsOf<Member extends MapMember>(machine: Member): Member[] {
  const { id, shards, clientPort, peerPort, httpPort } = machine;
  if (shards === undefined) return [machine];
  return Array.from({ length: shards }, (_, index) => ({
    ...machine,
    id: shardId(id, index),
    machine: id,
    clientPort: clientPort + 1 + index,
    peerPort: peerPort + index,
    httpPort: httpPort + 1 + index,
  }));
}

/** The inverse of `shardsOf`. Any shard describes its whole machine. */
export function machineEntryOf(member: MapMember): MapMember {
  const { machine, ...entry } = member;
  if (machine === undefined) return member;
  const index = shardIndexOf(member);
  return {
    ...entry,
    id: nodeId(machine),
    clientPort: member.clientPort - 1 - index,
    peerPort: member.peerPort - index,
    httpPort: member.httpPort - 1 - index,
  };
}

/** Returns one entry for each machine, as in a configuration file. */
export function machineEntries(members: readonly MapMember[]): MapMember[] {
  return byMachine(members).map(([first]) => machineEntryOf(first));
}

/** Replaces the names of machines with the IDs of their shards, and keeps all other names. */
export function shardsNamed(members: readonly MapMember[], names: readonly NodeId[]): NodeId[] {
  return names.flatMap((name) => {
    const shards = members.filter(({ machine }) => machine === name);
    return shards.length === 0 ? name : shards.map(({ id }) => id);
  });
}

export function hasShards({ present, change }: Pick<ClusterMap, 'present' | 'change'>): boolean {
  return [...present.members, ...(change?.other.members ?? [])].some(({ machine }) => machine !== undefined);
}

/** Returns an error message if a node's configuration and the cluster map disagree about its shards. */
export function shardsProblem(configured: MapMember, mapped: MapMember): string | undefined {
  if (configured.machine === mapped.machine && configured.shards === mapped.shards) return undefined;
  const text = ({ id, machine, shards }: MapMember): string =>
    machine === undefined ? `${id} is a node without shards` : `${machine} has ${shards} shards`;
  return (
    `in the cluster, ${text(mapped)}, but in this configuration, ${text(configured)}. Undo the change. To use another number of ` +
    'shards, start a machine with a new ID and run "kindred cluster plan --replace"'
  );
}
