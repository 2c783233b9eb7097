import { quorumOf } from '../../../src/core/consistency-level.ts';
import type { NodeId } from '../../../src/core/identity.ts';
import type { ClusterMap, Owners, VoterEntry } from './cluster-map.ts';
import { crash } from './faults.ts';
import { isUsable, type Node, type World } from './world.ts';

const changesMax = 3;
/** Fewer nodes would leave too few choices of replicas. */
const nodesMin = 5;

/** Returns `undefined` if the map should not change yet. */
export function nextMap(world: World, map: ClusterMap): ClusterMap | undefined {
  const { random, bug } = world;
  const { owners, next } = map;
  const follow = (
    step: ClusterMap['step'],
    now: readonly Owners[],
    then?: readonly Owners[],
  ): ClusterMap => ({
    number: map.number + 1,
    step,
    owners: now,
    next: then,
    deciders: nextVoters(world, map, now),
    settled: step === 'settled' ? settledHints(world) : map.settled,
  });
  if (next === undefined) {
    if (world.changes >= changesMax || !random.percent(40)) return undefined;
    const planned = planOwners(world, owners);
    return bug === 'naive-change' ? follow('settled', planned) : follow('copy', owners, planned);
  }
  if (map.step === 'copy') {
    // An operator occasionally aborts the change.
    if (random.percent(4)) return follow('settled', owners);
    return random.percent(50) ? follow('joint', owners, next) : undefined;
  }
  if (haveFinished(world, map, next) && random.percent(50)) return follow('settled', next);
  return random.percent(4) ? follow('copy', owners, next) : undefined;
}

/** Returns the hint progress that each node reports when a change finishes. */
function settledHints({ nodes, bug }: World): ClusterMap['settled'] {
  const settledOf = ({ epoch, hints }: Node): number =>
    bug === 'kept-hints-ignored' ? epoch : Math.min(epoch, ...hints.map((hint) => hint.epoch - 1));
  return new Map(nodes.map((node) => [node.id, settledOf(node)]));
}

/** Returns true if enough new replicas have finished anti-entropy under this map. */
function haveFinished(world: World, map: ClusterMap, next: readonly Owners[]): boolean {
  const { bug, mayLoseDisk } = world;
  const since = bug === 'early-comparison' ? map.number - 1 : map.number;
  return next.every((owners, key) => {
    const finished = owners
      .map((id) => world.node(id))
      .filter((owner) => !owner.hasLostDisk && (owner.finished[key] as number) >= since).length;
    if (bug === 'one-finished') return finished >= 1;
    return finished >= (mayLoseDisk || bug === 'quorum-finished' ? quorumOf(owners.length) : owners.length);
  });
}

/** Chooses each key's replicas after the change, preferring nodes that don't hold the key yet. */
function planOwners(world: World, present: readonly Owners[]): readonly Owners[] {
  const { random } = world;
  const usable = world.nodes.filter(isUsable).map(({ id }) => id);
  const leaving = random.percent(40) ? random.pick(usable) : undefined;
  const staying = usable.filter((id) => id !== leaving);
  return present.map((owners) => {
    const wanted = random.percent(70) ? owners.length : random.pick([1, 2, 3, 5]);
    const kept = world
      .shuffled(owners.filter((id) => staying.includes(id)))
      .slice(0, random.pick([0, 0, 1, 1, 2, 3]));
    const others = world.shuffled(staying.filter((id) => !kept.includes(id)));
    const strangers = others.filter((id) => !owners.includes(id));
    const former = others.filter((id) => owners.includes(id));
    return [...kept, ...strangers, ...former].slice(0, Math.min(wanted, staying.length));
  });
}

/** Usually picks current voters that hold keys, since other nodes may leave. Sometimes picks any node, even with a new disk. */
function nextVoters(
  world: World,
  { deciders: voters }: ClusterMap,
  owners: readonly Owners[],
): readonly VoterEntry[] {
  const owning = new Set<NodeId>(owners.flat());
  const rank = ({ id, store }: Node): number => {
    if (world.random.percent(10)) return 3;
    const votes = voters.some((voter) => voter.node === id && voter.store === store);
    return (owning.has(id) ? 2 : 0) + (votes ? 1 : 0);
  };
  return world
    .shuffled(world.nodes.filter(({ state }) => state !== 'left'))
    .map((node) => ({ node, rank: rank(node) }))
    .sort((a, b) => b.rank - a.rank)
    .slice(0, voters.length)
    .map(({ node: { id, store } }) => ({ node: id, store }));
}

/** Shuts down a node that is no longer in the map, once it has transferred all its data. */
export function leave(world: World, node: Node): void {
  const { id, map, records, hints } = node;
  if (map.number < 2 || map.step !== 'settled' || map !== world.newestMap) return;
  if (map.owners.some((owners) => owners.includes(id))) return;
  if (map.deciders.some((voter) => voter.node === id)) return;
  if (records.some(({ seen }) => seen !== 0)) return;
  if (hints.length > 0 && world.bug !== 'leaves-with-hints') return;
  if (world.nodes.filter(isUsable).length <= nodesMin) return;
  world.trace?.(`${id} leaves`);
  crash(world, node);
  node.state = 'left';
}
