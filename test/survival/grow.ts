/** Changes a cluster's membership with the operator commands while clients read and write. */

import { root } from '../../tools/command.ts';
import { checkoutOfRelease, previousCommit } from '../../tools/releases.ts';
import type { Campaign } from '../campaign/campaign.ts';
import { startCluster } from '../campaign/campaign-cluster.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { GrowingWorld } from './growing-world.ts';
import { replaceProgram } from './upgrade.ts';

export const grow: Campaign = {
  name: 'grow',
  describes:
    'adds, removes and replaces a node at 50% CPU load; measures the data moved and the effect on clients',
  defaults: { seconds: 10, keys: 20_000, nodes: 3 },
  async run(options) {
    await using cluster = await startCluster(options);
    await using world = await GrowingWorld.start(cluster, options);
    const { growing } = world;
    await world.see(() => growing.add());
    await world.see(() => growing.remove(growing.members[1] as RealNode));
    await world.see(() => {
      const lost = growing.members[1] as RealNode;
      return growing.replaceLost(lost, () => world.checked.lostDisk(lost));
    });
    return await world.end();
  },
};

const nodesMost = 9;
const nodesAtEnd = 3;
/** Use less load, because nine nodes share the cores that one node had. */
const partForNine = 0.1;

export const growResize: Campaign = {
  name: 'grow --resize',
  describes:
    'grows from one node to nine and shrinks to three, one node at a time and without restarts, until the first six are gone',
  defaults: { seconds: 1, keys: 1_000, nodes: 1 },
  async run(options) {
    await using cluster = await startCluster(options);
    await using world = await GrowingWorld.start(cluster, options, partForNine);
    const { growing } = world;
    while (growing.members.length < nodesMost) await world.see(() => growing.add());
    while (growing.members.length > nodesAtEnd)
      await world.see(() => growing.remove(growing.members[0] as RealNode));
    return await world.end('across all changes');
  },
};

export const growUpgraded: Campaign = {
  name: 'grow --upgrade',
  describes:
    'upgrades the previous release node by node, keeping its data and configuration, and then adds a node',
  defaults: { seconds: 5, keys: 5_000, nodes: 3 },
  async run(options) {
    const checkout = await checkoutOfRelease(previousCommit);
    await using cluster = await startCluster(options, { checkout, withFile: true });
    await using world = await GrowingWorld.start(cluster, options);
    for (const number of cluster.nodes.keys()) await replaceProgram(cluster, number, root, options.say);
    await world.see(() => world.growing.add());
    return await world.end();
  },
};
