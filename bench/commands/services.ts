/**
 * Measures what a fleet of services costs. Each service holds a lease, attaches a key to it, and watches a prefix. Two fleets don't fit
 * on a small machine, so all clusters stay up while one fleet at a time runs.
 */

import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { settled } from '../../test/support/clusters/settled.ts';
import { root } from '../../tools/command.ts';
import { checkoutOfRelease, hashOf } from '../../tools/releases.ts';
import { totalCpuMicros } from '../profiling/server-usage.ts';
import { WorkProbes, workPer } from '../profiling/work-counts.ts';
import type { CommandLine } from '../real-clients/install.ts';
import { type WatchJob, WatchProgram, type WatchResult } from '../real-clients/watch-program.ts';
import { whole } from '../report/format.ts';
import { median } from '../report/median.ts';
import { atMost, type Result, withEtcd } from '../report/results.ts';
import { alternating, pairedRatioOf } from '../report/rounds.ts';
import { notify, type Session } from '../session.ts';
import { endWithThisProcess } from '../targets/child-processes.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startEtcd } from '../targets/cluster-etcd.ts';
import { otherBucketTypes, startKindred } from '../targets/cluster-kindred.ts';

export interface ServicesOptions {
  /** Also compares with this commit. */
  readonly commit?: string | undefined;
  readonly rounds: number;
  readonly command: CommandLine;
  readonly settings: readonly string[];
}

export const registry = {
  step: 'open',
  bucket: 'linearizable',
  prefix: 'service/',
  prefixes: 100,
  current: true,
} as const;

const services = 2_000;
const leaseSeconds = 15;
const eventsPerSecond = 10;
/** The work repeats after three renewals, when the expiry timers fire. A window of this length contains each kind of work once. */
const windowSeconds = 3 * 0.3 * leaseSeconds;
/** After this time, the previous fleet's leases have expired and their keys are deleted. */
const moveMs = (leaseSeconds + 2) * 1000;

interface Side {
  /** `this checkout`, `etcd` or a commit. */
  readonly name: string;
  readonly cluster: Cluster;
  readonly probes?: WorkProbes;
  readonly startSeconds: number[];
  /** All steps that ran without busy loops. */
  readonly steps: WatchResult[];
}

type Round = Record<'cores' | 'peerCalls' | 'fsyncs' | 'p99Ms' | 'lostLeases', number>;

interface Measured extends Side {
  readonly rounds: readonly Round[];
  readonly lostWhenBusy: number;
}

export async function compareServices(session: Session, options: ServicesOptions): Promise<Result[]> {
  const { commit, rounds, command } = options;
  const sides = [await startKindredSide(session, 'this checkout', root, options)];
  if (commit !== undefined) {
    const hash = await hashOf(commit);
    sides.push(await startKindredSide(session, hash.slice(0, 8), await checkoutOfRelease(hash), options));
  }
  if (session.versions.etcd !== undefined) {
    const directory = join(session.directory, 'services-etcd');
    const cluster = await session.own('services-etcd', () => startEtcd({ directory, flags: [] }));
    sides.push({ name: 'etcd', cluster, startSeconds: [], steps: [] });
  }
  try {
    using fleet = new Fleet(command);
    // Each phase starts on the side on which the last one ended, because moving the fleet takes time.
    for (const side of session.quick ? [] : sides.toReversed()) await fleet.measure(side);
    const runs = await alternating(sides, rounds, (side) => fleet.measure(side));
    const measured: Measured[] = [];
    for (const side of rounds % 2 === 0 ? sides : sides.toReversed()) {
      const at = sides.indexOf(side);
      measured[at] = { ...side, rounds: runs[at] ?? [], lostWhenBusy: await fleet.loseLeases(side) };
    }
    return resultsOf(measured as [Measured, ...Measured[]]);
  } finally {
    for (const { name } of sides) await session.stop(`services-${name}`);
  }
}

function resultsOf([own, ...others]: readonly [Measured, ...Measured[]]): Result[] {
  const [etcd, earlier] = [true, false].map((is) => others.find(({ name }) => (name === 'etcd') === is));
  const label = `${whole(services)} services`;
  const compared = (what: string, target: number, figureOf: (side: Measured) => number): Result => {
    const detail = earlier === undefined ? '' : `${earlier.name}: ${Number(figureOf(earlier).toFixed(2))}`;
    const result = atMost(`${label}: ${what}`, figureOf(own), target, detail);
    const value = etcd === undefined ? Number.NaN : figureOf(etcd);
    return Number.isNaN(value) ? result : withEtcd(result, { value, detail: '' });
  };
  const medianOf = (figure: keyof Round) => (side: Measured) =>
    median(side.rounds.map((round) => round[figure]));
  /** The target is a multiple of etcd's figure. Without etcd, `usual` replaces that figure. */
  const timesEtcd = (what: string, figure: keyof Round, factor: number, usual: number): Result => {
    const target = factor * (etcd === undefined ? usual : medianOf(figure)(etcd));
    return compared(`${what} (at most ${factor} times etcd's)`, Number(target.toFixed(2)), medianOf(figure));
  };
  const relative = (what: string, figure: keyof Round): Result[] => {
    if (earlier === undefined) return [];
    const { value, detail } = pairedRatioOf(figure, own.rounds, earlier.rounds);
    return [atMost(`${label}: ${what} / ${earlier.name}`, value, 0.75, detail.replace(' per second', ''))];
  };
  return [
    compared('seconds until all have started', 60, (side) => median(side.startSeconds)),
    timesEtcd('cores that the nodes use', 'cores', 1.5, 0.21),
    timesEtcd('p99 ms from the start of a put to its event', 'p99Ms', 3, 5),
    compared('peer calls per second', 1_400, medianOf('peerCalls')),
    compared('fsyncs per second', 250, medianOf('fsyncs')),
    compared('leases lost with two busy loops', earlier?.lostWhenBusy ?? 0, (side) => side.lostWhenBusy),
    ...relative('CPU time', 'cores'),
    ...relative('p99 delay of an event', 'p99Ms'),
    // A store that loses leases or watches has less work to do, which would distort the comparison.
    ...[own, ...others].map(({ name, steps, rounds }) => {
      const failures = steps.reduce((sum, step) => sum + step.failures + step.behind, 0);
      const lostLeases = rounds.reduce((sum, round) => sum + round.lostLeases, 0);
      const firstError = steps.find((step) => step.failures > 0)?.firstError;
      return atMost(`${label}: errors and lost leases in ${name}`, failures + lostLeases, 0, firstError);
    }),
  ];
}

async function startKindredSide(
  session: Session,
  name: string,
  checkout: string,
  { settings }: ServicesOptions,
): Promise<Side> {
  const directory = join(session.directory, `services-${name.replaceAll(' ', '-')}`);
  const probes = new WorkProbes(directory, checkout);
  const options = { directory, checkout, settings, engine: session.engine, buckets: otherBucketTypes };
  const cluster = await session.own(`services-${name}`, () =>
    startKindred({ ...options, nodeFlags: [probes.nodeFlag] }),
  );
  await settled(cluster.nodes ?? []);
  return { name, cluster, probes, startSeconds: [], steps: [] };
}

/** Runs the services on one side at a time. */
class Fleet {
  readonly #command: CommandLine;
  #running: { readonly side: Side; readonly program: WatchProgram } | undefined;
  #lostLeases = 0;

  constructor(command: CommandLine) {
    this.#command = command;
  }

  async measure(side: Side): Promise<Round> {
    const program = await this.#moveTo(side);
    const { probes, cluster } = side;
    const [before, cpuBefore] = [await probes?.counts(), totalCpuMicros(cluster)];
    const events = await program.run(eventsFor(windowSeconds));
    const cores = (totalCpuMicros(cluster) - cpuBefore) / events.seconds / 1e6;
    const after = await probes?.counts();
    const work = before && after && workPer(events.seconds, before, after);
    const reached = await program.run({ step: 'reach', seconds: 30 });
    side.steps.push(events, reached);
    const p99Ms = events.events === 0 ? Number.NaN : events.p99Ms;
    notify(`${side.name}: ${cores.toFixed(2)} cores, p99 ${whole(p99Ms)} ms`);
    const { peerCalls = Number.NaN, fsyncs = Number.NaN } = work ?? {};
    return { cores, peerCalls, fsyncs, p99Ms, lostLeases: this.#newlyLost(reached) };
  }

  /** Returns the number of leases that the services lose while two other processes compete for the CPU. */
  async loseLeases(side: Side): Promise<number> {
    const program = await this.#moveTo(side);
    const loops = [1, 2].map(() => spawn(process.execPath, ['--eval', 'for (;;);']));
    for (const loop of loops) endWithThisProcess(loop);
    try {
      const events = await program.run(eventsFor(2 * leaseSeconds));
      const { failures, gaps, p99Ms } = events;
      notify(`${side.name} with busy loops: ${failures} errors, ${gaps} gaps, p99 ${whole(p99Ms)} ms`);
      return this.#newlyLost(events);
    } finally {
      for (const loop of loops) loop.kill('SIGKILL');
    }
  }

  #newlyLost({ lostLeases }: WatchResult): number {
    const before = this.#lostLeases;
    this.#lostLeases = lostLeases;
    return lostLeases - before;
  }

  async #moveTo(side: Side): Promise<WatchProgram> {
    if (this.#running?.side === side) return this.#running.program;
    this[Symbol.dispose]();
    const store = side.name === 'etcd' ? 'etcd' : 'kindred';
    const program = new WatchProgram(this.#command, store, side.cluster.endpoints);
    this.#running = { side, program };
    this.#lostLeases = 0;
    const opening = program.run({ ...registry, count: services, leaseSeconds });
    const [opened] = await Promise.all([opening, sleep(moveMs)]);
    side.startSeconds.push(opened.seconds);
    side.steps.push(opened);
    return program;
  }

  [Symbol.dispose](): void {
    this.#running?.program[Symbol.dispose]();
    this.#running = undefined;
  }
}

function eventsFor(seconds: number): WatchJob {
  return { step: 'events', count: Math.round(eventsPerSecond * seconds), seconds };
}
