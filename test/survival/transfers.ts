/** Clients move money between accounts during kills, pauses, network cuts and a node replacement. */

import { setTimeout as sleep } from 'node:timers/promises';
import { type Campaign, shown } from '../campaign/campaign.ts';
import { cuttableNetwork, startCluster } from '../campaign/campaign-cluster.ts';
import { settled } from '../support/clusters/settled.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { Loops } from '../support/loops.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { Bank, keysPerCallMax } from './bank.ts';
import { GrowingCluster } from './growing-cluster.ts';
import { isolated, killed, paused } from './node-faults.ts';

const faultMs = { least: 500, most: 6_000 };
/** The load leaves enough CPU for nodes to restart promptly. */
const pauseMs = { transfer: 100, audit: 500, fault: 2_000 };

export const transfers: Campaign = {
  name: 'transfers',
  describes:
    'transactions move money during kills, pauses, network cuts and a node replacement; every read must add up, and each request must count once',
  defaults: { seconds: 600, keys: 100, clients: 12 },
  async run(options) {
    const { seconds, keys, clients = 1, seed, say } = options;
    if (keys < 2 || keys > keysPerCallMax)
      throw new Error(`--keys must be from 2 to ${keysPerCallMax}, so that one call can read all accounts`);
    await using network = await cuttableNetwork(options, 'proxies');
    await using cluster = await startCluster(options, { buckets: [linearizableBucket], network });
    const growing = new GrowingCluster(cluster, say, () => {});
    const random = new SeededRandom(seed);
    const bank = new Bank(growing.members, keys, new SeededRandom(random.next()));
    await bank.open();
    await using load = new Loops(clients + 1, async (loop) => {
      await (loop === 0 ? bank.audit() : bank.transfer());
      await sleep(loop === 0 ? pauseMs.audit : pauseMs.transfer);
    });
    const startMs = performance.now();
    let faults = 0;
    const disturbUntil = async (second: number): Promise<void> => {
      while (load.isRunning && performance.now() - startMs < second * 1000) {
        for (const fault of [killed, paused, isolated(cluster, network)]) {
          const victim = random.pick(growing.members);
          say(`${victim.id}: ${fault.name}`);
          await fault.begin(victim);
          await sleep(random.between(faultMs.least, faultMs.most));
          await fault.end(victim);
          await Promise.all([settled(growing.members), sleep(pauseMs.fault)]);
          faults++;
        }
      }
    };
    // The other nodes dial a new member without a proxy, so the cuts after the replacement are partial.
    await disturbUntil((seconds * 2) / 3);
    say((await growing.replaceLost(random.pick(growing.members), () => {})).name);
    await disturbUntil(seconds);
    await load.stop();
    return [shown('kills, pauses and network cuts', faults), ...(await bank.figures())];
  },
};
