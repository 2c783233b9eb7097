/** The members of a cluster change while clients read and write, as operators change them. */

import { checkoutOfRelease, type Release, releaseCommits, releases } from '../../tools/releases.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import type { Campaign } from './campaign.ts';
import { GrowingWorld } from './growing-world.ts';
import { SurvivalCluster } from './survival-cluster.ts';
import { present, replaceProgram } from './upgrade.ts';

export const grow: Campaign = {
  name: 'grow',
  describes:
    'while clients keep half of the processors busy, a node joins, one leaves, and one is lost and replaced: what moves, and what clients notice',
  defaults: { seconds: 10, keys: 20_000, rounds: 1, nodes: 3 },
  async run(options) {
    await using cluster = await SurvivalCluster.start(options);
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
/** Nine nodes share the processors that one had. */
const partForNine = 0.1;

export const growResize: Campaign = {
  name: 'grow --resize',
  describes:
    'from one node to nine and back to three, one by one, until none of the first six is left; nobody restarts',
  defaults: { seconds: 1, keys: 1_000, rounds: 1, nodes: 1 },
  async run(options) {
    await using cluster = await SurvivalCluster.start(options);
    await using world = await GrowingWorld.start(cluster, options, partForNine);
    const { growing } = world;
    while (growing.members.length < nodesMost) await world.see(() => growing.add());
    while (growing.members.length > nodesAtEnd)
      await world.see(() => growing.remove(growing.members[0] as RealNode));
    return await world.end('of all changes');
  },
};

export const growUpgraded: Campaign = {
  name: 'grow --upgrade',
  describes:
    'a cluster of an earlier release is upgraded node by node, with its data and its file, and grows by one node',
  defaults: { seconds: 5, keys: 5_000, rounds: 1, nodes: 3 },
  async run(options) {
    const checkout = await checkoutOfRelease(releaseCommits[options.from ?? (releases.at(-1) as Release)]);
    await using cluster = await SurvivalCluster.start({ ...options, checkout, withFile: true });
    await using world = await GrowingWorld.start(cluster, options);
    for (const number of cluster.nodes.keys()) await replaceProgram(cluster, number, present, options.say);
    await world.see(() => world.growing.add());
    return await world.end();
  },
};
