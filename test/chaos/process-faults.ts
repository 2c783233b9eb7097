/** Process faults: kills and pauses. */

import type { RealNode } from '../support/clusters/real-cluster.ts';
import { pickSome } from './chance.ts';
import type { FaultKind, FaultWorld } from './fault-kinds.ts';

export const processFaults: readonly FaultKind[] = [
  {
    name: 'kill-one',
    killsOne: true,
    describes: 'kill -9 of one node, which stays down until the fault ends',
    async inject(world) {
      const victim = world.random.pick(world.cluster.nodes);
      await world.kill(victim);
      await world.sleep(world.faultMs);
      return async () => victim.start();
    },
  },
  {
    name: 'kill-in-turn',
    killsOne: true,
    describes: 'kill -9 of one node at a time, each restarted within 3 s',
    async inject(world) {
      while (!world.over()) {
        const victim = world.random.pick(world.cluster.nodes);
        await world.kill(victim);
        await world.sleep(world.random.between(0, 3_000));
        victim.start();
        await world.sleep(world.random.between(500, 4_000));
      }
      return async () => {};
    },
  },
  {
    name: 'kill-all',
    describes: 'repeated kill -9 and restart of all nodes at once',
    async inject(world) {
      for (;;) {
        await world.sleep(world.random.between(2_000, 8_000));
        world.notify('kill -9 of all nodes');
        await Promise.all(world.cluster.nodes.map((node) => node.kill('SIGKILL')));
        if (world.over()) break;
        for (const node of world.cluster.nodes) node.start();
      }
      return async () => {
        for (const node of world.cluster.nodes) node.start();
      };
    },
  },
  {
    name: 'pause',
    describes: 'repeated SIGSTOP of one or two nodes for 1 to 10 s, followed by SIGCONT',
    inject: pauseInTurn,
  },
];

async function pauseInTurn(world: FaultWorld): Promise<() => Promise<void>> {
  let stopped: readonly RealNode[] = [];
  const go = (): void => {
    for (const node of stopped) node.signal('SIGCONT');
  };
  for (;;) {
    stopped = pickSome(world.cluster.nodes, world.random.between(1, 2), world.random);
    const ms = world.random.between(1_000, 10_000);
    world.notify(`SIGSTOP of ${stopped.map(({ id }) => id).join(' and ')} for ${ms} ms`);
    for (const node of stopped) node.signal('SIGSTOP');
    await world.sleep(ms);
    if (world.over()) break;
    go();
    await world.sleep(world.random.between(0, 2_000));
  }
  return async () => go();
}
