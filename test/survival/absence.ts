/** A node misses writes while it is down. It must catch up through hints, or through anti-entropy if hints are disabled. */

import {
  atLeast,
  atMost,
  type Campaign,
  type CampaignOptions,
  type Figure,
  none,
  shown,
  speedTarget,
} from '../campaign/campaign.ts';
import { metricSum, startCluster } from '../campaign/campaign-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';
import { bulkWrite, progress } from './bulk-writer.ts';
import { RepairClock } from './repair-clock.ts';
import { untilInSync } from './replica-comparison.ts';

const levelWithinMs = 60_000;
const awaitedMs = 400_000;

const withoutExchanges = ['anti_entropy.enabled=false', 'reads.repair_chance=0'];
const withoutHints = ['hints.bytes_max=0', 'reads.repair_chance=0'];

export const hints: Campaign = {
  name: 'hints',
  describes: 'a node misses 60 s of writes and catches up through hints alone',
  defaults: { seconds: 60, keys: 12_000 },
  run: (options) => absence(options, withoutExchanges, 'hints'),
};

export const antiEntropy: Campaign = {
  name: 'anti-entropy',
  describes: 'a node misses 60 s of writes with hints disabled, and catches up through anti-entropy',
  defaults: { seconds: 60, keys: 12_000 },
  run: (options) => absence(options, withoutHints, 'anti-entropy'),
};

async function absence(
  options: CampaignOptions,
  settings: readonly string[],
  by: 'hints' | 'anti-entropy',
): Promise<readonly Figure[]> {
  const { nodes, seconds, keys: count, say } = options;
  await using cluster = await startCluster(options, { settings });
  const victim = cluster.node(nodes - 1);
  const others = cluster.others(victim);
  await victim.kill('SIGKILL');
  say(`killed ${victim.id}; writing ${count} keys in ${seconds} s`);
  const keys = Array.from({ length: count }, (_, index) => Buffer.from(`absence/${index}`));
  const startedMs = performance.now();
  await bulkWrite({
    through: others,
    keys,
    perSecond: count / seconds,
    batch: 20,
    onProgress: progress(say, count),
  });
  const writingSeconds = (performance.now() - startedMs) / 1000;
  const pending = await metricSum(cluster, 'kindred_hints_pending');
  await using clock = new RepairClock(cluster);
  victim.start();
  await victim.ready();
  say(`${victim.id} is back, with ${pending} hints pending`);
  if (by === 'hints') {
    await waitFor(
      'no hints are left',
      awaitedMs,
      async () => (await metricSum(cluster, 'kindred_hints_pending')) === 0,
    );
    say('no hints are left; checking every key');
  }
  await untilInSync(cluster.nodes, keys, awaitedMs);
  const levelMs = await clock.stop();
  const replayed = await metricSum(cluster, 'kindred_hints_replayed_total');
  const repaired = await metricSum(cluster, 'kindred_comparison_repaired_keys_total');
  const byHints = by === 'hints';
  return [
    shown('keys written while the node was down', count),
    shown('time spent writing', writingSeconds, 's', 1),
    byHints ? atLeast('hints kept', pending, count / nodes) : none('hints kept', pending),
    shown('hints replayed', replayed),
    byHints
      ? none('keys repaired by anti-entropy', repaired)
      : atLeast('keys repaired by anti-entropy', repaired, count / nodes),
    speedTarget(
      atMost('time from restart until all replicas were in sync', levelMs / 1000, levelWithinMs / 1000, 's'),
    ),
  ];
}
