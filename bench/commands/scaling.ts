/**
 * `bench scaling` measures how throughput grows with the number of members. Every member gets the same CPU quota, so a share of a core
 * emulates a core of its own, and a small machine can run a large cluster at saturation.
 */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { WorkProbes } from '../profiling/work-counts.ts';
import { type CommandLine, installOrThrow } from '../real-clients/install.ts';
import { LoadProgram, type StoreName, storedValueBytes } from '../real-clients/load-program.ts';
import { whole } from '../report/format.ts';
import { median } from '../report/median.ts';
import { alternating, type PairedRatio, pairedRatioOf } from '../report/rounds.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import { startEtcd } from '../targets/cluster-etcd.ts';
import { machinesBucket, startMachines } from '../targets/cluster-machines.ts';
import { CpuQuota } from '../targets/cpu-quota.ts';
import { cpuMicrosOf } from '../targets/server-process.ts';

type ClientRow = 'three' | 'all' | 'direct' | 'one-fleet' | 'three-fleet' | 'direct-fleet';

/** How each row connects. A fleet has one client for each member, and the other rows have one client for all callers. */
const clientRows = {
  three: { store: 'kindred', listed: 3, isFleet: false },
  all: { store: 'kindred', listed: Number.POSITIVE_INFINITY, isFleet: false },
  direct: { store: 'kindred-routed', listed: Number.POSITIVE_INFINITY, isFleet: false },
  'one-fleet': { store: 'kindred-unrouted', listed: 1, isFleet: true },
  'three-fleet': { store: 'kindred', listed: 3, isFleet: true },
  'direct-fleet': { store: 'kindred-routed', listed: Number.POSITIVE_INFINITY, isFleet: true },
} as const satisfies Record<ClientRow, object>;
export const scalingRowNames: readonly ('idle' | ClientRow)[] = [
  'idle',
  ...(Object.keys(clientRows) as ClientRow[]),
];

export interface ClusterShape {
  readonly name: string;
  readonly system: 'kindred' | 'etcd';
  readonly machines: number;
  readonly shards: number;
}

export interface ScalingOptions {
  readonly clusters: readonly ClusterShape[];
  readonly rows: readonly ('idle' | ClientRow)[];
  /** The CPU quota of each member, in percent of a core. */
  readonly quota: number;
  readonly rounds: number;
  readonly seconds: number;
}

/** Totals over all members. etcd reports no peer calls or frames, so they are NaN. */
interface Usage {
  readonly cpuMicros: number;
  readonly peerCalls: number;
  readonly frames: number;
}

/** The `Usage` and `clientMicros` are per call. */
interface Figures extends Usage {
  readonly perSecond: number;
  readonly quotaPercent: number;
  readonly clientMicros: number;
}

export interface Point extends Figures {
  readonly cluster: ClusterShape;
  readonly row: ClientRow;
  readonly operation: 'get' | 'put';
  /** The rate relative to the first row of the first cluster, as the median of pairs of rounds. */
  readonly relative: PairedRatio;
}

interface Subject {
  readonly endpoints: readonly string[];
  readonly quotas: readonly CpuQuota[];
  usage(): Promise<Usage>;
}

interface Load {
  readonly subject: Subject;
  readonly row: ClientRow;
  readonly operation: Point['operation'];
  /** Returns the totals of all clients, and the number of keys that the fastest one has covered without a failure. */
  run(seconds: number): Promise<Record<'calls' | 'keysCovered' | 'perSecond' | 'clientMicros', number>>;
}

const keys = 10_000;
const callersPerMember = 32;
/** Each member needs about this many calls before V8 has compiled the request path. */
const warmUpCallsMin = 40_000;
const warmUpTurnsMax = 60;
/** A turn that costs less than this fraction of the best turn so far means that V8 is still optimizing. */
const cheaperShare = 0.95;
const turnsWithoutGain = 2;
/** The length of the unmeasured load under the quota, as a share of the measured rounds. */
const settleShare = 3 / 4;
/** Calls can time out while a dozen cold members compile their code on two cores. They don't count toward the rate. */
const failedRunsMax = 2;
const idleSeconds = 20;
/** The share of the machine that the quotas may add up to. */
const coreShareMax = 0.7;

/** Parses `6` (six nodes), `3x4` (three machines of four shards) or `etcd5`. */
export function clusterShapeOf(name: string): ClusterShape | undefined {
  const [, etcd, machines = etcd, shards = 1] =
    /^(?:etcd([1-9])|([1-9]\d?)(?:x([1-9]\d?))?)$/.exec(name) ?? [];
  // One block of ports has room for 99 processes.
  if (machines === undefined || Number(machines) * (Number(shards) + 1) > 99) return undefined;
  const system = etcd === undefined ? 'kindred' : 'etcd';
  return { name, system, machines: Number(machines), shards: Number(shards) };
}

/** Rejects if calls keep failing, because the rate of a cluster that drops calls would be meaningless. */
export async function runScaling(session: Session, options: ScalingOptions): Promise<number> {
  // Fail before the slow steps if this process can't create control groups.
  new CpuQuota()[Symbol.dispose]();
  const command = options.rows.some((row) => row !== 'idle') ? await installOrThrow('go') : undefined;
  const points: Point[] = [];
  const idle: { readonly cluster: string; readonly corePercent: number }[] = [];
  // The machine's speed drifts, so the first cluster keeps running, and alternates with each of the others.
  using firstResources = new DisposableStack();
  let reference: readonly Load[] | undefined;
  for (const shape of options.clusters) {
    if (shape.system === 'etcd' && session.versions.etcd === undefined) {
      notify(`skipping ${shape.name}, because etcd is not on the PATH`);
      continue;
    }
    notify(`starting the cluster ${shape.name}`);
    if (
      command !== undefined &&
      shape.machines * shape.shards * options.quota > coreShareMax * 100 * session.machine.cores
    )
      notify('the quotas leave too little CPU time for the clients, so the rates will be too low');
    using ownResources = new DisposableStack();
    const isReference = reference === undefined && command !== undefined;
    const resources = isReference ? firstResources : ownResources;
    const subject = await start(session, shape, resources);
    if (options.rows.includes('idle'))
      idle.push({ cluster: shape.name, corePercent: await idlePercent(subject, session.quick) });
    if (command !== undefined) {
      const loads = loadsOf(session, { shape, subject, command, rows: options.rows }, resources);
      await warmUp(subject, loads, session.quick);
      for (const quota of subject.quotas) quota.limit(options.quota);
      points.push(...(await measure(shape, loads, reference ?? [], options)));
      reference ??= loads.slice(0, 2);
    }
    if (!isReference) await session.stop(shape.name);
  }
  for (const { cluster, corePercent } of idle)
    say(`${cluster}: each idle member uses ${corePercent.toFixed(2)}% of a core`);
  if (points.length > 0) {
    say(`\n${options.quota}% of a core for each member, 100 bytes; medians of ${options.rounds} rounds\n`);
    say(tableOf(points));
  }
  await session.keepResults('scaling', { options, idle, points });
  return 0;
}

/** Starts a cluster without limiting it yet, because a member needs several seconds of CPU time to start and to warm up. */
async function start(session: Session, shape: ClusterShape, resources: DisposableStack): Promise<Subject> {
  const { name, system, machines, shards } = shape;
  const directory = join(session.directory, name);
  const quotas = Array.from({ length: machines * shards }, () => resources.use(new CpuQuota()));
  if (system === 'etcd') {
    // The quota stretches every pause, so the usual timeouts would cause elections.
    const flags = ['--heartbeat-interval=500', '--election-timeout=5000'];
    const commandPrefix = (member: number): readonly string[] => (quotas[member] as CpuQuota).commandPrefix;
    const { endpoints, processes } = await session.own(name, () =>
      startEtcd({ directory, members: machines, flags, commandPrefix }),
    );
    const usage = async (): Promise<Usage> => ({
      cpuMicros: sum(processes, (each) => each.cpuMicros() ?? Number.NaN),
      peerCalls: Number.NaN,
      frames: Number.NaN,
    });
    return { endpoints, quotas, usage };
  }
  const { engine } = session;
  const probes = new WorkProbes(directory);
  const { endpoints } = await session.own(name, () =>
    startMachines({ directory, engine, machines, shards, probes }),
  );
  const { pids } = probes;
  if (pids.length !== quotas.length)
    throw new Error(`the cluster ${name} started ${pids.length} members instead of ${quotas.length}`);
  for (const [at, pid] of pids.entries()) quotas[at]?.add(pid);
  const usage = async (): Promise<Usage> => {
    const { peerCalls, frames } = await probes.counts();
    return { cpuMicros: sum(pids, (pid) => cpuMicrosOf(pid) ?? Number.NaN), peerCalls, frames };
  };
  return { endpoints, quotas, usage };
}

async function idlePercent({ usage, quotas }: Subject, isQuick: boolean): Promise<number> {
  const windowMs = idleSeconds * (isQuick ? 250 : 1000);
  await sleep(windowMs);
  const before = await usage();
  await sleep(windowMs);
  return ((await usage()).cpuMicros - before.cpuMicros) / windowMs / 10 / quotas.length;
}

/** Starts the clients of each row. The first load is a put. */
function loadsOf(
  { directory }: Session,
  of: { shape: ClusterShape; subject: Subject; command: CommandLine; rows: ScalingOptions['rows'] },
  resources: DisposableStack,
): Load[] {
  const { endpoints, quotas } = of.subject;
  const isEtcd = of.shape.system === 'etcd';
  const rows = isEtcd ? (['all'] as const) : of.rows.filter((row) => row !== 'idle');
  return rows.flatMap((row) => {
    const { listed, isFleet } = clientRows[row];
    const store: StoreName = isEtcd ? 'etcd' : clientRows[row].store;
    const clients = Array.from({ length: isFleet ? quotas.length : 1 }, (_, client) => {
      const own =
        listed === 1 ? [endpoints[client % endpoints.length] as string] : endpoints.slice(0, listed);
      // Each client visits all keys in a scattered order, from its own starting point.
      const keysPath = join(directory, `keys-${client}`);
      writeFileSync(
        keysPath,
        Uint32Array.from({ length: keys }, (_, at) => (at * 7_919 + client * 1_543) % keys),
      );
      const program = resources.use(new LoadProgram(of.command, store, { endpoints: own, processes: [] }));
      return { program, keysPath };
    });
    const callers = (callersPerMember * quotas.length) / clients.length;
    let failedRuns = 0;
    return (['put', 'get'] as const).map((operation) => ({
      subject: of.subject,
      row,
      operation,
      async run(seconds) {
        const putPercent = operation === 'put' ? 100 : 0;
        const job = { bucket: machinesBucket, callers, putPercent, seconds, valueBytes: storedValueBytes };
        const results = await Promise.all(
          clients.map(({ program, keysPath }) => program.run({ ...job, keysPath, perSecond: 0 }, 0)),
        );
        const failed = results.find(({ failures }) => failures > 0);
        failedRuns = failed === undefined ? 0 : failedRuns + 1;
        const problem = `a ${operation} failed on the cluster ${of.shape.name}: ${failed?.firstError}`;
        if (failedRuns > failedRunsMax) throw new Error(problem);
        if (failedRuns > 0) notify(problem);
        return {
          calls: sum(results, ({ calls }) => calls),
          keysCovered: failedRuns > 0 ? 0 : Math.max(...results.map(({ calls }) => calls)),
          perSecond: sum(results, ({ perSecond }) => perSecond),
          clientMicros: sum(results, ({ clientMicros, calls }) => clientMicros * calls),
        };
      },
    }));
  });
}

/** Writes all keys, and then runs the loads until the CPU time per call stops falling. */
async function warmUp(subject: Subject, loads: readonly Load[], isQuick: boolean): Promise<void> {
  // Every job starts with the same keys, so one job must reach the last key.
  for (let seconds = 2; (await (loads[0] as Load).run(seconds)).keysCovered < keys; ) seconds *= 2;
  if (isQuick) return;
  const callsMin = warmUpCallsMin * subject.quotas.length;
  let [best, without, total] = [Number.POSITIVE_INFINITY, 0, 0];
  for (let turn = 0; turn < warmUpTurnsMax && (without < turnsWithoutGain || total < callsMin); turn++) {
    const before = await subject.usage();
    let calls = 0;
    for (const load of loads) calls += (await load.run(2)).calls;
    const cost = ((await subject.usage()).cpuMicros - before.cpuMicros) / calls;
    notify(`  warming up: ${cost.toFixed(0)} us per call`);
    without = cost < best * cheaperShare ? 0 : without + 1;
    best = Math.min(best, cost);
    total += calls;
  }
}

async function measure(
  cluster: ClusterShape,
  loads: readonly Load[],
  reference: readonly Load[],
  { rounds, seconds, quota }: ScalingOptions,
): Promise<Point[]> {
  const points: Point[] = [];
  // Puts leave background work behind, so they don't alternate with gets.
  for (const operation of ['get', 'put'] as const) {
    const [own, first] = [loads, reference].map((all) =>
      all.filter((load) => load.operation === operation),
    ) as [Load[], Load[]];
    // The quota makes other code paths hot, and V8 needs a while to compile them within it.
    if (cluster.system === 'kindred')
      for (const load of own) await load.run((settleShare * rounds * seconds) / own.length);
    const measured = await alternating([...first, ...own], rounds, (load) => figuresOf(load, seconds, quota));
    for (const [at, { row }] of own.entries()) {
      const figures = measured[first.length + at] as Figures[];
      const names = Object.keys(figures[0] as Figures) as (keyof Figures)[];
      const medians = Object.fromEntries(
        names.map((name) => [name, median(figures.map((each) => each[name]))]),
      );
      points.push({
        cluster,
        row,
        operation,
        relative: pairedRatioOf('perSecond', figures, measured[0]),
        ...(medians as Record<keyof Figures, number>),
      });
    }
  }
  return points;
}

async function figuresOf(load: Load, seconds: number, quota: number): Promise<Figures> {
  const { usage, quotas } = load.subject;
  // Let the clients adapt to this load.
  await load.run(seconds / 4);
  const before = await usage();
  const { calls, perSecond, clientMicros } = await load.run(seconds);
  const after = await usage();
  const perCall = (name: keyof Usage): number => (after[name] - before[name]) / calls;
  return {
    perSecond,
    cpuMicros: perCall('cpuMicros'),
    peerCalls: perCall('peerCalls'),
    frames: perCall('frames'),
    quotaPercent: (perCall('cpuMicros') * perSecond) / (100 * quota * quotas.length),
    clientMicros: clientMicros / calls,
  };
}

function tableOf(points: readonly Point[]): string {
  const fixed = (figure: number): string => (Number.isNaN(figure) ? '' : figure.toFixed(2));
  const rows = points.map((point) => {
    const { cluster, row, operation, perSecond, relative } = point;
    return [
      cluster.name,
      `${operation}, ${row}`,
      whole(perSecond),
      fixed(relative.value),
      Number.isFinite(relative.margin) ? `±${whole(100 * relative.margin)}%` : '',
      ...[point.cpuMicros, point.quotaPercent, point.clientMicros].map(whole),
      ...[point.peerCalls, point.frames].map(fixed),
    ];
  });
  const rates = ['per second', 'relative', 'margin'];
  return columnTable(
    ['cluster', '', ...rates, 'CPU us', '% of quota', 'client us', 'peer calls', 'frames'],
    rows,
  );
}

function sum<Item>(items: readonly Item[], of: (item: Item) => number): number {
  return items.reduce((total, item) => total + of(item), 0);
}
