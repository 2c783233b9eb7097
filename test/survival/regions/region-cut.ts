/** Two regions write the same keys during a cut that outlasts the tombstone grace period. */

import { setTimeout as sleep } from 'node:timers/promises';
import { atLeast, type Campaign, type CampaignOptions, type Figure, shown } from '../../campaign/campaign.ts';
import { startCluster } from '../../campaign/campaign-cluster.ts';
import { until } from '../../support/clusters/real-cluster.ts';
import { untilInSync } from '../replica-comparison.ts';
import { countApplied, violationFigures, violationsOf } from './journal.ts';
import { endpointsOf, keysOf, readStates } from './key-states.ts';
import { Writers } from './writers.ts';

const regions = ['eu', 'us'];
/** The grace period must exceed the longest request deadline by this much. */
const graceMarginMs = 10_000;
const graceMsMin = 12_000;
const cutMsMin = 16_000;
const loadMs = 1_000;
const waitMsMax = 240_000;

export const regionCut: Campaign = {
  name: 'region-cut',
  describes: 'two regions write the same keys during a cut that outlasts the tombstone grace period',
  defaults: { nodes: 3, seconds: 300, keys: 200 },
  run: cutAndHeal,
};

async function cutAndHeal(options: CampaignOptions): Promise<Figure[]> {
  const { nodes, seconds, keys, seed, say } = options;
  const cutMs = Math.max(cutMsMin, seconds * 1000);
  const graceMs = Math.max(graceMsMin, Math.floor(cutMs / 5));
  await using cluster = await startCluster(options, {
    regions: { eu: nodes, us: nodes },
    roundTripMs: 80,
    settings: settingsFor(graceMs),
  });
  await using writers = new Writers(cluster, seed);
  const inSync = (names: readonly string[]): Promise<number> =>
    untilInSync(cluster.nodes, buffersOf(names), waitMsMax, { mayBeAbsent: true });
  // Only one region deletes each of these keys, and nothing else writes them. The other region keeps the value throughout the cut.
  const doomedIn = (region: string): string[] =>
    Array.from({ length: keys }, (_, at) => `gone-${region}-${at}`);
  for (const region of regions) await writers.send({ kind: 'put', region, keys: doomedIn(region) });
  await inSync(regions.flatMap(doomedIn));
  await writers.send({ kind: 'start', regions, keys });
  await sleep(loadMs);

  say(`cutting the regions apart for ${cutMs / 1000} s, with a grace period of ${graceMs / 1000} s`);
  cluster.wan.cut('us');
  await writers.send({ kind: 'collect' });
  const cutFrom = writers.journal.length;
  for (const region of regions) await writers.send({ kind: 'delete', region, keys: doomedIn(region) });
  await sleep(cutMs);
  await writers.send({ kind: 'stop' });
  const duringCut = writers.journal.slice(cutFrom);

  say('healing the cut under load');
  // Half of the keys get no more writes, which could hide a bad merge.
  await writers.send({ kind: 'start', regions, keys: Math.ceil(keys / 2) });
  cluster.wan.heal();
  const healedMs = performance.now();
  await sleep(loadMs);
  await writers.send({ kind: 'stop' });
  const all = keysOf(writers.journal);
  await inSync(all);
  const convergedSeconds = (performance.now() - healedMs) / 1000;

  say('waiting for tombstone collection');
  for (const node of cluster.nodes)
    await until(async () => (await node.metrics()).sum('kindred_tombstones_collected_total') > 0, waitMsMax);
  await inSync(all);
  const figures = [
    ...regions.map((region) =>
      atLeast(`writes acknowledged in ${region} during the cut`, countApplied(duringCut, region), 10),
    ),
    shown(
      'writes that failed during the cut',
      duringCut.filter(({ outcome }) => outcome !== 'applied').length,
    ),
    shown(`time until all replicas of ${all.length} keys were seen to agree`, convergedSeconds, 's', 1),
  ];
  for (const region of regions) {
    const states = await readStates(endpointsOf(cluster, region), all, 'LOCAL_QUORUM');
    figures.push(...violationFigures(region, violationsOf(writers.journal, states), say));
  }
  return figures;
}

/** Scales the other timers down with the grace period, as the configuration requires. */
function settingsFor(graceMs: number): string[] {
  const requestMsMax = Math.min(10_000, graceMs - graceMarginMs);
  return Object.entries({
    'tombstones.grace_ms': graceMs,
    'hints.age_ms_max': Math.floor(graceMs / 4),
    'timeouts.request_ms_max': requestMsMax,
    'timeouts.request_ms': Math.min(5_000, requestMsMax),
    'anti_entropy.interval_ms': Math.min(10_000, Math.floor(graceMs / 6)),
  }).map(([name, value]) => `${name}=${value}`);
}

function buffersOf(keys: readonly string[]): Buffer[] {
  return keys.map((key) => Buffer.from(key));
}
