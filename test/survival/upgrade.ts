/**
 * Upgrades an earlier release node by node under load, rolls it back and upgrades it again. The simulator's checkers verify the
 * clients' history. From release 0.5.0 on, the load includes transfers, consistent reads and leases. From 0.6.0 on, one of
 * five or more members is down during the second upgrade.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { root } from '../../tools/command.ts';
import {
  checkoutOfRelease,
  type Release,
  releaseCommits,
  releases,
  releasesWithShards,
} from '../../tools/releases.ts';
import type { Campaign, CampaignOptions, Figure } from '../campaign/campaign.ts';
import { startCluster } from '../campaign/campaign-cluster.ts';
import { ChaosLoad, findingFigures } from '../chaos/chaos-load.ts';
import type { RealCluster } from '../support/clusters/real-cluster.ts';
import type { RealNode } from '../support/clusters/real-node.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { Loops } from '../support/loops.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { Bank } from './bank.ts';
import { LeasedKeys } from './leased-keys.ts';
import { changeWeight } from './node-faults.ts';

/** Few enough that an audit can be a joint read. */
const accounts = 16;
const pauseMs = 100;

export const upgrade: Campaign = {
  name: 'upgrade',
  describes: 'upgrades each earlier release node by node under load, rolls back, and upgrades again',
  defaults: { seconds: 5 },
  async run(options) {
    const figures: Figure[] = [];
    const all = (options.shards ?? 1) > 1 ? releasesWithShards : releases;
    for (const release of options.from === undefined ? all : [options.from]) {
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
  const buckets = hasMaps ? [linearizableBucket] : [];
  await using cluster = await startCluster(options, { checkout: released, buckets });
  await using load = new ChaosLoad(cluster.nodes, {
    random: new SeededRandom(options.seed),
    linearizable: hasMaps,
    membersChange: hasMaps,
    hasOlderNodes: true,
  });
  // Until the last node is upgraded, the cluster writes nothing that the earlier release can't read.
  const allButOne = options.nodes - 1;
  await load.startRound(1);
  // Earlier releases have no transactions, or their consistent reads can time out during an upgrade.
  const hasTransactions = releases.indexOf(release) >= releases.indexOf('0.5.0');
  await using transactions = hasTransactions ? await startTransactions(cluster, options) : undefined;
  if (hasMaps) {
    await changeWeight(cluster.node(0), 2);
    options.say(`release ${release} has changed the cluster map`);
  }
  await replaceAll(cluster, root, allButOne, options);
  await load.startRound(2);
  await replaceAll(cluster, released, allButOne, options);
  await load.startRound(3);
  const canSpareMember = options.nodes >= 5 && releases.indexOf(release) >= releases.indexOf('0.6.0');
  if (canSpareMember) await upgradeWithMemberDown(cluster, options);
  else await replaceAll(cluster, root, options.nodes, options);
  if (hasMaps) {
    await changeWeight(cluster.node(0), 1);
    options.say('this release has changed the cluster map');
  }
  const totals = (await transactions?.finish()) ?? [];
  return [...findingFigures(await load.check(options.say), load.counts), ...totals];
}

async function startTransactions(
  { nodes }: RealCluster,
  { seed }: CampaignOptions,
): Promise<AsyncDisposable & { finish(): Promise<Figure[]> }> {
  const random = new SeededRandom(seed);
  const bank = new Bank(nodes, accounts, random);
  const leases = new LeasedKeys(nodes, random);
  await bank.open();
  const steps = [() => bank.audit(), () => bank.transfer(), () => leases.holdOne()];
  const loops = new Loops(2 * steps.length, async (loop) => {
    await steps[loop % steps.length]?.();
    await sleep(pauseMs);
  });
  return {
    async finish() {
      await loops.stop();
      return [...(await bank.figures()), ...leases.figures()];
    },
    [Symbol.asyncDispose]: () => loops.stop(),
  };
}

/** Restarts the first `count` nodes with a different checkout, one at a time. */
async function replaceAll(
  cluster: RealCluster,
  checkout: string,
  count: number,
  { seconds, say }: CampaignOptions,
): Promise<void> {
  for (let number = 0; number < count; number++) {
    await replaceProgram(cluster, number, checkout, say);
    await sleep((seconds * 1000) / count);
  }
}

/** The last member is down while the others are upgraded, and first returns with the earlier release. */
async function upgradeWithMemberDown(
  cluster: RealCluster,
  { nodes, seconds, say }: CampaignOptions,
): Promise<void> {
  const absent = cluster.node(nodes - 1);
  await absent.kill('SIGKILL');
  for (const node of cluster.nodes.filter((other) => other !== absent)) {
    await restartFrom(node, root);
    await node.ready();
    say(`${node.id} runs this release while ${absent.id} is down`);
    await sleep((seconds * 1000) / nodes);
  }
  absent.start();
  await cluster.ready();
  await replaceProgram(cluster, nodes - 1, root, say);
}

async function restartFrom(node: RealNode, checkout: string): Promise<void> {
  const code = await node.kill('SIGTERM');
  if (code !== 0) throw new Error(`${node.id} exited with ${code}:\n${node.log}`);
  node.runsFrom(checkout);
  node.start();
}

/** Stops a node, starts it from a different checkout and waits for it, as an operator would. */
export async function replaceProgram(
  cluster: RealCluster,
  number: number,
  checkout: string,
  say: (line: string) => void,
): Promise<void> {
  const node = cluster.node(number);
  await restartFrom(node, checkout);
  await cluster.ready();
  say(`${node.id} runs ${checkout === root ? 'this release' : 'the earlier release'}`);
}
