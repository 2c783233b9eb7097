/** Acts as the operator of a cluster with regions, who polls each node's lag and runs barriers, and checks both against the disks. */

import { LongRunning_State } from '../../src/gen/kindred/v1/operation.ts';
import { barrierHolds } from '../checkers/barrier-holds.ts';
import type { RunHistory, Violation } from '../checkers/history.ts';
import { type KeyNow, lagIsABound } from '../checkers/lag-is-a-bound.ts';
import { localStaysLocal } from '../checkers/local-stays-local.ts';
import { oneWanCopy } from '../checkers/one-wan-copy.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { BarrierPlan, KeyName, RegionsPlan } from './plan/seed-plan.ts';
import type { WatchersDependencies } from './watchers.ts';
import type { ClientConnection } from './world/client-connection.ts';
import { eventKind } from './world/world.ts';

const callOptions = { timeoutMs: 2_000 };
const barrierTimeout = { seconds: 20, nanos: 0 };
const barrierPollMs = 25;
/** The time after the faults in which every barrier must have succeeded. */
const stoppedWithinMs = 60_000;

export class RegionMonitors {
  readonly #deps: WatchersDependencies;
  readonly #violations: Violation[] = [];
  #running = 0;
  #isStopped = false;
  #problem: string | undefined;

  constructor(dependencies: WatchersDependencies) {
    this.#deps = dependencies;
  }

  start(): void {
    const { plan, cluster, owner, randomFor } = this.#deps;
    const { regions } = plan;
    if (regions === undefined) return;
    const members = cluster.connections('monitor', owner);
    for (const node of plan.nodes) this.#run(() => this.#pollLag(node, members, regions));
    for (const [index, barrier] of (regions.barriers ?? []).entries())
      this.#run(() => this.#insistOnBarrier(barrier, members, randomFor(`barrier ${index}`)));
  }

  /** Resolves when no call is in flight. */
  async stop(): Promise<void> {
    const { time } = this.#deps;
    this.#isStopped = true;
    if (this.#running === 0) return;
    const boundMs = time.nowMs + stoppedWithinMs;
    await time.until(
      () => this.#running === 0,
      boundMs,
      'all barriers succeed',
      () => this.#problem,
    );
  }

  end({ keys }: RunHistory): readonly Violation[] {
    const { plan, cluster, recorder } = this.#deps;
    if (plan.regions === undefined || cluster.regions === undefined) return [];
    const { wanCopies, outranked, violations } = cluster.regions;
    // A round trip to another region takes twice as long.
    const local = {
      deadlineMs: plan.regions.delayMs,
      lackingContext: cluster.lackingContext,
      updates: recorder.updates,
    };
    return [
      ...violations,
      ...this.#violations,
      ...keys.flatMap((key) => oneWanCopy(key, wanCopies, outranked)),
      ...(plan.regions.isLocallyCalm === true ? keys.flatMap((key) => localStaysLocal(key, local)) : []),
    ];
  }

  #run(task: () => Promise<void>): void {
    const { scheduler, owner } = this.#deps;
    this.#running++;
    scheduler.at(scheduler.nowMicros, owner, eventKind.client, () => {
      void task().then(() => this.#running--);
    });
  }

  async #pollLag(
    node: string,
    members: readonly ClientConnection[],
    { lagCheckMs }: RegionsPlan,
  ): Promise<void> {
    const { cluster, keys, time } = this.#deps;
    while (!this.#isStopped) {
      await this.#pause(lagCheckMs);
      const askedMs = time.nowMs;
      const mapVersion = cluster.maps.number;
      const result = await members.find((member) => member.node === node)?.topology(callOptions);
      // The report is about the keys that the node has in its own map.
      if (
        result?.kind !== 'answered' ||
        result.response.topology?.epoch !== mapVersion ||
        mapVersion !== cluster.maps.number
      )
        continue;
      const lagsMs = new Map(
        result.response.regionStatus?.lags.map(({ fromRegion, lag }) => [
          fromRegion,
          lag === undefined
            ? Number.POSITIVE_INFINITY
            : this.#withFreezes(node, askedMs, lag.seconds * 1_000 + lag.nanos / 1_000_000),
        ]),
      );
      if ([...lagsMs.values()].every((ms) => ms === Number.POSITIVE_INFINITY)) continue;
      const report = { node, lagsMs, askedMs, answeredMs: time.nowMs };
      for (const key of keys) {
        const now = this.#keyNow(
          key,
          (replicas) => replicas.filter((replica) => replica === node),
          'entryNow',
        );
        this.#violations.push(...lagIsABound(now, cluster.faults, report));
      }
    }
  }

  /** Adds the time for which the node's clocks were stopped within the reported lag, because the node can't measure that time. */
  #withFreezes(node: string, askedMs: number, lagMs: number): number {
    return this.#deps.cluster.faults.periods
      .filter(({ kind, target }) => kind === 'freeze' && target === node)
      .sort((a, b) => b.untilMs - a.untilMs)
      .reduce((ms, { fromMs, untilMs }) => (untilMs >= askedMs - ms ? ms + untilMs - fromMs : ms), lagMs);
  }

  /** Starts barriers until one succeeds. */
  async #insistOnBarrier(
    { atMs, region }: BarrierPlan,
    members: readonly ClientConnection[],
    random: SeededRandom,
  ): Promise<void> {
    const { plan, cluster, keys, time } = this.#deps;
    await this.#pause(atMs);
    for (;;) {
      const local = members.filter((member) => member.region === region);
      const startedMs = time.nowMs;
      const planned = new Map(keys.map((key) => [key, cluster.plannedReplicasOf(key)]));
      if (
        await this.#barrier(region, random.pick(local.length > 0 && random.percent(70) ? local : members))
      ) {
        for (const key of keys) {
          // A change that started after the barrier had finished promises nothing about its new replicas.
          const nodes = cluster
            .plannedReplicasOf(key)
            .filter((node) => plan.regions?.ofNodes[node] === region && planned.get(key)?.includes(node));
          const now = this.#keyNow(key, () => nodes, 'durableNow');
          this.#violations.push(
            ...barrierHolds(now, cluster.faults, { region, startedMs, endedMs: time.nowMs }),
          );
        }
        return;
      }
      await this.#pause(random.between(100, 500));
    }
  }

  /** Returns true if the barrier succeeded. */
  async #barrier(region: string, through: ClientConnection): Promise<boolean> {
    let result = await through.startBarrier(
      { region, withoutNodeIds: [], timeout: barrierTimeout },
      callOptions,
    );
    while (
      result.kind === 'answered' &&
      result.response.operation?.state === LongRunning_State.STATE_RUNNING
    ) {
      await this.#pause(barrierPollMs);
      result = await through.operation({ id: result.response.operation.id }, callOptions);
    }
    if (result.kind === 'answered' && result.response.operation?.state === LongRunning_State.STATE_DONE)
      return true;
    this.#problem =
      result.kind === 'failed' ? result.message : JSON.stringify(result.response.operation?.error);
    return false;
  }

  #keyNow(
    name: KeyName,
    select: (replicas: readonly string[]) => readonly string[],
    view: 'entryNow' | 'durableNow',
  ): KeyNow {
    const { cluster } = this.#deps;
    const { bucket, key } = name;
    const writes = cluster.acknowledgements.writes.filter(
      (write) => write.key === key && write.bucket === bucket,
    );
    return { ...name, ...cluster.observed(bucket, key, { select, view }), writes };
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => this.#deps.env.timers.after(ms, resolve));
  }
}
