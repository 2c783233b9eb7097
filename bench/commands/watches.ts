/** `bench watches` measures thousands of watches. Each row starts its own cluster, and also runs on etcd for comparison. */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { settled } from '../../test/support/clusters/settled.ts';
import { keyName } from '../load/request-template.ts';
import { peak, totalCpuMicros, untilIdle, withMemory } from '../profiling/server-usage.ts';
import { type CommandLine, installOrThrow } from '../real-clients/install.ts';
import { LoadProgram, storedValueBytes, uniformJob } from '../real-clients/load-program.ts';
import { WatchProgram, type WatchResult } from '../real-clients/watch-program.ts';
import { percent, whole } from '../report/format.ts';
import { atLeast, atMost, type Result, withEtcd } from '../report/results.ts';
import { alternating, pairedRatioOf } from '../report/rounds.ts';
import { Scorecard } from '../report/scorecard.ts';
import { notify, type Session } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { defaultTimingFlags, startEtcd } from '../targets/cluster-etcd.ts';
import { otherBucketTypes, startKindred } from '../targets/cluster-kindred.ts';
import { fill } from './load.ts';
import { compareServices, registry } from './services.ts';
import { measureWatchStart } from './watch-start.ts';

export const watchRowNames = ['memory', 'puts', 'services', 'kill', 'cut', 'stalled', 'start'] as const;

import { cutOffNode } from './watch-cut.ts';

type RowName = (typeof watchRowNames)[number];

export interface WatchesOptions {
  readonly rows: readonly RowName[];
  readonly rounds: number;
  readonly seconds: number;
  /** The `services` row also compares with this commit. */
  readonly commit?: string;
  /** The `start` row then uses fewer keys. */
  readonly quick?: boolean;
}

interface Context extends WatchesOptions {
  readonly directory: string;
  readonly store: 'kindred' | 'etcd';
  readonly cluster: Cluster;
  readonly command: CommandLine;
}

const mib = 2 ** 20;
const keys = 10_000;
const data = { bucket: 'lww', keys, valueBytes: storedValueBytes };
/** The prefixes lie between the keys of the load, so that only an index can tell them apart. */
const idleWatches = {
  step: 'open',
  bucket: data.bucket,
  prefix: keyName(storedValueBytes, 0).slice(0, -4),
  prefixes: 10_000,
  count: 10_000,
} as const;
const opening = 'seconds to open 10,000 watches';
/** The change log must be gone before a round without watches. */
const keepMs = 6_000;

function settingsOf(row: RowName): readonly string[] {
  const budget = `memory.budget_bytes=${(row === 'stalled' ? 256 : 1024) * mib}`;
  return row === 'puts' ? [budget, `watch.keep_ms=${keepMs}`] : [budget];
}

export async function runWatches(session: Session, options: WatchesOptions): Promise<number> {
  const command = await installOrThrow('go');
  const card = new Scorecard();
  const rows = { memory, puts, kill, stalled };
  if (session.versions.etcd === undefined) notify('etcd is not on the PATH, so only Kindred is measured');
  const measure = async (row: keyof typeof rows, store: Context['store']): Promise<readonly Result[]> => {
    const name = `${row}-${store}`;
    const directory = join(session.directory, name);
    const cluster = await session.own(name, () =>
      store === 'etcd'
        ? startEtcd({ directory, flags: row === 'kill' ? defaultTimingFlags : [] })
        : startKindred({
            directory,
            engine: session.engine,
            buckets: otherBucketTypes,
            settings: settingsOf(row),
          }),
    );
    try {
      if (cluster.nodes !== undefined) await settled(cluster.nodes);
      return await rows[row]({ ...options, directory, store, cluster, command });
    } finally {
      await session.stop(name);
    }
  };
  for (const row of options.rows)
    await card.measure(row, async () => {
      if (row === 'start') return await measureWatchStart(session, card, options.quick === true);
      if (row === 'cut') return card.add(...(await cutOffNode(session, command, settingsOf(row))));
      if (row === 'services')
        return card.add(
          ...(await compareServices(session, { ...options, command, settings: settingsOf(row) })),
        );
      const etcd = session.versions.etcd === undefined ? [] : await measure(row, 'etcd');
      for (const [at, result] of (await measure(row, 'kindred')).entries())
        card.add(withEtcd(withTarget(result, etcd[at]), etcd[at]));
    });
  return await card.conclude(session, 'watches', options);
}

/** Opening may take twice as long as in etcd. Without etcd, the target is twice the second that it takes on two cores. */
function withTarget(result: Result, etcd: Result | undefined): Result {
  if (result.what !== opening || etcd === undefined) return result;
  return { ...result, target: Number((2 * etcd.value).toFixed(2)) };
}

function noErrors(what: string, runs: readonly Pick<WatchResult, 'failures' | 'firstError'>[]): Result {
  const failures = runs.reduce((sum, run) => sum + run.failures, 0);
  return atMost(what, failures, 0, runs.find((run) => run.failures > 0)?.firstError);
}

async function memory({ directory, store, cluster, command, seconds }: Context): Promise<Result[]> {
  const bytes = (): number => cluster.processes[0]?.memory()?.ownBytes ?? Number.NaN;
  // Any load grows the heap of a new process, which isn't a cost of watches.
  using load = new LoadProgram(command, store, cluster);
  await load.run(uniformJob(directory, { ...data, seconds, putPercent: 100 }));
  const before = bytes();
  using watchers = new WatchProgram(command, store, cluster.endpoints.slice(0, 1));
  const opened = await watchers.run(idleWatches);
  const cpuBefore = totalCpuMicros(cluster);
  // Every watch sends one heartbeat in this time.
  await sleep(11_000);
  const idle = `idle nodes use ${percent((totalCpuMicros(cluster) - cpuBefore) / 11e6)} of a core`;
  const each = (bytes() - before) / idleWatches.count / 1024;
  return [
    atLeast(
      'prefix watches on one node',
      idleWatches.count - opened.failures,
      idleWatches.count,
      opened.firstError,
    ),
    atMost(opening, opened.seconds, 2),
    atMost('KiB of resident memory per watch', each, 4, idle),
  ];
}

async function puts({ directory, store, cluster, command, rounds, seconds }: Context): Promise<Result[]> {
  using load = new LoadProgram(command, store, cluster);
  // A window must include the heartbeats, which come every ten seconds.
  const job = { ...data, seconds: Math.max(seconds, 11), putPercent: 100 };
  await load.run(uniformJob(directory, job));
  const opened: WatchResult[] = [];
  const [watched, alone] = await alternating([true, false], rounds, async (isWatched) => {
    if (!isWatched) {
      // The last poll of a subscription lasts up to five seconds.
      if (store === 'kindred') await sleep(keepMs + 6_000);
      return await load.run(uniformJob(directory, job));
    }
    using watchers = new WatchProgram(command, store, cluster.endpoints.slice(0, 1));
    opened.push(await watchers.run(idleWatches));
    await untilIdle(cluster, 3);
    return await load.run(uniformJob(directory, job));
  });
  const rate = pairedRatioOf('perSecond', watched, alone);
  const cpu = pairedRatioOf('serverMicros', watched, alone).value.toFixed(2);
  return [
    atLeast(
      "put rate with 10,000 watches that don't match / without",
      rate.value,
      0.95,
      `${rate.detail}; CPU per put x${cpu}`,
    ),
    noErrors('puts beside idle watches: errors', [...opened, ...(watched ?? []), ...(alone ?? [])]),
  ];
}

async function kill({ directory, store, cluster, command }: Context): Promise<Result[]> {
  await fill(cluster, { ...data, target: store });
  using watchers = new WatchProgram(command, store, cluster.endpoints);
  // The clients spread their watches over the three nodes.
  const opened = await watchers.run({ ...registry, count: 9_000 });
  const before = await watchers.run({ step: 'reach', seconds: 60 });
  // The load can use all nodes, but only the survivors are sampled.
  using load = new LoadProgram(command, store, { ...cluster, processes: cluster.processes.slice(1) });
  const job = { ...uniformJob(directory, { ...data, seconds: 15 }), callers: 0, perSecond: 500 };
  const traffic = load.run(job, 0);
  // Avoid an unhandled rejection while the watchers are busy. The error is thrown below.
  traffic.catch(() => undefined);
  await sleep(1_000);
  cluster.processes[0]?.signal('SIGKILL');
  const resumed = await watchers.run({ step: 'reach', seconds: 60 });
  const served = await traffic;
  const errors = noErrors('killed node: errors of gets and puts', [served]);
  return [
    atMost(
      'killed node with 3,000 watches: seconds until all are current',
      resumed.behind === 0 ? resumed.seconds : Number.NaN,
      30,
      `${resumed.behind} behind, ${resumed.gaps} gaps`,
    ),
    { ...errors, detail: errors.detail || `p99 ${whole(served.p99Ms)} ms` },
    noErrors('killed node: failed watches', [opened, before, resumed]),
  ];
}

async function stalled({ store, cluster, command }: Context): Promise<Result[]> {
  const endpoints = cluster.endpoints.slice(0, 1);
  const target = { bucket: 'lww', prefix: 'stalled/' };
  using watchers = new WatchProgram(command, store, endpoints);
  using writer = new WatchProgram(command, store, endpoints);
  const opened = await watchers.run({ step: 'open', ...target, prefixes: 1, count: 1_000 });
  watchers.signal('SIGSTOP');
  const [written, samples] = await withMemory(
    cluster,
    writer.run({ step: 'puts', ...target, count: 100, valueBytes: 200_000 }),
  );
  const detail = `took ${written.seconds.toFixed(1)} s; at most ${whole(peak(samples[0] ?? [], 'anonymousMiB'))} MiB`;
  const rejected = atMost(
    '1,000 stalled watchers: rejected of 100 puts of 200 KB',
    written.failures,
    0,
    written.firstError || detail,
  );
  // etcd would now deliver all 100 values to every watcher, which is 20 GB.
  if (store === 'etcd') return [rejected];
  watchers.signal('SIGCONT');
  const awake = await watchers.run({ step: 'reach', seconds: 60 });
  return [
    rejected,
    atMost(
      '1,000 stalled watchers: still behind after they read again',
      awake.behind,
      0,
      `${awake.seconds.toFixed(1)} s`,
    ),
    noErrors('1,000 stalled watchers: failed watches', [opened, awake]),
  ];
}
