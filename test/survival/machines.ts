/** Campaigns for machines with shards. */

import { setTimeout as sleep } from 'node:timers/promises';
import {
  atLeast,
  type Campaign,
  type CampaignOptions,
  type Figure,
  none,
  sayViolations,
  shown,
  speedTarget,
} from '../campaign/campaign.ts';
import { startCluster } from '../campaign/campaign-cluster.ts';
import { ChaosLoad, findingFigures } from '../chaos/chaos-load.ts';
import { inspectMachine } from '../chaos/machine.ts';
import { NamespaceNetwork } from '../chaos/namespaces.ts';
import type { RealCluster, RealNode } from '../support/clusters/real-cluster.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { GrowingCluster } from './growing-cluster.ts';
import { startClients } from './library-client.ts';
import { isolated, killed, paused, suffer } from './node-faults.ts';
import { offeredPerSecond, PacedCallers } from './paced-callers.ts';

const shards = 2;
const checkedPauseMs = 200;
const warmUpMs = 3_000;
const frozenPercentMin = 80;

export const machines: Campaign = {
  name: 'machines',
  describes:
    'freezes, kills, cuts off and replaces whole machines of two shards; a client must keep 80% of its rate while one is frozen',
  defaults: { nodes: 3, seconds: 10, rounds: 3, clients: 6 },
  async run(options) {
    const { directory, nodes, seconds, say } = options;
    const missing = (await inspectMachine(['namespaces'])).get('namespaces');
    if (missing !== undefined) throw new Error(`this campaign needs network namespaces: ${missing}`);
    await using network = await NamespaceNetwork.make(directory, nodes + 1);
    await using cluster = await startCluster(options, { network, shards, buckets: [linearizableBucket] });
    await using stack = new AsyncDisposableStack();
    const endpoints = cluster.nodes.map(({ address }) => address);
    const clients = await startClients(options, { endpoints }, stack);
    const paced = clients.map((client) => stack.use(new PacedCallers(client)));
    const rates = await frozenRates(cluster, paced, options);

    const { growing, load } = checkedCluster(cluster, options, stack);
    for (const [index, fault] of [killed, paused, isolated(cluster, network)].entries()) {
      const victim = cluster.node(index);
      await load.startRound(index + 1);
      await sleep(warmUpMs);
      say(`${fault.name} of machine ${victim.id}`);
      await suffer(cluster, victim, fault, () => sleep(seconds * 1000));
    }
    await load.startRound(4);
    await sleep(warmUpMs);
    const lost = cluster.node(0);
    say((await growing.replaceLost(lost, () => load.lostDisk(lost))).name);
    await sleep(warmUpMs);

    await stack.disposeAsync();
    const findings = await load.check(say);
    const lostKeys: string[] = [];
    for (const callers of paced)
      lostKeys.push(...(await callers.lostKeys(growing.members.at(-1) as RealNode)));
    sayViolations(
      say,
      lostKeys.map((key) => `${key} was acknowledged, but is missing`),
    );
    const total = (of: (callers: PacedCallers) => number): number =>
      paced.reduce((sum, each) => sum + of(each), 0);
    return [
      ...rates,
      atLeast(
        'puts of the libraries that were acknowledged',
        total(({ written }) => written.length),
        100,
      ),
      none('puts of the libraries that were lost', lostKeys.length),
      shown(
        'failed calls of the libraries, in all faults',
        total(({ failed }) => failed),
      ),
      ...findingFigures(findings, load.counts),
    ];
  },
};

export const toShards: Campaign = {
  name: 'to-shards',
  describes: 'replaces each node of a cluster with a machine of two shards',
  defaults: { nodes: 3, seconds: 5 },
  async run(options) {
    const { seconds, say } = options;
    await using cluster = await startCluster(options, { withFile: true, buckets: [linearizableBucket] });
    await using stack = new AsyncDisposableStack();
    const { growing, load } = checkedCluster(cluster, options, stack);
    for (const [index, old] of [...cluster.nodes].entries()) {
      await load.startRound(index + 1);
      await sleep(seconds * 1000);
      say((await growing.replace(old, await growing.startWaiting(shards))).name);
    }
    return findingFigures(await load.check(say), load.counts);
  },
};

/** Returns clients whose history is checked, and which follow the cluster's membership. `stack` stops them. */
function checkedCluster(
  cluster: RealCluster,
  { seed, say }: CampaignOptions,
  stack: AsyncDisposableStack,
): { readonly growing: GrowingCluster; readonly load: ChaosLoad } {
  const growing = new GrowingCluster(cluster, say, (came) => came && load.reach(came));
  const load: ChaosLoad = new ChaosLoad(growing.members, {
    random: new SeededRandom(seed),
    pauseMs: checkedPauseMs,
    membersChange: true,
    linearizable: true,
  });
  return { growing, load: stack.use(load) };
}

/**
 * Alternates between healthy windows and windows in which one machine is frozen, so that other load on this computer affects both
 * alike. A frozen window starts at the moment of the freeze, and so includes the time that a client needs to notice it.
 */
async function frozenRates(
  cluster: RealCluster,
  paced: readonly PacedCallers[],
  { rounds, seconds, say }: CampaignOptions,
): Promise<readonly Figure[]> {
  const window = async (): Promise<readonly number[]> => {
    const [before, fromMs] = [paced.map(({ succeeded }) => succeeded), performance.now()];
    await sleep(seconds * 1000);
    const tookSeconds = (performance.now() - fromMs) / 1000;
    return paced.map(({ succeeded }, index) => (succeeded - (before[index] as number)) / tookSeconds);
  };
  const windows: Record<'healthy' | 'frozen', readonly number[]>[] = [];
  for (let round = 0; round < rounds; round++) {
    const victim = cluster.node(round % cluster.nodes.length);
    await sleep(warmUpMs);
    const healthy = await window();
    const frozen = await suffer(cluster, victim, paused, window);
    windows.push({ healthy, frozen });
    say(
      `calls/s: ${healthy.map(Math.round).join(', ')}; with ${victim.id} frozen: ${frozen.map(Math.round).join(', ')}`,
    );
  }
  return paced.flatMap(({ client: { language }, failed }, index) => {
    const mean = (kind: 'healthy' | 'frozen'): number =>
      windows.reduce((sum, rates) => sum + (rates[kind][index] as number), 0) / rounds;
    const percent = (100 * mean('frozen')) / mean('healthy');
    return [
      shown(`${language}: rate, of ${offeredPerSecond} calls/s offered`, mean('healthy'), 'calls/s'),
      speedTarget(atLeast(`${language}: rate with a frozen machine`, percent, frozenPercentMin, '%')),
      shown(`${language}: failed calls in these windows`, failed),
    ];
  });
}
