/** A planned failover followed by a disaster: `kindred region wait us` returns, and `eu` is destroyed at that moment. */

import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ClusterMember } from '../../../src/gen/kindred/v1/cluster.ts';
import {
  atLeast,
  type Campaign,
  type CampaignOptions,
  type Figure,
  none,
  shown,
} from '../../campaign/campaign.ts';
import { runKindred, startCluster } from '../../campaign/campaign-cluster.ts';
import { clusterId, type RealCluster } from '../../support/clusters/real-cluster.ts';
import { untilInSync } from '../replica-comparison.ts';
import { untilFailed } from '../state-watch.ts';
import { countApplied, violationFigures, violationsOf, type Write } from './journal.ts';
import { endpointsOf, keysOf, readStates } from './key-states.ts';
import { Writers } from './writers.ts';

/** After a shorter cut, the open connections would still deliver the writes. */
const cutMsMin = 8_000;
const waitMsMax = 240_000;
/** Hints expire and scheduled exchanges are rare, so only the barrier can deliver the writes that `us` missed. */
const settings = ['hints.age_ms_max=1000', 'anti_entropy.interval_ms=3600000'];

export const regionLoss: Campaign = {
  name: 'region-loss',
  describes: 'after "kindred region wait us" under load, eu is destroyed and then removed',
  defaults: { nodes: 3, seconds: 30, keys: 200 },
  run: failOver,
};

async function failOver(options: CampaignOptions): Promise<Figure[]> {
  const { nodes, seconds, keys, seed, say } = options;
  const regions = { eu: nodes, us: nodes };
  await using cluster = await startCluster(options, { regions, roundTripMs: 80, settings });
  await using writers = new Writers(cluster, seed);
  const us = endpointsOf(cluster, 'us');
  const doomed = Array.from({ length: keys }, (_, at) => `gone-${at}`);
  await writers.send({ kind: 'put', region: 'eu', keys: doomed });
  const doomedKeys = doomed.map((key) => Buffer.from(key));
  await untilInSync(cluster.nodes, doomedKeys, waitMsMax);

  say('cutting the regions apart, so that us falls behind');
  cluster.wan.cut('us');
  await writers.send({ kind: 'start', regions: ['eu', 'us'], keys });
  await sleep(Math.max(cutMsMin, seconds * 1000));
  await writers.send({ kind: 'delete', region: 'eu', keys: doomed });
  await sleep(2_000);
  cluster.wan.heal();
  await cluster.ready();

  await writers.send({ kind: 'collect' });
  const covered = writers.journal;
  const barrierFromMs = performance.now();
  await runKindred([cluster.node('us1')], 'region', 'wait', 'us');
  const barrierSeconds = (performance.now() - barrierFromMs) / 1000;
  await destroy(cluster, 'eu');
  say('destroyed eu');
  await writers.send({ kind: 'stop' });

  // The barrier promises nothing about later writes in eu.
  const promised = (): Write[] =>
    writers.journal.map((write, at) =>
      at >= covered.length && write.region === 'eu' && write.outcome === 'applied'
        ? { ...write, outcome: 'unknown' }
        : write,
    );
  const check = async (where: string, level: 'LOCAL_QUORUM' | 'ALL'): Promise<Figure[]> => {
    const states = await readStates(us, keysOf(writers.journal), level);
    return violationFigures(where, violationsOf(promised(), states), say);
  };
  const afterLoss = await check('after the loss', 'LOCAL_QUORUM');

  await writers.send({ kind: 'start', regions: ['us'], keys });
  say('removing eu');
  const strangers = await removeLostRegion(cluster);
  const duringRemoval = await writers.send({ kind: 'stop' });
  return [
    atLeast('writes acknowledged in eu before the barrier', countApplied(covered, 'eu'), 10),
    shown('duration of "kindred region wait us"', barrierSeconds, 's', 1),
    ...afterLoss,
    atLeast('writes acknowledged in us during the removal', countApplied(duringRemoval, 'us'), 1),
    none('members outside us after the removal', strangers),
    ...(await check('after the removal', 'ALL')),
  ];
}

/** Cuts the WAN first, so that the bytes in flight are lost too. */
async function destroy(cluster: RealCluster, region: string): Promise<void> {
  cluster.wan.cut(region);
  await Promise.all(cluster.nodesIn(region).map((node) => node.kill('SIGKILL')));
  for (const { data } of cluster.nodesIn(region)) rmSync(data, { recursive: true });
}

/** Follows the documented steps. Returns the number of members that are left outside `us`. */
async function removeLostRegion(cluster: RealCluster): Promise<number> {
  const survivor = cluster.node('us1');
  const members = async (): Promise<ClusterMember[]> => (await survivor.clusterStatus()).members;
  await untilFailed([survivor], cluster.nodesIn('eu'), waitMsMax);
  const voters = (await members()).filter(({ decides }) => decides);
  if (2 * voters.filter(({ region }) => region === 'eu').length >= voters.length)
    await runKindred([survivor], 'cluster', 'recover', '--lost-region', 'eu', '--confirm', clusterId);
  const removal = ['--remove-region', 'eu', '--lost', '--confirm', clusterId, '--json'];
  const { plan } = JSON.parse(await runKindred([survivor], 'cluster', 'plan', ...removal));
  await runKindred([survivor], 'cluster', 'apply', plan.id, '--watch');
  return (await members()).filter(({ region }) => region !== 'us').length;
}
