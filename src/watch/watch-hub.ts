/** What all watches on a node share: their subscriptions, their calls to the replicas, their plans and one timer. */

import type { NodeId } from '../core/identity.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import type { Timer } from '../env/env.ts';
import { nameOf } from '../env/key-name.ts';
import { type FollowChanges, FollowChanges_Step } from '../gen/kindred/peer/v1/peer.ts';
import type { LogPlace } from './core/resume-point.ts';
import { firstKeyOf, type WatchedKeys } from './core/watched-keys.ts';
import { type FollowedPlans, PlanCache } from './followed-plan.ts';
import { followQuery } from './replica-queries.ts';
import { SharedCalls } from './shared-calls.ts';
import { StartQueue } from './start-queue.ts';
import { type Member, type Subscriber, Subscription } from './subscription.ts';
import { Turnstile } from './turnstile.ts';
import type { ReplicaResponse, WatchDependencies } from './watcher.ts';

/**
 * Each kind of call has its own queue for each replica, so the events of established watches
 * never wait behind a storm of new ones.
 */
export type CallKind = 'changes' | 'backlog' | 'listing' | 'key-sync' | 'start';

/** The number of concurrent calls to one replica. */
const callsMax: Readonly<Record<CallKind, number>> = {
  changes: 128,
  backlog: 16,
  listing: 8,
  'key-sync': 64,
  /** The replica combines the syncs that these calls wait for. A limit would let large ranges delay small ones. */
  start: Number.POSITIVE_INFINITY,
};

const deliveriesPerTick = 64;
const pollMs = 1_000;
/** How often to ask the other replicas to keep their change logs. A replica drops its log if no watch is using it. */
const keepEveryMs = 60_000;
/** The bounds of a subscription's pause. A node with more subscriptions pauses longer, which limits their total cost. */
const pauseMsMin = 10;
const pauseMsMax = 100;

export interface PolledWatch {
  readonly connection: object | undefined;
  readonly followed: readonly NodeId[];
  /** Checks that the watch still follows the right replicas. With `isKeepDue`, it also calls `keepLog` for the other replicas. */
  poll(isKeepDue: boolean): void;
  /** Returns true if a heartbeat is due. */
  isSilent(nowMs: number): boolean;
  sendHeartbeat(): void;
}

export class WatchHub {
  readonly dependencies: WatchDependencies;
  readonly starts: StartQueue;
  readonly deliveries: Turnstile;
  readonly #plans = new PlanCache();
  readonly #subscriptions = new Map<string, Subscription>();
  readonly #calls = new Map<string, SharedCalls<FollowChanges, ReplicaResponse>>();
  readonly #polled = new Set<PolledWatch>();
  readonly #keptAtMs = new Map<NodeId, number>();
  /** Includes every replica that a polled watch follows. */
  readonly #followed = new Set<NodeId>();
  #timer: Timer | undefined;
  #polledVersion = 0;
  #allKeptAtMs = 0;
  #isSendingHeartbeats = false;

  constructor(dependencies: WatchDependencies) {
    const { timers } = dependencies.env;
    this.dependencies = dependencies;
    this.starts = new StartQueue(timers);
    this.deliveries = new Turnstile(deliveriesPerTick, (task) => timers.endOfTick(task));
  }

  plansOf(keys: WatchedKeys): FollowedPlans {
    return this.#plans.plansOf(this.dependencies, keys);
  }

  /** Joins the subscription to a replica's log. If there is none, it starts at `end`. */
  subscribe(end: LogPlace, subscriber: Subscriber): Member {
    const name = `${end.node} ${end.log} ${bucketNameOf(firstKeyOf(subscriber.keys))}`;
    let subscription = this.#subscriptions.get(name);
    if (subscription === undefined) {
      const pauseMs = (): number => Math.min(pauseMsMax, Math.max(pauseMsMin, 2 * this.#subscriptions.size));
      const onClosed = (): void => void this.#subscriptions.delete(name);
      subscription = new Subscription({ ...this.dependencies, pauseMs, onClosed }, end);
      this.#subscriptions.set(name, subscription);
    }
    return subscription.join(subscriber);
  }

  /** Calls a replica. Resolves with `undefined` if the call is no longer wanted when it reaches the front of its queue. */
  ask(
    node: NodeId,
    kind: CallKind,
    query: FollowChanges,
    isWanted: () => boolean,
  ): Promise<ReplicaResponse | undefined> {
    const { env, ask } = this.dependencies;
    let calls = this.#calls.get(`${kind} ${node}`);
    if (calls === undefined) {
      // Listings can differ in their position. If the log has lost the latest one, it has lost them all.
      const execute = (queries: readonly FollowChanges[]): Promise<ReplicaResponse> =>
        ask(
          node,
          queries.reduce((latest, next) => (next.position > latest.position ? next : latest)),
        );
      calls = new SharedCalls({ timers: env.timers, deliveries: this.deliveries, execute }, callsMax[kind]);
      this.#calls.set(`${kind} ${node}`, calls);
    }
    return calls.run(callNameOf(query), query, isWanted);
  }

  /** Asks a replica to keep its change log, unless another watch has just done so. */
  keepLog(node: NodeId, watch: { readonly keys: WatchedKeys }, replicas: readonly NodeId[]): void {
    const { env, ask } = this.dependencies;
    const nowMs = env.clock.monotonicMs();
    if (nowMs - (this.#keptAtMs.get(node) ?? Number.NEGATIVE_INFINITY) < pollMs) return;
    this.#keptAtMs.set(node, nowMs);
    void ask(node, followQuery(FollowChanges_Step.STEP_BEGIN, watch.keys, replicas, { log: 0, position: 0 }));
  }

  startPolling(watch: PolledWatch): void {
    this.#polled.add(watch);
    for (const node of watch.followed) this.#followed.add(node);
    this.#timer ??= this.dependencies.env.timers.every(pollMs, () => this.poll());
  }

  stopPolling(watch: PolledWatch): void {
    this.#polled.delete(watch);
    if (this.#polled.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Runs once per second. Also call it when the cluster map changes. */
  poll(): void {
    const { env, layout, isHung = () => false } = this.dependencies;
    const nowMs = env.clock.monotonicMs();
    const isKeepDue = nowMs - this.#allKeptAtMs >= keepEveryMs;
    if (isKeepDue) this.#allKeptAtMs = nowMs;
    if (isKeepDue || layout.version !== this.#polledVersion || [...this.#followed].some(isHung)) {
      this.#polledVersion = layout.version;
      for (const watch of this.#polled) watch.poll(isKeepDue);
      this.#followed.clear();
      for (const { followed } of this.#polled) for (const node of followed) this.#followed.add(node);
    }
    const silent: PolledWatch[] = [];
    for (const watch of this.#polled) if (watch.isSilent(nowMs)) silent.push(watch);
    if (silent.length > 0 && !this.#isSendingHeartbeats) void this.#sendHeartbeats(silent, nowMs);
  }

  /** Sends a connection's heartbeats together, so that they share a write. Events never queue behind more than one heartbeat. */
  async #sendHeartbeats(silent: readonly PolledWatch[], nowMs: number): Promise<void> {
    this.#isSendingHeartbeats = true;
    for (const watches of Map.groupBy(silent, ({ connection }) => connection).values())
      for (const watch of watches) {
        const wait = this.deliveries.enter();
        if (wait !== undefined) await wait;
        if (watch.isSilent(nowMs)) watch.sendHeartbeat();
      }
    this.#isSendingHeartbeats = false;
  }
}

/** Returns the same name for queries that can share a response. */
function callNameOf(query: FollowChanges): string {
  const { step, from, to, homes, log, position, partition, after, region, quorum } = query;
  if (step === FollowChanges_Step.STEP_BEGIN) return bucketNameOf(from);
  const common = `${step} ${homes.join()} ${log}`;
  const keys = `${from.length} ${to.length} ${nameOf(from)}${nameOf(to)}`;
  if (step === FollowChanges_Step.STEP_LIST) return `${common} ${partition} ${keys}${nameOf(after)}`;
  if (step === FollowChanges_Step.STEP_READ) return `${common} ${position} ${keys}`;
  return `${common} ${position} ${region} ${quorum} ${keys}`;
}
