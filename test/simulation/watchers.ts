/** Runs the watchers. Checks that the steady ones get their events in time, and that each one knows the final state. */

import { KeyRange } from '../../src/gen/kindred/v1/types.ts';
import type { WatchRequest } from '../../src/gen/kindred/v1/watch.ts';
import type { RunHistory, Violation } from '../checkers/history.ts';
import { timeErrorMs } from '../checkers/time-error.ts';
import {
  noWatchCounts,
  type WatchBounds,
  type WatchCounts,
  type WatchedHistory,
  WatchTimes,
  watchBounds,
} from '../checkers/watch-tells-in-time.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { HistoryRecorder } from '../workload/history-recorder.ts';
import { groupOfText, keyFields } from '../workload/key-text.ts';
import { Watcher, type WatcherOptions } from '../workload/watcher.ts';
import type { EventOwner, Scheduler } from './kernel/scheduler.ts';
import type { SimulatedEnv } from './kernel/simulated-env.ts';
import type { KeyName, SeedPlan } from './plan/seed-plan.ts';
import type { VirtualTime } from './virtual-time.ts';
import { type Cluster, defaultRepair } from './world/cluster.ts';
import { eventKind, type World } from './world/world.ts';

export interface WatchersDependencies {
  readonly plan: SeedPlan;
  /** The keys to check. */
  readonly keys: readonly KeyName[];
  readonly cluster: Cluster;
  readonly recorder: HistoryRecorder;
  readonly env: SimulatedEnv;
  readonly owner: EventOwner;
  readonly scheduler: Scheduler;
  readonly time: VirtualTime;
  readonly randomFor: World['randomFor'];
}

/** The time in which watchers must catch up, even if they have to start over. */
const knownWithinMs = 40_000;
/** Watch calls, and the peer requests behind them, end on their own within this time. */
const stoppedWithinMs = 20_000;
/** The interval between checks of the watchers' state. */
const pollMs = 100;

interface SteadyWatcher {
  readonly watcher: Watcher;
  readonly times: WatchTimes;
  readonly bucket: string;
  readonly isWatched: (key: string) => boolean;
  readonly atMs: number;
}

export class Watchers {
  readonly deadlines: WatchCounts = noWatchCounts();
  readonly #deps: WatchersDependencies;
  readonly #watchers: readonly Watcher[];
  /** The start times of the watchers that start late. */
  readonly #laterMs = new Map<Watcher, number>();
  readonly #steady: readonly SteadyWatcher[];
  readonly #bounds: WatchBounds;
  /** The missed deadlines of the steady watchers. */
  readonly #late: Violation[] = [];
  #isStopped = false;

  constructor(dependencies: WatchersDependencies) {
    this.#deps = dependencies;
    const { plan, cluster, recorder, env, owner, randomFor, keys } = dependencies;
    const watcherOf = (
      name: string,
      bucket: string,
      isCurrentWanted: boolean,
      shared?: WatcherOptions['shared'],
    ): Watcher =>
      new Watcher(
        {
          env,
          recorder,
          random: randomFor(`watcher ${name}`),
          transports: cluster.connections(name, owner),
          latestMicros: () => cluster.latestMicros,
        },
        {
          name,
          bucket,
          isCurrentWanted,
          shared,
          keys: keys.filter((key) => key.bucket === bucket && shared?.isWatched(key.key) !== false),
        },
      );
    const first = Array.from({ length: plan.watchers ?? 0 }, (_, index) =>
      watcherOf(`w${index + 1}`, index % 3 === 2 ? 'lww' : 'default', index % 3 !== 1),
    );
    for (const [index, atMs] of (plan.lateWatchersMs ?? []).entries())
      this.#laterMs.set(watcherOf(`v${index + 1}`, 'default', false), atMs);
    const overlapping = first.length === 0 ? [] : overlappingTargets(randomFor('shared watchers'), keys);
    const sharing = overlapping.map((shared, index) =>
      watcherOf(`x${index + 1}`, 'default', index !== 1, shared),
    );
    const others = [...first, ...sharing, ...this.#laterMs.keys()];
    const random = randomFor('steady watchers');
    const startsMs = plan.steadyWatchersMs ?? (first.length === 0 ? [] : usualStartsMs(random, plan));
    this.#steady = startsMs.map((atMs, index) => {
      const name = `s${index + 1}`;
      const bucket = plan.steadyWatchersMs === undefined && index === 2 ? 'lww' : 'default';
      const part = index % 2 === 1 ? overlappingTargets(random, keys)[random.below(3)] : undefined;
      const watcher = watcherOf(name, bucket, part === undefined || random.percent(50), part);
      const isWatched = part?.isWatched ?? (() => true);
      return { watcher, times: new WatchTimes(name, bucket), bucket, isWatched, atMs };
    });
    this.#bounds = watchBounds((plan.repair ?? defaultRepair).comparisonMs);
    this.#watchers = [...others, ...this.#steady.map(({ watcher }) => watcher)];
  }

  start(isLast = false): void {
    const { scheduler, owner } = this.#deps;
    for (const watcher of this.#watchers) {
      const index = isLast ? -1 : this.#steady.findIndex((each) => each.watcher === watcher);
      const steady = this.#steady[index];
      const laterMs = isLast ? undefined : (steady?.atMs ?? this.#laterMs.get(watcher));
      scheduler.at(scheduler.nowMicros + (laterMs ?? 0) * 1_000, owner, eventKind.client, () => {
        if (laterMs !== undefined && this.#isStopped) return;
        if (steady === undefined) void watcher.run(isLast || laterMs !== undefined);
        else void watcher.runSteadily(steady.times, index);
      });
    }
  }

  /** Resolves when no call is in flight. */
  async stop(): Promise<void> {
    const { time } = this.#deps;
    if (!this.#isStopped && this.#steady.length > 0) await this.#checkDeadlines();
    this.#isStopped = true;
    for (const watcher of this.#watchers) watcher.stop();
    if (this.#watchers.length === 0) return;
    const areStopped = (): boolean => this.#watchers.every(({ isUnderWay }) => !isUnderWay);
    await time.until(areStopped, time.nowMs + stoppedWithinMs, 'all watchers stop');
  }

  /** Waits until the steady watchers have received everything or the last deadline has passed. The faults must have ended. */
  async #checkDeadlines(): Promise<void> {
    const { time, cluster, recorder } = this.#deps;
    const watched = this.#steady.map(({ times, bucket, isWatched }) => {
      const keys = recorder
        .keys()
        .filter((each) => each.bucket === bucket && isWatched(each.key))
        .filter(({ key }) => this.#deps.keys.some((each) => each.bucket === bucket && each.key === key))
        .map((each): WatchedHistory => ({ ...each, ...cluster.observed(bucket, each.key) }));
      return { times, bucket, keys };
    });
    const bounds = this.#bounds;
    const lastMs = time.nowMs + bounds.changeMs;
    const isUpToDate = time.seldom(pollMs, () => watched.every(({ times, keys }) => times.isUpToDate(keys)));
    await time.until(() => isUpToDate() || time.nowMs > lastMs, lastMs + pollMs, 'time passes');
    const { memoryLosses } = cluster.faults;
    for (const { times, bucket, keys } of watched) {
      const run = { ...cluster.health.of(bucket), keys, memoryLosses, bounds, endedMs: time.nowMs };
      this.#late.push(...times.check(run, this.deadlines));
    }
  }

  /** Resumes the watchers from their tokens, and checks that they catch up with the converged replicas. */
  async end({ keys, wallClocks }: Pick<RunHistory, 'keys' | 'wallClocks'>): Promise<readonly Violation[]> {
    const { time, cluster } = this.#deps;
    if (this.#watchers.length === 0) return [];
    this.start(true);
    const heldOf = ({ bucket, key }: KeyName) => cluster.observed(bucket, key).replicas[0]?.versions ?? [];
    const boundMs = time.nowMs + knownWithinMs;
    const isKnown = time.seldom(pollMs, () =>
      this.#watchers.every((watcher) => watcher.difference(heldOf) === undefined),
    );
    await time.until(() => isKnown() || time.nowMs >= boundMs, boundMs + pollMs, 'time passes');
    for (const { difference, watched } of this.#watchers.map((watcher) => ({
      difference: watcher.difference(heldOf),
      watched: watcher.watched,
    })))
      if (difference !== undefined) watched.missed(difference.key, difference.text, time.nowMs);
    await this.stop();
    const writes = keys.flatMap(({ attempts }) => attempts.filter((attempt) => attempt.kind === 'write'));
    const errorMs = wallClocks && timeErrorMs.bind(undefined, wallClocks);
    const wrong = this.#watchers.flatMap(({ watched }) => watched.proven(writes, errorMs));
    return [...wrong, ...this.#late];
  }

  get counts(): { readonly changes: number; readonly gaps: number } {
    const sum = (pick: (watcher: Watcher) => number): number =>
      this.#watchers.reduce((total, watcher) => total + pick(watcher), 0);
    return { changes: sum(({ changes }) => changes), gaps: sum(({ gaps }) => gaps) };
  }
}

/** Three steady watchers start with the run, and two more during the faults. */
function usualStartsMs(random: SeededRandom, { faults }: SeedPlan): readonly number[] {
  const lastMs = Math.max(1, ...faults.map(({ atMs }) => atMs));
  return [0, 0, 0, random.below(lastMs), random.below(lastMs)];
}

/** Returns a prefix, a key and a range in the default bucket, which all include the same key. */
function overlappingTargets(
  random: SeededRandom,
  keys: readonly KeyName[],
): readonly WatcherOptions['shared'][] {
  const isPlain = (key: string): boolean => groupOfText(key) === undefined;
  const names = keys.flatMap(({ bucket, key }) => (bucket === 'default' && isPlain(key) ? [key] : []));
  if (names.length === 0) return [];
  const name = random.pick(names);
  const prefix = name.slice(0, random.between(1, name.length));
  const [start = '', , last = ''] = [name, random.pick(names), random.pick(names)].sort();
  const range = (bounds: Partial<KeyRange>): WatchRequest['target'] => ({
    $case: 'range',
    value: KeyRange.create({ bucket: 'default', ...bounds }),
  });
  return [
    {
      target: range({ prefix: Buffer.from(prefix) }),
      isWatched: (key) => isPlain(key) && key.startsWith(prefix),
    },
    {
      target: { $case: 'key', value: { bucket: 'default', ...keyFields(name) } },
      isWatched: (key) => key === name,
    },
    {
      target: range({ start: Buffer.from(start), end: Buffer.from(`${last}\0`) }),
      isWatched: (key) => isPlain(key) && start <= key && key <= last,
    },
  ];
}
