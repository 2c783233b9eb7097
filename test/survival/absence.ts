/** A node misses writes while it is down. It must catch up through hints, or through anti-entropy if hints are disabled. */

import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { bulkWrite } from './bulk-writer.ts';
import {
  atLeast,
  atMost,
  type Campaign,
  type CampaignOptions,
  type Figure,
  shown,
  speedTarget,
} from './campaign.ts';
import { RepairClock } from './repair-clock.ts';
import { untilInSync } from './replica-comparison.ts';
import { SurvivalCluster, waitFor } from './survival-cluster.ts';

const levelWithinMs = 60_000;
const awaitedMs = 400_000;
const valueBytes = 100;

const withoutExchanges = ['anti_entropy.enabled=false', 'reads.repair_chance=0'];
const withoutHints = ['hints.bytes_max=0', 'reads.repair_chance=0'];

export const hints: Campaign = {
  name: 'hints',
  describes: 'a node misses 60 s of writes and catches up through hints alone',
  defaults: { seconds: 60, keys: 12_000, rounds: 1 },
  run: (options) => absence(options, withoutExchanges, 'hints'),
};

export const antiEntropy: Campaign = {
  name: 'anti-entropy',
  describes: 'a node misses 60 s of writes with hints disabled, and catches up through anti-entropy',
  defaults: { seconds: 60, keys: 12_000, rounds: 1 },
  run: (options) => absence(options, withoutHints, 'anti-entropy'),
};

async function absence(
  { nodes, engine, seconds, keys: count, say }: CampaignOptions,
  settings: readonly string[],
  by: 'hints' | 'anti-entropy',
): Promise<readonly Figure[]> {
  await using cluster = await SurvivalCluster.start({ nodes, engine, settings });
  const number = nodes - 1;
  const victim = cluster.node(number);
  const others = cluster.others(victim);
  await victim.kill('SIGKILL');
  say(`killed ${victim.id}; writing ${count} keys in ${seconds} s`);
  const keys = Array.from({ length: count }, (_, index) => Buffer.from(`absence/${index}`));
  const startedMs = performance.now();
  await bulkWrite({
    through: others,
    keys,
    makeValue: (key) => Buffer.alloc(valueBytes, key),
    level: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM,
    perSecond: count / seconds,
    batch: 20,
    onProgress: progress(say, count),
  });
  const writingSeconds = (performance.now() - startedMs) / 1000;
  const pending = await cluster.sum('kindred_hints_pending');
  const backMs = performance.now();
  const clock = new RepairClock(cluster, backMs);
  clock.start();
  cluster.chaos.start(number);
  await victim.ready();
  say(`${victim.id} is back, with ${pending} hints pending`);
  if (by === 'hints') {
    await waitFor(
      'no hints are left',
      awaitedMs,
      async () => (await cluster.sum('kindred_hints_pending')) === 0,
    );
    say('no hints are left; checking every key');
  }
  await untilInSync(cluster.nodes, keys, awaitedMs);
  const levelMs = await clock.stop();
  const replayed = await cluster.sum('kindred_hints_replayed_total');
  const repaired = await cluster.sum('kindred_comparison_repaired_keys_total');
  const byHints = by === 'hints';
  return [
    shown('keys written while the node was down', count),
    shown('time spent writing', writingSeconds, 's', 1),
    byHints ? atLeast('hints kept', pending, count / nodes, '') : atMost('hints kept', pending, 0, '', 0),
    shown('hints replayed', replayed),
    byHints
      ? atMost('keys repaired by anti-entropy', repaired, 0, '', 0)
      : atLeast('keys repaired by anti-entropy', repaired, count / nodes, ''),
    speedTarget(
      atMost('time from restart until all replicas were in sync', levelMs / 1000, levelWithinMs / 1000, 's'),
    ),
  ];
}

function progress(say: (line: string) => void, count: number): (written: number) => void {
  let reported = 0;
  return (written) => {
    if (written < reported + count / 4) return;
    reported = written;
    say(`${written} of ${count} written`);
  };
}
