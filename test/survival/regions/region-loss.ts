/** A planned failover followed by a disaster: `kindred region wait us` returns, and `eu` is destroyed at that moment. */

import { rmSync } from 'node:fs';
import { createClient } from 'nice-grpc';
import { type ClusterMember, ClusterServiceDefinition } from '../../../src/gen/kindred/v1/cluster.ts';
import { runCommand } from '../../../tools/command.ts';
import { pause } from '../../chaos/program.ts';
import { program } from '../../support/clusters/program.ts';
import { until } from '../../support/clusters/real-cluster.ts';
import { RegionalCluster } from '../../support/clusters/regional-cluster.ts';
import { atLeast, atMost, type Campaign, type CampaignOptions, type Figure, shown } from '../campaign.ts';
import { untilInSync } from '../replica-comparison.ts';
import { countApplied, violationFigures, violationsOf, type Write } from './journal.ts';
import { endpointsOf, keysOf, readStates } from './key-states.ts';
import { Writers } from './writers.ts';

const clusterId = 'test';
/** After a shorter cut, the open connections would still deliver the writes. */
const cutMsMin = 8_000;
const waitMsMax = 240_000;
/** Hints expire and scheduled exchanges are rare, so only the barrier can deliver the writes that `us` missed. */
const flags = ['--set', 'hints.age_ms_max=1000', '--set', 'anti_entropy.interval_ms=3600000'];

export const regionLoss: Campaign = {
  name: 'region-loss',
  describes: 'after "kindred region wait us" under load, eu is destroyed and then removed',
  defaults: { nodes: 3, seconds: 30, keys: 200, rounds: 1 },
  run: failOver,
};

async function failOver({ nodes, engine, seconds, keys, seed, say }: CampaignOptions): Promise<Figure[]> {
  const regions = { eu: nodes, us: nodes };
  await using cluster = await RegionalCluster.start({ regions, roundTripMs: 80, engine, flags });
  await using writers = new Writers(cluster, seed);
  const us = endpointsOf(cluster, 'us');
  const doomed = Array.from({ length: keys }, (_, at) => `gone-${at}`);
  await writers.send({ kind: 'put', region: 'eu', keys: doomed });
  const doomedKeys = doomed.map((key) => Buffer.from(key));
  await untilInSync(cluster.nodes, doomedKeys, waitMsMax);

  say('cutting the regions apart, so that us falls behind');
  cluster.wan.cut('us');
  await writers.send({ kind: 'start', regions: ['eu', 'us'], keys });
  await pause(Math.max(cutMsMin, seconds * 1000));
  await writers.send({ kind: 'delete', region: 'eu', keys: doomed });
  await pause(2_000);
  cluster.wan.heal();
  await cluster.ready();

  await writers.send({ kind: 'collect' });
  const covered = writers.journal;
  const barrierFromMs = performance.now();
  await kindred(us, say, 'region', 'wait', 'us');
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
  const strangers = await removeLostRegion(cluster, say);
  const duringRemoval = await writers.send({ kind: 'stop' });
  return [
    atLeast('writes acknowledged in eu before the barrier', countApplied(covered, 'eu'), 10, ''),
    shown('duration of "kindred region wait us"', barrierSeconds, 's', 1),
    ...afterLoss,
    atLeast('writes acknowledged in us during the removal', countApplied(duringRemoval, 'us'), 1, ''),
    atMost('members outside us after the removal', strangers, 0, '', 0),
    ...(await check('after the removal', 'ALL')),
  ];
}

/** Cuts the WAN first, so that the bytes in flight are lost too. */
async function destroy(cluster: RegionalCluster, region: string): Promise<void> {
  cluster.wan.cut(region);
  await Promise.all(cluster.nodesIn(region).map((node) => node.kill('SIGKILL')));
  for (const { data } of cluster.nodesIn(region)) rmSync(data, { recursive: true });
}

/** Follows the documented steps. Returns the number of members that are left outside `us`. */
async function removeLostRegion(cluster: RegionalCluster, say: (line: string) => void): Promise<number> {
  const us = endpointsOf(cluster, 'us');
  const survivor = cluster.node('us1');
  const admin = createClient(ClusterServiceDefinition, survivor.channel);
  const members = async (): Promise<ClusterMember[]> =>
    (await admin.getClusterStatus({})).status?.members ?? [];
  await until(async () => {
    const { alarms } = await survivor.diagnostics.getNodeStatus({});
    return cluster
      .nodesIn('eu')
      .every(({ id }) => alarms.some((alarm) => alarm.startsWith(`${id} is failed`)));
  }, waitMsMax);
  const voters = (await members()).filter(({ decides }) => decides);
  if (2 * voters.filter(({ region }) => region === 'eu').length >= voters.length)
    await kindred(us, say, 'cluster', 'recover', '--lost-region', 'eu', '--confirm', clusterId);
  const removal = ['--remove-region', 'eu', '--lost', '--confirm', clusterId, '--json'];
  const { plan } = JSON.parse(await kindred(us, say, 'cluster', 'plan', ...removal));
  await kindred(us, say, 'cluster', 'apply', plan.id, '--watch');
  return (await members()).filter(({ region }) => region !== 'us').length;
}

/** Runs the command-line tool against the first endpoint, and returns its stdout. Throws if it fails. */
async function kindred(
  [endpoint = '']: readonly string[],
  say: (line: string) => void,
  ...args: string[]
): Promise<string> {
  say(`kindred ${args.join(' ')}`);
  const { exitCode, stdout, output } = await runCommand(process.execPath, [
    program,
    ...args,
    '--endpoint',
    endpoint,
  ]);
  if (exitCode !== 0) throw new Error(`kindred ${args.join(' ')} exited with ${exitCode}:\n${output}`);
  return stdout;
}
