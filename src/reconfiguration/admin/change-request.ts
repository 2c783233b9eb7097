/** Completes an operator's description of a membership change with what this node knows about the members. */

import { hasRegions, type MapMember, membersOf } from '../../core/cluster-map/cluster-map.ts';
import { machineEntryOf } from '../../core/cluster-map/shards.ts';
import type { NodeId } from '../../core/identity.ts';
import { byMachine } from '../../core/layout/machines.ts';
import type { ChangeRequest } from '../core/change-plan.ts';
import { type Rejection, rejected } from '../core/rejection.ts';
import type { ChangeSpec } from './administration.ts';
import { membersGivenUp, type RecoveryDependencies, withMembersOf } from './cluster-recovery.ts';

interface RequestDependencies extends RecoveryDependencies {
  readonly waitingNodes: { readonly list: readonly MapMember[] };
}

/** Leaves out the machines whose shards haven't all arrived, because no plan can add them yet. */
export function readyToAdd(waiting: readonly MapMember[]): readonly MapMember[] {
  return byMachine(waiting).filter(isWhole).flat();
}

function isWhole(shards: readonly [MapMember, ...MapMember[]]): boolean {
  return shards.length >= (shards[0].shards ?? 1);
}

/** Fills in the addresses, zones and weights that the new nodes reported. */
export function requestOf(
  deps: RequestDependencies,
  { add = [], replace = [], regionsLost, confirm: _, ...rest }: ChangeSpec,
): ChangeRequest | Rejection {
  const waiting = new Map<NodeId, MapMember>();
  const named = [...add, ...replace.map(([, by]) => by)];
  for (const shards of byMachine(deps.waitingNodes.list)) {
    const machine = memberOf(machineEntryOf(shards[0]));
    if (named.includes(machine.id) && !isWhole(shards)) {
      const reason = `only ${shards.length} of the ${machine.shards} shards of ${machine.id} are waiting to be added; try again in a few seconds, or read its log`;
      return rejected('state', reason);
    }
    waiting.set(machine.id, machine);
  }
  const missing = named.find((node) => !waiting.has(node));
  if (missing !== undefined) {
    const members = membersOf(deps.layout.map);
    const has = (name: NodeId): boolean => members.some(({ id, machine }) => id === name || machine === name);
    const isMember = has(missing);
    const done = replace.find(([old, by]) => by === missing && !has(old));
    if (isMember && done !== undefined)
      return rejected('request', `${missing} has already replaced ${done[0]}; there is nothing to do`);
    const reason = isMember
      ? `${missing} is already a member; start the new node with another ID`
      : `${missing} is not waiting to be added${waitingNodesText([...waiting.keys()])}; start it with --join and the address of a member`;
    return rejected('request', reason);
  }
  const find = (node: NodeId): MapMember => waiting.get(node) as MapMember;
  const lostRegions = regionsLost === true ? (rest.removeRegions ?? []) : [];
  const { map } = deps.layout;
  const removed = withMembersOf(map, [], rest.remove ?? []);
  const givenUp = hasRegions(map) ? [] : membersGivenUp(deps);
  const lowersCopies = removed.length > 0 && removed.every((id) => givenUp.includes(id));
  const declared = withMembersOf(map, lostRegions, rest.lost ?? []);
  const lost = lowersCopies ? [...new Set([...declared, ...removed])] : declared;
  return (
    aliveProblem(deps, lost) ?? {
      ...rest,
      ...(lost.length > 0 && { lost }),
      ...(lowersCopies && { lowersCopies }),
      ...(add.length > 0 && { add: add.map(find) }),
      ...(replace.length > 0 && { replace: replace.map(([member, by]) => [member, find(by)] as const) }),
    }
  );
}

/** Returns a rejection if any of these nodes is up. */
export function aliveProblem(deps: RecoveryDependencies, lost: readonly NodeId[]): Rejection | undefined {
  const { layout, handshakeOf } = deps;
  const alive = lost.find((node) => node === layout.self.id || handshakeOf(node) !== undefined);
  if (alive === undefined) return undefined;
  return rejected(
    'state',
    `${alive} is up, so it cannot be declared lost. Check the name, or omit --lost so that the node transfers its data`,
  );
}

/** Keeps only the fields that belong in the map. Others, such as free disk space, would change the plan's ID. */
function memberOf({
  id,
  host,
  clientPort,
  peerPort,
  httpPort,
  zone,
  weight,
  region,
  shards,
}: MapMember): MapMember {
  return {
    id,
    host,
    clientPort,
    peerPort,
    httpPort,
    zone,
    weight,
    ...(region !== undefined && { region }),
    ...(shards !== undefined && { shards }),
  };
}

function waitingNodesText(nodes: readonly NodeId[]): string {
  return nodes.length === 0 ? '' : ` (${nodes.join(', ')} ${nodes.length === 1 ? 'is' : 'are'})`;
}
