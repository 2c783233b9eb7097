/** Runs the watchers, and checks at the end that each one knows the final state. */

import { KeyRange } from '../../src/gen/kindred/v1/types.ts';
import type { WatchRequest } from '../../src/gen/kindred/v1/watch.ts';
import type { RunHistory, Violation } from '../checkers/history.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { HistoryRecorder } from '../workload/history-recorder.ts';
import { groupOfText, keyFields } from '../workload/key-text.ts';
import { Watcher, type WatcherOptions } from '../workload/watcher.ts';
import type { EventOwner, Scheduler } from './kernel/scheduler.ts';
import type { SimulatedEnv } from './kernel/simulated-env.ts';
import type { KeyName, SeedPlan } from './plan/seed-plan.ts';
import type { VirtualTime } from './virtual-time.ts';
import type { Cluster } from './world/cluster.ts';
import { eventKind, type World } from './world/world.ts';

export interface WatchersDependencies {
  readonly plan: SeedPlan;
  /** The keys to check. */
  readonly keys: readonly KeyName[];
  readonly cluster: Cluster;
  /** See `ClientPlan.hasOlderNodes`. */
  readonly hasOlderNodes: boolean;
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

export class Watchers {
  readonly #deps: WatchersDependencies;
  readonly #watchers: readonly Watcher[];
  /** The start times of the watchers that start late. */
  readonly #laterMs = new Map<Watcher, number>();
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
        { env, recorder, random: randomFor(`watcher ${name}`), transports: cluster.connections(name, owner) },
        {
          name,
          bucket,
          isCurrentWanted,
          hasOlderNodes: dependencies.hasOlderNodes,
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
    this.#watchers = [...first, ...sharing, ...this.#laterMs.keys()];
  }

  start(isLast = false): void {
    const { scheduler, owner } = this.#deps;
    for (const watcher of this.#watchers) {
      const laterMs = isLast ? undefined : this.#laterMs.get(watcher);
      scheduler.at(scheduler.nowMicros + (laterMs ?? 0) * 1_000, owner, eventKind.client, () => {
        if (laterMs === undefined || !this.#isStopped) void watcher.run(isLast || laterMs !== undefined);
      });
    }
  }

  /** Resolves when no call is in flight. */
  async stop(): Promise<void> {
    const { time } = this.#deps;
    this.#isStopped = true;
    for (const watcher of this.#watchers) watcher.stop();
    if (this.#watchers.length === 0) return;
    const areStopped = (): boolean => this.#watchers.every(({ isUnderWay }) => !isUnderWay);
    await time.until(areStopped, time.nowMs + stoppedWithinMs, 'all watchers stop');
  }

  /** Resumes the watchers from their tokens, and checks that they catch up with the converged replicas. */
  async end({
    memoryLosses,
    keys,
    wallClocks,
  }: Pick<RunHistory, 'memoryLosses' | 'keys' | 'wallClocks'>): Promise<readonly Violation[]> {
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
    const skewMs = 2 * (wallClocks?.errorMsMax ?? 0);
    const { corruptions } = this.#deps.cluster;
    const repairedMs = corruptions?.repairedMs.bind(corruptions);
    return this.#watchers.flatMap(({ watched }) => watched.proven(memoryLosses, writes, skewMs, repairedMs));
  }

  get counts(): { readonly changes: number; readonly gaps: number } {
    const sum = (pick: (watcher: Watcher) => number): number =>
      this.#watchers.reduce((total, watcher) => total + pick(watcher), 0);
    return { changes: sum(({ changes }) => changes), gaps: sum(({ gaps }) => gaps) };
  }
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
