/**
 * Selects the peers that a node monitors directly. In a large cluster, these are its nearest neighbors in
 * both directions on a ring of hashed node IDs. Monitoring is therefore symmetric. Neighbors share most of
 * their peers, which can serve as indirect probers. A node that joins or leaves affects only the nodes near
 * it.
 *
 * With regions, each region has its own ring, and a node also monitors a few nodes in every other region.
 */

import { machineOf } from '../../core/layout/machines.ts';
import type { RegionOfNode } from './peer-regions.ts';

/**
 * The number of peers that a node monitors in each other region. If two regions differ in size, nodes in the
 * smaller one monitor more peers, so that monitoring stays symmetric.
 */
const remoteWatched = 4;

/**
 * Returns the sorted list of peers to monitor. In a cluster of at most 2 * `watchedMax` members, a node
 * monitors every peer. In a larger cluster, it monitors `watchedMax` neighbors. With regions, a larger
 * cluster applies this rule within each region, and adds a few remote peers.
 */
export function watchedSubset(
  self: string,
  members: readonly string[],
  watchedMax: number,
  regionOf?: RegionOfNode,
): readonly string[] {
  const others = members.filter((node) => node !== self);
  if (others.length < 2 * watchedMax) return others.sort();
  if (regionOf?.(self) !== undefined) {
    const regions = Map.groupBy(members, regionOf);
    const local = regions.get(regionOf(self)) ?? [];
    return [...regions.values()]
      .flatMap((nodes) =>
        nodes === local ? watchedSubset(self, local, watchedMax) : remoteSubset(self, local, nodes),
      )
      .sort();
  }
  const circle = circleOf(members);
  const own = circle.indexOf(self);
  const watched: string[] = [];
  for (let step = 1; step <= watchedMax / 2; step++) {
    for (const at of [own + step, own - step]) {
      const neighbour = circle[(at + circle.length) % circle.length];
      if (neighbour !== undefined) watched.push(neighbour);
    }
  }
  return watched.sort();
}

/** With this many other clocks, a majority remains if one is wrong and another is unreachable. */
const clockMachinesMin = 4;

/**
 * Returns the further peers whose clocks a node must measure. A shard's neighbors may all be on one or two large machines, whose clocks
 * are too few to overrule a wrong one.
 */
export function clockPeers<Member extends Parameters<typeof machineOf>[0]>(
  self: Member,
  others: readonly Member[],
  watched: readonly Member[],
): readonly Member[] {
  const known = new Set([self, ...watched].map(machineOf));
  const unknown = Map.groupBy(
    others.filter((member) => !known.has(machineOf(member))),
    machineOf,
  );
  // Each node starts at another place, to spread the load.
  const place = placeOf(self.id);
  const machines = [...unknown.values()];
  const length = Math.max(0, Math.min(machines.length, clockMachinesMin + 1 - known.size));
  return Array.from({ length }, (_, at) => {
    const shards = machines[(place + at) % machines.length] as Member[];
    return shards[place % shards.length] as Member;
  });
}

/** Pairs each node of the larger region with consecutive nodes at the same relative position on the smaller region's ring. */
function remoteSubset(self: string, local: readonly string[], remote: readonly string[]): readonly string[] {
  const [here, there] = [circleOf(local), circleOf(remote)];
  const own = here.indexOf(self);
  // If the sizes are equal, both regions must still agree on which one counts as the larger.
  const isLarger =
    here.length === there.length ? (here[0] as string) < (there[0] as string) : here.length > there.length;
  const [large, small] = isLarger ? [here.length, there.length] : [there.length, here.length];
  const arePaired = (inLarge: number, inSmall: number): boolean =>
    (inSmall - Math.floor((inLarge * small) / large) + small) % small < remoteWatched;
  return there.filter((_, at) => (isLarger ? arePaired(own, at) : arePaired(at, own)));
}

function circleOf(members: readonly string[]): readonly string[] {
  return members
    .map((node) => ({ node, place: placeOf(node) }))
    .sort((a, b) => a.place - b.place || (a.node < b.node ? -1 : 1))
    .map(({ node }) => node);
}

/**
 * 32-bit FNV-1a with a final mixing step. Without that step, names that differ only in their suffix would be adjacent on the ring.
 */
function placeOf(name: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < name.length; i++) hash = Math.imul(hash ^ name.charCodeAt(i), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
