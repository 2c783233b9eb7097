import { allAcceptors } from '../../../src/core/cluster-map/acceptor-groups.ts';
import type { LinearizableRecord } from '../../../src/core/linearizable/linearizable-record.ts';
import { type Asking, floorOf, latestState, settle } from '../../../src/linearizable/core/key-agreement.ts';
import {
  collectDeletion,
  isCollectable,
  repairRecord,
  rewriteRecord,
} from '../../../src/linearizable/core/key-maintenance.ts';
import type { Leadership, LedKey } from '../../../src/linearizable/core/leadership.ts';
import type { Clients } from './clients.ts';
import { lead } from './leader.ts';
import type { Message, Node, World } from './world.ts';

/** Makes the leader collect the key's tombstone, if it has one. */
export function collect(world: World, node: Node, clients: Clients): void {
  if (node.lead === undefined) return;
  const mayCollect = (present: Leadership, deletion: LinearizableRecord): boolean => {
    const isLater =
      isCollectable(deletion, present) ||
      (world.bug === 'collected-in-its-own-round' && deletion.stamp !== 0 && deletion.value === undefined);
    const isSettled = world.layoutOf(node).step === 'settled' || world.bug === 'collection-goes-on';
    return isLater && isSettled && !clients.hasWritesInFlight;
  };
  lead(
    world,
    node,
    (present, key) => collectDeletion(present, key, (deletion) => mayCollect(present, deletion)),
    () => undefined,
  );
}

/** Ensures that both replica sets hold the key during the joint phase. */
export function handOver(world: World, node: Node): void {
  const { number, step } = world.layoutOf(node);
  if (step !== 'joint') return;
  if (world.bug === 'switch-without-a-sweep') {
    world.swept = number;
    return;
  }
  lead(world, node, transferKey, (isDone) => {
    if (isDone === true && world.layoutOf(node).number === number) world.swept = number;
  });
}

/** Sends an acceptor's record to another node, as repairs and hints do. */
export function repair(world: World, node: Node, to: Node): void {
  const { record, layout } = node.held;
  if (record === undefined) return;
  world.send({
    ...{ kind: 'call', from: node, process: node.process, to, store: to.held.store, layout },
    ...{
      call: { kind: 'copy', stamp: record.stamp, roundsFrom: 0 },
      record,
      wait: undefined,
      isForced: false,
    },
  });
}

/** Repairs acceptors that lack the record. In the copy phase, the leader can't query the new ones, so it always rewrites. */
export function repairAll(world: World, node: Node): void {
  if (node.lead === undefined) return;
  const isCopying = world.layoutOf(node).step === 'copy';
  lead(world, node, isCopying ? (led, key) => rewriteRecord(led, key) : repairRecord, () => undefined);
}

/** Picks a random acceptor from the node's layout, or a node that is copying from those acceptors. */
export function anyAcceptor(world: World, node: Node): Node | undefined {
  const { step, groups } = world.layoutOf(node);
  if (step === 'copy' && world.random.percent(50)) return world.nodes[world.random.pick(world.wanted)];
  return world.nodeWith(world.random.pick(allAcceptors(groups)));
}

export function report(world: World, { held }: Node): void {
  const { store: acceptor, corruptionId } = held;
  if (corruptionId > 0)
    world.send({ kind: 'damage', to: world.random.pick(world.nodes), acceptor, corruptionId });
}

export function mend(
  world: World,
  { to, acceptor, corruptionId }: Extract<Message, { readonly kind: 'damage' }>,
): void {
  lead(
    world,
    to,
    (present, key) => rewriteRecord(present, key, { acceptor, corruptionId }),
    () => undefined,
  );
}

/**
 * Runs in the joint phase of a membership change. Ensures that a majority of the old acceptors and a majority of the new acceptors
 * hold the key and the partition's revision floor. Once that is true for every key, the new acceptors can take over.
 */
function* transferKey(lead: Leadership, key: LedKey): Asking<boolean> {
  const state = yield* latestState(lead, key);
  if (state === undefined || (yield* settle(lead, key, state)) === undefined) return false;
  // Read the revision floor last, because an acceptor may have collected tombstones and raised its floor since the key was read.
  const shown = yield { kind: 'read' };
  if (shown === undefined) return false;
  return (yield { kind: 'raise-floor', floor: floorOf(shown) }) !== undefined;
}
