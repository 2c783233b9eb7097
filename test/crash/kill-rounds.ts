/**
 * Runs rounds of kill -9 under load against real processes and aged stores. Each round kills one node and then all of them. Afterward,
 * every acknowledged write must exist, and no write that was reported as not applied may exist.
 */

import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import {
  atLeast,
  type Campaign,
  type CampaignOptions,
  type Figure,
  none,
  sayViolations,
  shown,
} from '../campaign/campaign.ts';
import { AgingLoad, agedStore } from '../support/aged-store/aged-store.ts';
import { RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { CrashWorkload } from '../support/crash-workload.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';

/**
 * Each crash adds an entry to the vector clock of every busy key, and a key rejects writes at about 300 entries
 * (docs/reference/limits.md). The writers therefore move to new keys after this many rounds. Their earlier keys are still checked.
 */
const roundsPerKeys = 50;

/** Each kill waits for a random number of acknowledgments, up to `acknowledged`. */
export function killRounds(acknowledged: number): Campaign {
  const describes = 'kill -9 of one node and then of all nodes, under load';
  return { name: 'kill', describes, run: (options) => runKillRounds(options, acknowledged) };
}

/** Stops at the first round with a violation. */
async function runKillRounds(options: CampaignOptions, acknowledged: number): Promise<readonly Figure[]> {
  const { engine, shards = 1, rounds, seed, directory, say } = options;
  const random = new SeededRandom(seed);
  const onStart = directory.note.bind(directory);
  await using cluster = await RealCluster.start({
    engine,
    shards,
    directory: directory.path,
    onStart,
    of: () => agedStore,
  });
  const { nodes } = cluster;
  await using load = new CrashWorkload(nodes, { writers: 24, keysPerWriter: 4 });
  await using aging = new AgingLoad(nodes);
  const wrong: string[] = [];
  for (let round = 1; round <= rounds && wrong.length === 0; round++) {
    if (round % roundsPerKeys === 0) load.useNewKeys();
    load.start();
    aging.start();
    await acknowledgedMore(load, random.between(1, acknowledged));
    const victim = random.pick(nodes);
    await victim.kill('SIGKILL');
    // The other two nodes keep serving.
    await acknowledgedMore(load, random.between(1, acknowledged));
    victim.start();
    await cluster.ready();
    await acknowledgedMore(load, random.between(1, acknowledged));

    await Promise.all(nodes.map((node) => node.kill('SIGKILL')));
    await Promise.all([load.stop(), aging.stop()]);
    for (const node of nodes) node.start();
    await cluster.ready();
    wrong.push(...(await load.check(random.pick(nodes), ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM)));
    wrong.push(...(await aging.check(random.pick(nodes))));
    if (round === rounds) wrong.push(...(await checkAtAll(load, nodes)));
    say(`round ${round} of ${rounds}, ${load.counts.acknowledged} acknowledged, ${aging.summary}`);
  }
  sayViolations(say, wrong);
  return [
    atLeast('writes acknowledged', load.counts.acknowledged, 51),
    shown('writes with unknown outcome', load.counts.unknown),
    shown('writes rejected and not applied', load.counts.notApplied),
    none('violations', wrong.length),
  ];
}

async function checkAtAll(load: CrashWorkload, nodes: readonly RealNode[]): Promise<readonly string[]> {
  const wrong = nodes.map((node) => load.check(node, ConsistencyLevel.CONSISTENCY_LEVEL_ALL));
  return (await Promise.all(wrong)).flat();
}

/** Waits until `count` more writes have been acknowledged. */
export async function acknowledgedMore(load: CrashWorkload, count: number): Promise<void> {
  const goal = load.counts.acknowledged + count;
  await until(async () => load.counts.acknowledged >= goal);
}
