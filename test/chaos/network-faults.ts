/** Network partitions and packet loss. Packet loss requires namespaces. Clients can always reach every node. */

import { split } from './chance.ts';
import type { FaultKind, FaultWorld } from './fault-kinds.ts';
import { NamespaceNetwork } from './namespaces.ts';
import { allLinks, linksBetween } from './network.ts';

export const networkFaults: readonly FaultKind[] = [
  {
    name: 'partition',
    describes: 'one or two nodes are partitioned from the rest',
    async inject(world) {
      const [few, many] = groups(world);
      world.notify(`${named(few)} | ${named(many)}`);
      await world.network.cut([...linksBetween(few, many), ...linksBetween(many, few)]);
      await world.sleep(world.faultMs);
      return () => world.network.heal();
    },
  },
  {
    name: 'partition-one-way',
    describes: 'packets from some nodes to the rest are dropped, but the reverse direction works',
    async inject(world) {
      const [few, many] = groups(world);
      const [from, to] = world.random.percent(50) ? [few, many] : [many, few];
      world.notify(`${named(from)} -x-> ${named(to)}`);
      await world.network.cut(linksBetween(from, to));
      await world.sleep(world.faultMs);
      return () => world.network.heal();
    },
  },
  {
    name: 'partition-moving',
    describes: 'a new partition every 1 to 5 s (two-way, one-way or single links), with no pause in between',
    async inject(world) {
      while (!world.over()) {
        const [few, many] = groups(world);
        const one = linksBetween(few, many);
        const draw = world.random.below(3);
        const some = allLinks(world.cluster.nodes.length).filter(() => world.random.percent(30));
        await world.network.cut(draw === 0 ? one : draw === 1 ? [...one, ...linksBetween(many, few)] : some);
        world.notify(
          draw === 2
            ? `${some.length} links cut`
            : `${named(few)} ${draw === 0 ? '-x->' : '|'} ${named(many)}`,
        );
        await world.sleep(world.random.between(1_000, 5_000));
      }
      return () => world.network.heal();
    },
  },
  {
    network: 'namespaces',
    name: 'packet-loss',
    describes: '5% to 40% of the packets between nodes are dropped',
    async inject(world) {
      const { network } = world;
      if (!(network instanceof NamespaceNetwork)) throw new Error('packet loss requires network namespaces');
      while (!world.over()) {
        const percent = world.random.between(5, 40);
        world.notify(`dropping ${percent}% of packets`);
        await network.lose(allLinks(world.cluster.nodes.length), percent);
        await world.sleep(world.random.between(2_000, 8_000));
      }
      return () => network.heal();
    },
  },
];

function groups(world: FaultWorld): readonly [readonly number[], readonly number[]] {
  return split([...world.cluster.nodes.keys()], world.random);
}

function named(group: readonly number[]): string {
  return group.map((number) => `n${number + 1}`).join(' ');
}
