/** Runs a secured cluster for hours, to find the faults that need time: leaks, and writes that a late cleanup loses. */

import { setTimeout as sleep } from 'node:timers/promises';
import { BedCertificates } from '../../../clients/conformance/bed-certificates.ts';
import {
  atLeast,
  atMost,
  type Campaign,
  type CampaignOptions,
  type Figure,
  none,
  sayViolations,
  shown,
  speedTarget,
} from '../../campaign/campaign.ts';
import { metricSum } from '../../campaign/campaign-cluster.ts';
import type { RealCluster, RealNode } from '../../support/clusters/real-cluster.ts';
import { until } from '../../support/clusters/until.ts';
import { diskBytes } from '../../support/disk-bytes.ts';
import { Loops } from '../../support/loops.ts';
import { Churn } from './churn.ts';
import { Journal, journalBuckets } from './journal.ts';
import { type MachineUsage, probeEnvironment, usageOf } from './machine-usage.ts';
import { SecuredCluster } from './secured-cluster.ts';
import { ShortLived } from './short-lived.ts';

const writersPerBucket = 2;
const lockWaiters = 6;
/** The pauses after each step, which keep the load at about one core in total. */
const pauseMs = { key: 200, counter: 200, transfer: 400, lock: 100, visit: 2_000, bucket: 120_000 };
const diskReadingMs = 2_000;
const growthPercentMax = 10;

export const endurance: Campaign = {
  name: 'endurance',
  describes:
    'serves a mixed load for two hours, with TLS, access control, backups and a restart in each round; runs only if you name it',
  defaults: { nodes: 3, shards: 2, seconds: 2 * 3_600, rounds: 12 },
  async run(options) {
    const { directory, nodes, rounds, say } = options;
    if (nodes > 4 || rounds < 2) throw new Error('this campaign needs 3 or 4 nodes, and at least 2 rounds');
    const certificates = await BedCertificates.make(directory.below('certificates'));
    const journal = new Journal();
    const served = await serve(options, certificates, journal);

    say('restoring the last backup into a new cluster');
    await using restored = await SecuredCluster.start(options, certificates);
    await restored.restore();
    using client = restored.connect();
    const violations = await journal.violations(client);
    sayViolations(say, violations);
    return [...served, none('lost writes and wrong values after the restore', violations.length)];
  },
};

/** Runs the load, checks it, and leaves a backup of the final state in the repository. */
async function serve(
  options: CampaignOptions,
  certificates: BedCertificates,
  journal: Journal,
): Promise<Figure[]> {
  const { directory, seconds, rounds, say } = options;
  const roundMs = (1000 * seconds) / rounds;
  const probes = directory.below('probes');
  await using secured = await SecuredCluster.start(options, certificates, (id) =>
    id === 'n1' ? probeEnvironment(probes) : {},
  );
  const steady = secured.cluster.node('n1');
  const steadyPids = String([steady.pid, ...steady.memberPids]);
  await secured.enforcePermissions();
  await using scheduler = await secured.scheduleBackups(Math.ceil((0.7 * roundMs) / 1000));
  using client = secured.connect();
  const churn = new Churn(secured);
  const shortLived = new ShortLived();
  await using load = new AsyncDisposableStack();
  const repeat = (loops: number, ms: number, step: (turn: number) => Promise<void>): Loops =>
    load.use(
      new Loops(loops, async (_, turn, signal) => {
        await step(turn);
        await sleep(ms, undefined, { signal }).catch(() => signal.aborted);
      }),
    );
  const disk: number[] = [];
  const loops = [
    repeat(1, diskReadingMs, async () => void disk.push(diskBytes(steady.data))),
    ...journalBuckets.flatMap((bucket) => [
      repeat(writersPerBucket, pauseMs.key, () => journal.writeKey(client, bucket)),
      repeat(1, pauseMs.key, (turn) => shortLived.writeValue(client, bucket, turn)),
      repeat(1, pauseMs.visit, (turn) => churn.visit(bucket, turn)),
    ]),
    repeat(1, pauseMs.counter, (turn) => journal.increment(client, turn)),
    repeat(1, pauseMs.transfer, () => journal.transfer(client)),
    repeat(lockWaiters, pauseMs.lock, (turn) => shortLived.useLock(client, turn)),
    repeat(1, pauseMs.bucket, (turn) => churn.useBucket(turn)),
  ];

  const usages: MachineUsage[] = [];
  const startMs = performance.now();
  const sleepUntil = (round: number): Promise<void> =>
    sleep(Math.max(0, startMs + round * roundMs - performance.now()));
  for (let round = 0; round < rounds && loops.every(({ isRunning }) => isRunning); round++) {
    await sleepUntil(round + 0.5);
    say(await restart(secured.cluster, round));
    await sleepUntil(round + 1);
    const usage = await usageOf(steady, probes, roundMs / 100);
    usages.push(usage);
    say(
      `${journal.outcomes.applied} writes; ${steady.id} holds ${JSON.stringify({ ...usage, diskBytes: disk.at(-1) })}`,
    );
  }
  await load.disposeAsync();

  const backups = (await scheduler.stop()).match(/backup of .* finished at/g)?.length ?? 0;
  const violations = await journal.violations(client);
  sayViolations(say, [...journal.wrongReads, ...churn.missedEvents, ...shortLived.violations, ...violations]);
  for (const failure of churn.failedCommands.slice(0, 5)) say(failure);
  await secured.backUp();
  const collected = await metricSum(secured.cluster, 'kindred_tombstones_collected_total');
  return [
    atLeast('acknowledged writes', journal.outcomes.applied, seconds),
    shown('writes that were not applied', journal.outcomes['not applied']),
    shown('writes with an unknown outcome', journal.outcomes.unknown),
    atLeast('clients that connected, and saw their write in a watch', churn.events, 1),
    atLeast('buckets that were created and deleted', churn.buckets, 1),
    shown('bucket commands that had to be repeated', churn.failedCommands.length),
    speedTarget(atLeast('scheduled backups', backups, rounds)),
    speedTarget(atLeast('values with a short TTL that were seen to expire', shortLived.expired, 1)),
    speedTarget(atLeast('tombstones that were collected', collected, 1)),
    atLeast('locks that were acquired after waiting', shortLived.queued, 1),
    none('late expiries, starved waiters and overlapping lock holders', shortLived.violations.length),
    none('wrong reads', journal.wrongReads.length),
    none('writes that a watch missed', churn.missedEvents.length),
    none('lost writes and wrong values at the end', violations.length),
    none(
      `unplanned restarts on ${steady.id}`,
      Number(steadyPids !== String([steady.pid, ...steady.memberPids])),
    ),
    ...growthFigures(usages, disk),
  ];
}

/** Takes turns between the machines other than the first, and between three kinds of restart. Returns what it did. */
async function restart(cluster: RealCluster, round: number): Promise<string> {
  const machine = cluster.node(1 + (round % (cluster.nodes.length - 1))) as RealNode;
  const signal = ([undefined, 'SIGTERM', 'SIGKILL'] as const)[round % 3];
  if (signal !== undefined || machine.members.length === 1) {
    await machine.kill(signal ?? 'SIGKILL');
    machine.start();
    await cluster.ready();
    return `restarted ${machine.id} after ${signal ?? 'SIGKILL'}`;
  }
  const before = machine.memberPids;
  process.kill(before[round % before.length] as number, 'SIGKILL');
  await until(async () => machine.memberPids.some((pid) => !before.includes(pid)));
  await cluster.ready();
  return `a shard of ${machine.id} came back after SIGKILL`;
}

/** A short run hasn't filled its caches and histories by halftime, so only the full-size run enforces these limits. */
function growthFigures(usages: readonly MachineUsage[], disk: readonly number[]): Figure[] {
  const [middle, end] = [usages[Math.floor(usages.length / 2) - 1], usages.at(-1)] as [
    MachineUsage,
    MachineUsage,
  ];
  const growth = (what: string, from: number, to: number): Figure =>
    speedTarget(atMost(`growth in the second half: ${what}`, 100 * (to / from - 1), growthPercentMax, '%'));
  const limited = (what: string, name: keyof MachineUsage): Figure => growth(what, middle[name], end[name]);
  return [
    limited('heap after a collection', 'heapBytes'),
    limited('file descriptors', 'descriptors'),
    limited('metric series', 'series'),
    limited('buffers, which include the caches', 'bufferBytes'),
    limited('resident memory', 'residentBytes'),
    // Compactions make disk usage swing by more than the limit, so compare averages instead of single readings.
    growth('mean disk usage', meanOfQuarter(disk, 2), meanOfQuarter(disk, 4)),
  ];
}

function meanOfQuarter(readings: readonly number[], quarter: number): number {
  const part = readings.slice((readings.length * (quarter - 1)) / 4, (readings.length * quarter) / 4);
  return part.reduce((sum, reading) => sum + reading, 0) / part.length;
}
