/** Pauses and resumes nodes under load. No acknowledged write may be lost. */

import { setTimeout as sleep } from 'node:timers/promises';
import { type Campaign, shown } from '../campaign/campaign.ts';
import { startCluster } from '../campaign/campaign-cluster.ts';
import { ChaosLoad, findingFigures } from '../chaos/chaos-load.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';

const betweenMs = 3_000;

export const stopped: Campaign = {
  name: 'stopped',
  describes: 'pauses each node in turn for 5 s with SIGSTOP under load, then checks every history',
  defaults: { seconds: 5, rounds: 5 },
  async run(options) {
    const { nodes, seconds, rounds, seed, say } = options;
    await using cluster = await startCluster(options);
    await using load = new ChaosLoad(cluster.nodes, { random: new SeededRandom(seed) });
    await load.startRound(1);
    for (let round = 0; round < rounds; round++) {
      await sleep(betweenMs);
      const victim = cluster.node(round % nodes);
      say(`SIGSTOP of ${victim.id} for ${seconds} s`);
      victim.signal('SIGSTOP');
      await sleep(seconds * 1000);
      victim.signal('SIGCONT');
    }
    await sleep(betweenMs);
    await load.stop();
    await cluster.ready();
    return [shown('pauses', rounds), ...findingFigures(await load.check(say), load.counts)];
  },
};
