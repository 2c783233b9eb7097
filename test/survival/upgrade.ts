/**
 * Upgrades a cluster of the previous release node by node under load, rolls it back and upgrades it again. The simulator's checkers
 * verify one group of clients, and an application with the client library must see no failed call. A cluster that an older release
 * has founded keeps its old storage format until the upgrade, so its load has no linearizable keys or transactions.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { newestFormat } from '../../src/core/format-numbers.ts';
import { SERVER_EXIT } from '../../src/toolkit/exit-code.ts';
import { root } from '../../tools/command.ts';
import {
  checkoutOfRelease,
  previousCommit,
  previousRelease,
  type Release,
  releaseCommits,
} from '../../tools/releases.ts';
import { atLeast, type Campaign, type CampaignOptions, type Figure, none } from '../campaign/campaign.ts';
import { startCluster } from '../campaign/campaign-cluster.ts';
import { ChaosLoad, findingFigures } from '../chaos/chaos-load.ts';
import type { RealCluster } from '../support/clusters/real-cluster.ts';
import type { RealNode } from '../support/clusters/real-node.ts';
import { StrictLoad } from '../support/clusters/strict-load.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { Loops } from '../support/loops.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { Bank } from './bank.ts';
import { LeasedKeys } from './leased-keys.ts';
import { changeWeight } from './node-faults.ts';

/** Few enough that an audit can be a joint read. */
const accounts = 16;
const pauseMs = 100;
const adoption = 'upgrading the store to storage format';

export const upgrade: Campaign = {
  name: 'upgrade',
  describes: 'upgrades the previous release node by node under load, rolls back, and upgrades again',
  defaults: { seconds: 5 },
  async run(options) {
    const figures: Figure[] = [];
    const all: readonly Release[] =
      (options.shards ?? 1) > 1 ? [previousRelease] : [previousRelease, '0.1.0'];
    for (const release of options.from === undefined ? all : [options.from]) {
      options.say(`starting a cluster of release ${release}`);
      const measured = await upgradeFrom(release, options);
      figures.push(
        ...measured.map((figure) => ({ ...figure, what: `founded by ${release}: ${figure.what}` })),
      );
    }
    return figures;
  },
};

async function upgradeFrom(founder: Release, options: CampaignOptions): Promise<readonly Figure[]> {
  const { nodes, say } = options;
  const previous = await checkoutOfRelease(previousCommit);
  const isNew = founder === previousRelease;
  await using cluster = await startCluster(options, {
    checkout: await checkoutOfRelease(releaseCommits[founder]),
    buckets: isNew ? [linearizableBucket] : [],
  });
  if (!isNew) await replaceAll(cluster, previous, nodes, options);
  await using load = new ChaosLoad(cluster.nodes, {
    random: new SeededRandom(options.seed),
    pauseMs,
    linearizable: isNew,
    membersChange: true,
  });
  const startApplication = (): StrictLoad =>
    new StrictLoad(
      cluster.nodes.map(({ address }) => address),
      isNew ? { linearizable: linearizableBucket.name } : {},
    );
  // With one member down, each restart costs some keys their quorum, so the application starts only afterward.
  const hasMemberDown = isNew && nodes >= 5;
  await using early = hasMemberDown ? undefined : startApplication();
  // The checked clients send TTLs and touches, for which the previous release would leave an old format. They start in the next round.
  if (isNew) await load.startRound(1);
  await using transactions = isNew ? await startTransactions(cluster, options) : undefined;
  if (isNew) await changeWeight(cluster.node(0), 2);
  await early?.progress();
  const adoptions = cluster.nodes.filter(({ log }) => log.includes(adoption)).length;

  // A rollback is possible until the last node is upgraded.
  if (hasMemberDown) await upgradeWithMemberDown(cluster, options);
  else await replaceAll(cluster, root, nodes - 1, options);
  await using application = early ?? startApplication();
  await load.startRound(2);
  await replaceAll(cluster, previous, nodes - 1, options);
  await load.startRound(3);
  await replaceAll(cluster, root, nodes, options);
  load.upgraded();
  for (const node of cluster.nodes) await node.logged(`${adoption} ${newestFormat}`);

  const first = cluster.node(0);
  await restartFrom(first, previous);
  const isRejected =
    (await first.exited) === SERVER_EXIT.storage && first.log.includes(`has storage format ${newestFormat}`);
  first.runsFrom(root);
  first.start();
  await cluster.ready();
  await changeWeight(first, isNew ? 1 : 2);
  say('this release has changed the cluster map');

  await application.finish();
  const totals = (await transactions?.finish()) ?? [];
  return [
    ...(isNew ? [] : [none('nodes that left their old format before the upgrade', adoptions)]),
    atLeast(`starts of ${previousRelease} rejected by format ${newestFormat}`, Number(isRejected), 1),
    atLeast('keys of the application, with no failed call', application.keyCount, 1),
    ...findingFigures(await load.check(say), load.counts),
    ...totals,
  ];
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

/** The last member is down while the others are upgraded, and returns with the previous release. */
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
  say(`${node.id} runs ${checkout === root ? 'this release' : 'the previous release'}`);
}
