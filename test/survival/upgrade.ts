/**
 * Upgrades an earlier release node by node under load, rolls it back and upgrades it again. The simulator's checkers verify the
 * clients' history.
 */

import { fileURLToPath } from 'node:url';
import { checkoutOfRelease, type Release, releaseCommits, releases } from '../../tools/releases.ts';
import { CHAOS_CLUSTER_ID } from '../chaos/chaos-cluster.ts';
import { ChaosLoad } from '../chaos/chaos-load.ts';
import { pause } from '../chaos/program.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { atLeast, atMost, type Campaign, type CampaignOptions, type Figure, shown } from './campaign.ts';
import { changeWeight, startLinearizable } from './linearizable-cluster.ts';
import { SurvivalCluster } from './survival-cluster.ts';

/** The root of this checkout. */
export const present: string = fileURLToPath(new URL('../..', import.meta.url));
const startWithinMs = 120_000;

export const upgrade: Campaign = {
  name: 'upgrade',
  describes: 'upgrades each earlier release node by node under load, rolls back, and upgrades again',
  defaults: { seconds: 5, keys: 0, rounds: 1 },
  async run(options) {
    const figures: Figure[] = [];
    for (const release of options.from === undefined ? releases : [options.from]) {
      options.say(`starting a cluster of release ${release}`);
      const measured = await upgradeFrom(release, options);
      figures.push(...measured.map((figure) => ({ ...figure, what: `from ${release}: ${figure.what}` })));
    }
    return figures;
  },
};

async function upgradeFrom(release: Release, options: CampaignOptions): Promise<readonly Figure[]> {
  const released = await checkoutOfRelease(releaseCommits[release]);
  // Release 0.1.0 has neither cluster maps nor linearizable buckets.
  const hasMaps = release !== '0.1.0';
  const clusterOptions = { ...options, checkout: released };
  await using cluster = await (hasMaps
    ? startLinearizable(clusterOptions)
    : SurvivalCluster.start(clusterOptions));
  const load = new ChaosLoad(cluster.nodes, {
    clusterId: CHAOS_CLUSTER_ID,
    random: new SeededRandom(options.seed),
    linearizable: hasMaps,
    membersChange: hasMaps,
  });
  // Until the last node is upgraded, the cluster writes nothing that the earlier release can't read.
  const allButOne = options.nodes - 1;
  try {
    await load.startRound(1);
    if (hasMaps) {
      await changeWeight(cluster.node(0), 2);
      options.say(`release ${release} has changed the cluster map`);
    }
    await replaceAll(cluster, present, allButOne, options);
    await load.startRound(2);
    await replaceAll(cluster, released, allButOne, options);
    await load.startRound(3);
    await replaceAll(cluster, present, options.nodes, options);
    if (hasMaps) {
      await changeWeight(cluster.node(0), 1);
      options.say('this release has changed the cluster map');
    }
  } finally {
    await load.stop();
  }
  const { lost, untrue, other } = await load.check();
  for (const finding of [...lost, ...untrue, ...other]) options.say(finding);
  return figuresOf(load, { lost, untrue, other });
}

/** Restarts the first `count` nodes with a different checkout, one at a time. */
async function replaceAll(
  cluster: SurvivalCluster,
  checkout: string,
  count: number,
  { seconds, say }: CampaignOptions,
): Promise<void> {
  for (let number = 0; number < count; number++) {
    await replaceProgram(cluster, number, checkout, say);
    await pause((seconds * 1000) / count);
  }
}

/** Stops a node, starts it from a different checkout and waits for it, as an operator would. */
export async function replaceProgram(
  cluster: SurvivalCluster,
  number: number,
  checkout: string,
  say: (line: string) => void,
): Promise<void> {
  const node = cluster.node(number);
  const code = await node.kill('SIGTERM');
  if (code !== 0) throw new Error(`${node.id} exited with ${code}:\n${node.log}`);
  node.runsFrom(checkout);
  cluster.chaos.start(number);
  await node.ready(startWithinMs);
  await cluster.allUp(startWithinMs);
  say(`${node.id} runs ${checkout === present ? 'this release' : 'the earlier release'}`);
}

function figuresOf(
  load: ChaosLoad,
  { lost, untrue, other }: { readonly [Kind in 'lost' | 'untrue' | 'other']: readonly string[] },
): readonly Figure[] {
  const { acknowledged, unknown, notApplied, readsDone, readsFailed } = load.counts;
  return [
    atLeast('writes acknowledged', acknowledged, 100, ''),
    atLeast('successful reads', readsDone, 100, ''),
    atMost('acknowledged writes lost', lost.length, 0, '', 0),
    atMost('errors with an incorrect outcome', untrue.length, 0, '', 0),
    atMost('other violations', other.length, 0, '', 0),
    shown('writes with unknown outcome', unknown),
    shown('writes rejected and not applied', notApplied),
    shown('failed reads', readsFailed),
  ];
}
