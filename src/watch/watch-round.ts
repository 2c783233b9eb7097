/**
 * One phase of a watch, in which the watch follows a fixed set of replicas and sends the changes in their logs to the client.
 *
 * Each replica starts by syncing with its peers (settled-changes.ts). Until that sync finishes, the client isn't guaranteed to
 * receive, or be able to read, all existing data. Changes are normally sent without waiting for the sync. If the client requested
 * the existing keys, however, the replica lists its records first.
 */

import type { NodeId } from '../core/identity.ts';
import { Semaphore, sleep } from '../env/async.ts';
import type { Timer } from '../env/env.ts';
import { type FollowChanges, FollowChanges_Step, type FollowedChanges } from '../gen/kindred/peer/v1/peer.ts';
import { laterPlaces, placesOfOthers, stillAhead } from './core/moved-watch.ts';
import type { FollowedPlace, LogPlace, ResumePoint } from './core/resume-point.ts';
import { quorumMessage } from './follow-calls.ts';
import type { FollowedPlan, FollowedPlans } from './followed-plan.ts';
import type { WatchDependencies, Watcher, WatchMessage, WatchRequest } from './watcher.ts';

export interface WatchRoundDependencies extends WatchDependencies {
  readonly plans: FollowedPlans;
  /** Returns true if the watch should move away from this replica. */
  readonly isAvoided: (node: NodeId) => boolean;
}

export interface RoundStart {
  readonly plan: FollowedPlan;
  /** The point to resume from, or `undefined` to start at the end of the logs. */
  readonly point: ResumePoint | undefined;
  readonly isGap: boolean;
}

/** The reason that a `WatchRound` ended, if a replica caused it. */
export interface RoundEnd {
  /** A node whose release doesn't support watches. */
  readonly unable?: NodeId;
  /** A node whose store started empty. */
  readonly syncing?: NodeId;
  /** A position that the log no longer covers. */
  readonly lost?: LogPlace;
}

/** A replica, and the position in its log that the client has reached. */
interface FollowedReplica extends FollowedPlace {
  log: number;
  position: number;
  readTo: number;
  /** See `FollowedChanges`. */
  knownUntil: number;
  others: readonly LogPlace[];
  isSettled: boolean;
}

/** The client gets a heartbeat if nothing has been sent for this long. */
const silentMsMax = 10_000;
const pollMs = 1_000;
/** How often to ask the other replicas to keep their change logs. A replica drops its log if no watch is using it. */
const keepEveryMs = 60_000;
/** A replica responds at least this often, so that the watch detects failures and the client learns of anti-entropy progress. */
const waitMs = 5_000;
/** The first nonzero long-poll timeout. The initial request returns immediately, and later timeouts grow up to `waitMs`. */
const waitMsFirst = 250;
/** A replica that is unreachable for this long is replaced. */
const unreachableMsMax = 1_000;
const retryMs = 50;
/**
 * The listing of existing keys pauses to send pending changes once this many have accumulated. This is well below the capacity of
 * the smallest log, which holds 1,000 changes even with keys of the maximum length.
 */
const changesBehindMax = 100;
const nothing = new Uint8Array(0);

export class WatchRound {
  readonly #deps: WatchRoundDependencies;
  readonly #request: WatchRequest;
  readonly #watcher: Watcher;
  readonly #start: RoundStart;
  readonly #replicas: readonly FollowedReplica[];
  readonly #over = Promise.withResolvers<RoundEnd>();
  #plan: FollowedPlan;
  #others: readonly LogPlace[];
  #ahead: readonly LogPlace[];
  #isOver = false;
  #hasBegun = false;
  /** True once the client has been notified that all replicas are synced. */
  #isSynced: boolean;
  /** Ensures that only one message is sent at a time. */
  readonly #sending = new Semaphore(1);
  #telling: Promise<void> = Promise.resolve();
  #waiting = 0;
  #reportedAtMs: number;
  #keptAtMs = Number.NEGATIVE_INFINITY;
  #signs: Timer | undefined;

  constructor(
    dependencies: WatchRoundDependencies,
    request: WatchRequest,
    watcher: Watcher,
    start: RoundStart,
  ) {
    this.#deps = dependencies;
    this.#request = request;
    this.#watcher = watcher;
    this.#start = start;
    const { plan, point } = start;
    this.#plan = plan;
    this.#others = point?.others ?? [];
    this.#ahead = point?.ahead ?? [];
    this.#isSynced = point?.isSynced === true;
    this.#reportedAtMs = dependencies.env.clock.monotonicMs();
    this.#replicas = plan.list.map((node, at) => {
      const place = point?.places[at] ?? { node, log: 0, position: 0, readTo: 0 };
      return { ...place, knownUntil: 0, others: [], isSettled: this.#isSynced };
    });
  }

  /** True once the client has received its starting position. */
  get hasBegun(): boolean {
    return this.#hasBegun;
  }

  /** Resolves when the most recent message has been delivered, so that the watch can continue. Rejects if delivery fails. */
  get told(): Promise<void> {
    return this.#telling;
  }

  /** The resume point after everything that has been sent to the client. */
  get point(): ResumePoint {
    this.#others = laterPlaces(this.#others, placesOfOthers(this.#replicas, this.#plan.sharing));
    this.#ahead = stillAhead(this.#ahead, this.#others);
    return {
      isSynced: this.#isSynced,
      plan: this.#plan.sum,
      map: this.#plan.version,
      places: this.#replicas.map(({ node, log, position, readTo }) => ({ node, log, position, readTo })),
      others: this.#others,
      ahead: this.#ahead,
    };
  }

  /** Resolves when a replica has to be replaced. Rejects when nothing more can be sent to the client. */
  async run(): Promise<RoundEnd> {
    const { point, isGap } = this.#start;
    if (point === undefined) await Promise.all(this.#replicas.map((replica) => this.#begin(replica)));
    if (this.#isOver) return await this.#over.promise;
    await this.#notify(() => this.#message({ isGap }));
    this.#hasBegun = true;
    // The client may have disconnected while the first message was being sent.
    if (this.#isOver) return await this.#over.promise;
    this.#signs = this.#deps.env.timers.every(pollMs, () => this.#poll());
    this.#poll();
    for (const replica of this.#replicas)
      this.#follow(replica).catch((error: unknown) => this.#over.reject(error));
    return await this.#over.promise;
  }

  end(why: RoundEnd): void {
    this.#isOver = true;
    this.#signs?.cancel();
    this.#over.resolve(why);
  }

  async #begin(replica: FollowedReplica): Promise<void> {
    const response = await this.#ask(replica, FollowChanges_Step.STEP_BEGIN);
    if (response === undefined) return;
    const { log, position } = response;
    Object.assign(replica, { log, position, readTo: position });
  }

  async #follow(replica: FollowedReplica): Promise<void> {
    if (!replica.isSettled && this.#request.isCurrentWanted) {
      await this.#settle(replica, true);
      await this.#list(replica);
      await this.#settled(replica);
    } else if (!replica.isSettled) {
      const settled = this.#settle(replica, false).then(() => this.#settled(replica));
      settled.catch((error: unknown) => this.#over.reject(error));
    }
    // Start with short polls, so that the client quickly gets a resume token that also works on other replicas.
    let withinMs = 0;
    while (await this.#readOn(replica, withinMs)) withinMs = Math.min(waitMs, 2 * withinMs + waitMsFirst);
  }

  /** Sends the next batch of changes. Returns false once this `WatchRound` has ended. */
  async #readOn(replica: FollowedReplica, withinMs: number): Promise<boolean> {
    const response = await this.#ask(replica, FollowChanges_Step.STEP_READ, { waitMs: withinMs });
    if (response === undefined) return false;
    const { entries, position, knownUntil, others, end: readTo } = response;
    const move = (): void => {
      Object.assign(replica, { position, knownUntil, others, readTo: Math.max(replica.readTo, position) });
    };
    if (entries.length === 0) move();
    else
      await this.#notify(() => {
        move();
        replica.readTo = readTo;
        return this.#message({ entries });
      });
    return !this.#isOver;
  }

  /** Sends the changes up to `end`, so that the log doesn't evict them during a long listing. */
  async #catchUp(replica: FollowedReplica, end: number): Promise<void> {
    if (end - replica.position < changesBehindMax) return;
    while (replica.position < end && (await this.#readOn(replica, 0)));
  }

  /** Waits until the replica has synced with its peers. If `isAlone` is true, also sends the replica's changes while waiting. */
  async #settle(replica: FollowedReplica, isAlone: boolean): Promise<void> {
    const start = { ...replica };
    while (!this.#isOver) {
      const response = await this.#ask(
        start,
        FollowChanges_Step.STEP_SETTLE,
        quorumMessage(this.#request.strength),
      );
      if (response === undefined) return;
      if (isAlone) await this.#catchUp(replica, response.end);
      if (response.done) return;
    }
  }

  async #list(replica: FollowedReplica): Promise<void> {
    let next = { partition: 0, after: nothing as Uint8Array };
    while (!this.#isOver) {
      const response = await this.#ask(replica, FollowChanges_Step.STEP_LIST, next);
      if (response === undefined) return;
      const { entries, done, partition, after, end } = response;
      replica.readTo = end;
      if (entries.length > 0) await this.#notify(() => this.#message({ entries, isListed: true }));
      if (done) return;
      await this.#catchUp(replica, end);
      next = { partition, after };
    }
  }

  async #settled(replica: FollowedReplica): Promise<void> {
    if (this.#isOver) return;
    replica.isSettled = true;
    if (!this.#replicas.every(({ isSettled }) => isSettled)) return;
    await this.#notify(() => {
      this.#isSynced = true;
      return this.#message({ isSynced: true });
    });
  }

  /** Calls a replica, with retries. Resolves with `undefined` once this `WatchRound` has ended. */
  async #ask(
    { node, log, position }: LogPlace,
    step: FollowChanges_Step,
    details: Partial<Pick<FollowChanges, 'partition' | 'after' | 'waitMs' | 'region' | 'quorum'>> = {},
  ): Promise<FollowedChanges | undefined> {
    const { env, ask, isUp, plans } = this.#deps;
    let reachedMs = env.clock.monotonicMs();
    while (!this.#isOver) {
      const plan = plans.renewed(this.#plan);
      if (plan === undefined) {
        this.end({});
        break;
      }
      if (plan !== this.#plan) {
        this.#others = [];
        for (const replica of this.#replicas) replica.others = [];
      }
      this.#plan = plan;
      const response = await ask(node, { ...this.#query(step), log, position, ...details });
      if (response.kind === 'answer') {
        const { value } = response;
        if (value.lost) this.end({ lost: { node, log, position } });
        else if (this.#isOver) return undefined;
        // The response includes positions in other replicas' logs, for use in a failover. Drop them if the cluster map has changed,
        // because the replicas may have different partitions in common.
        else return plans.renewed(plan) === plan ? value : { ...value, others: [] };
      } else if (response.kind === 'unable') this.end({ unable: node });
      else if (response.kind === 'syncing') this.end({ syncing: node });
      else {
        const nowMs = env.clock.monotonicMs();
        if (isUp(node)) reachedMs = nowMs;
        else if (nowMs - reachedMs >= unreachableMsMax) this.end({});
        await sleep(env.timers, retryMs);
      }
    }
    return undefined;
  }

  #query(step: FollowChanges_Step): FollowChanges {
    const { keys } = this.#request;
    const range = keys.kind === 'key' ? { from: keys.recordKey, to: nothing } : keys.range;
    const replicas = [...this.#plan.list];
    return { step, ...range, homes: replicas, log: 0, position: 0, waitMs, partition: 0, after: nothing };
  }

  #message(what: Partial<Pick<WatchMessage, 'entries' | 'isListed' | 'isGap' | 'isSynced'>>): WatchMessage {
    const { point } = this;
    return {
      entries: [],
      isListed: false,
      isGap: false,
      isSynced: false,
      ...what,
      isReplayed: point.ahead.length > 0,
      knownUntil: point.isSynced ? Math.min(...this.#replicas.map(({ knownUntil }) => knownUntil)) : 0,
      point,
    };
  }

  /** Queues a message. `make` runs just before sending, so that the message has the latest positions. */
  #notify(make: () => WatchMessage): Promise<void> {
    this.#waiting++;
    const send = async (): Promise<void> => {
      if (this.#isOver || this.#watcher.signal.aborted) return;
      const message = make();
      this.#reportedAtMs = this.#deps.env.clock.monotonicMs();
      this.#telling = this.#watcher.notify(message);
      await this.#telling;
    };
    return this.#sending.run(send).finally(() => this.#waiting--);
  }

  #poll(): void {
    const { env, ask, isAvoided } = this.#deps;
    if (this.#plan.list.some(isAvoided)) this.end({});
    const nowMs = env.clock.monotonicMs();
    if (nowMs - this.#keptAtMs >= keepEveryMs) {
      this.#keptAtMs = nowMs;
      const others = [...this.#plan.sharing.keys()].filter((node) => !this.#plan.list.includes(node));
      // A failed request is retried at the next interval. Until then, the watch can't fail over to that node.
      for (const node of others) void ask(node, this.#query(FollowChanges_Step.STEP_BEGIN));
    }
    // A client that still has messages queued needs no heartbeat.
    if (nowMs - this.#reportedAtMs < silentMsMax || this.#waiting > 0) return;
    this.#notify(() => this.#message({})).catch((error: unknown) => this.#over.reject(error));
  }
}
