/**
 * One phase of a watch, in which the watch follows a fixed set of replicas and sends the changes in their logs to the client.
 *
 * Each replica starts by syncing with its peers (settled-changes.ts). Until that sync finishes, the client isn't guaranteed to
 * receive, or be able to read, all existing data. Changes are normally sent without waiting for the sync. If the client requested
 * the existing keys, however, the replica lists its records first.
 *
 * A watch that has read all of its changes waits in the node's subscription to that replica (subscription.ts).
 */

import type { NodeId } from '../core/identity.ts';
import { Semaphore, sleep } from '../env/async.ts';
import { type FollowChanges, FollowChanges_Step, type FollowedChanges } from '../gen/kindred/peer/v1/peer.ts';
import { batchBytesOf } from './change-feed.ts';
import { laterPlaces, placesOfOthers, stillAhead } from './core/moved-watch.ts';
import type { LogPlace, ResumePoint } from './core/resume-point.ts';
import type { WatchedKeys } from './core/watched-keys.ts';
import { quorumMessage } from './follow-calls.ts';
import type { FollowedPlan, FollowedPlans } from './followed-plan.ts';
import { FollowedReplica, type FollowingRound } from './followed-replica.ts';
import { askUntilAnswered, followQuery, type RoundEnd, waitMs } from './replica-queries.ts';
import { progressOf } from './subscription.ts';
import type { CallKind, PolledWatch, WatchHub } from './watch-hub.ts';
import type { Watcher, WatchMessage, WatchRequest } from './watcher.ts';

export interface WatchRoundDependencies {
  readonly hub: WatchHub;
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

/** The client gets a heartbeat if nothing has been sent for this long. */
export const silentMsMax = 10_000;
/** How often to ask the other replicas to keep their change logs. A replica drops its log if no watch is using it. */
const keepEveryMs = 60_000;
/** The bounds of the delay between attempts to sync a single key. */
const retryMsMin = 250;
const retryMsMax = 2_000;
/** A watch that is further behind than this reads its changes with those of the watches that are resuming. */
const backlogChangesMin = 1_000;
/**
 * The listing of existing keys pauses to send pending changes once this many have accumulated. This is well below the capacity of
 * the smallest log, which holds 1,000 changes even with keys of the maximum length.
 */
const changesBehindMax = 100;
const nothing = new Uint8Array(0);
const noPlace = { log: 0, position: 0 };

export class WatchRound implements FollowingRound, PolledWatch {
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
    this.#reportedAtMs = dependencies.hub.dependencies.env.clock.monotonicMs();
    this.#replicas = plan.list.map(
      (node, at) =>
        new FollowedReplica(this, point?.places[at] ?? { node, ...noPlace, readTo: 0 }, this.#isSynced),
    );
  }

  get keys(): WatchedKeys {
    return this.#request.keys;
  }

  get version(): number | undefined {
    const { version } = this.#plan;
    return version === this.#deps.hub.dependencies.layout.version ? version : undefined;
  }

  replicaOf(recordKey: Uint8Array): NodeId | undefined {
    return this.#deps.plans.replicaOf(this.#plan, recordKey);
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
    for (const { member } of this.#replicas) member?.advance();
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
    const { hub } = this.#deps;
    hub.startPolling(this);
    this.poll(hub.dependencies.env.clock.monotonicMs());
    for (const replica of this.#replicas) this.#follow(replica).catch((error: unknown) => this.fail(error));
    return await this.#over.promise;
  }

  end(why: RoundEnd): void {
    this.#isOver = true;
    this.#deps.hub.stopPolling(this);
    for (const { member } of this.#replicas) member?.dismiss();
    this.#over.resolve(why);
  }

  fail(error: unknown): void {
    this.#over.reject(error);
  }

  poll(nowMs: number): void {
    const { hub, isAvoided } = this.#deps;
    this.#renewPlan();
    if (this.#plan.list.some(isAvoided)) this.end({});
    if (this.#isOver) return;
    if (nowMs - this.#keptAtMs >= keepEveryMs) {
      this.#keptAtMs = nowMs;
      const { list, sharing } = this.#plan;
      const query = followQuery(FollowChanges_Step.STEP_BEGIN, this.keys, list, noPlace);
      // A failed request is retried at the next interval. Until then, the watch can't fail over to that node.
      for (const node of sharing.keys()) if (!list.includes(node)) hub.keepLog(node, query);
    }
    // A client that still has messages queued needs no heartbeat.
    if (nowMs - this.#reportedAtMs < silentMsMax || this.#waiting > 0) return;
    this.#reportedAtMs = nowMs;
    this.#sendHeartbeat().catch((error: unknown) => this.fail(error));
  }

  async #sendHeartbeat(): Promise<void> {
    await this.#deps.hub.deliveries.enter();
    await this.#notify(() => this.#message({}));
  }

  async #begin(replica: FollowedReplica): Promise<void> {
    const response = await this.#ask(replica, 'start', FollowChanges_Step.STEP_BEGIN);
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
      settled.catch((error: unknown) => this.fail(error));
    }
    while ((await this.#readOn(replica)) && !this.#isOver) {
      const { node, log, logEnd, member } = replica;
      if (member === undefined || member.hasLeft)
        replica.member = this.#deps.hub.subscribe({ node, log, position: logEnd }, replica);
      await replica.member?.nextChange();
    }
  }

  /** Sends the next batch of changes. Returns false once this `WatchRound` has ended. */
  async #readOn(replica: FollowedReplica): Promise<boolean> {
    const kind = replica.logEnd - replica.position < backlogChangesMin ? 'changes' : 'backlog';
    const version = this.#plan.version;
    await this.#watcher.transfer({
      read: () => this.#ask(replica, kind, FollowChanges_Step.STEP_READ),
      bytesOf: batchBytesOf,
      send: async (response) => {
        const { entries, end } = response;
        const progress = progressOf(response, version);
        replica.logEnd = end;
        if (entries.length === 0) replica.skipTo(progress);
        else
          await this.#notify(() => {
            replica.skipTo(progress);
            replica.readTo = end;
            return this.#message({ entries });
          });
      },
    });
    return !this.#isOver;
  }

  /** Sends the changes up to `end` if there are at least `changesMin`, so that the log doesn't evict them during a long listing. */
  async #catchUp(replica: FollowedReplica, end: number, changesMin: number): Promise<void> {
    if (end - replica.position < changesMin) return;
    while (replica.position < end && (await this.#readOn(replica)));
  }

  /** Waits until the replica has synced with its peers. If `isAlone` is true, also sends the replica's changes while waiting. */
  async #settle(replica: FollowedReplica, isAlone: boolean): Promise<void> {
    const { node, log, position } = replica;
    // Each key needs a sync of its own. Only a few run at once, so a key that can't be synced must not wait in its call.
    const isKey = this.keys.kind === 'key';
    const details = {
      ...quorumMessage(this.#request.strength),
      waitMs: isKey ? 0 : waitMs,
      onlyWatched: true,
    };
    for (let retryMs = retryMsMin; !this.#isOver; retryMs = Math.min(retryMsMax, 2 * retryMs)) {
      const kind = isKey ? 'key-sync' : 'start';
      const response = await this.#ask(
        { node, log, position },
        kind,
        FollowChanges_Step.STEP_SETTLE,
        details,
      );
      if (response === undefined) return;
      if (isAlone) await this.#catchUp(replica, response.end, changesBehindMax);
      if (response.done) return;
      if (isKey) await sleep(this.#deps.hub.dependencies.env.timers, retryMs, this.#watcher.signal);
    }
  }

  async #list(replica: FollowedReplica): Promise<void> {
    const kind = this.keys.kind === 'key' ? 'backlog' : 'listing';
    let page = { partition: 0, after: nothing as Uint8Array, done: false, end: 0 };
    while (!this.#isOver && !page.done) {
      const details = { partition: page.partition, after: page.after, omitsDeleted: true };
      await this.#watcher.transfer({
        read: () => this.#ask(replica, kind, FollowChanges_Step.STEP_LIST, details),
        bytesOf: batchBytesOf,
        send: async ({ entries, done, partition, after, end }) => {
          page = { partition, after, done, end };
          replica.readTo = end;
          if (entries.length > 0) await this.#notify(() => this.#message({ entries, isListed: true }));
        },
      });
      // Catch up fully before `synced`. The listing omits a linearizable key whose deletion is in progress, and that deletion can
      // still fail. The key's change then delivers its value.
      await this.#catchUp(replica, page.end, page.done ? 1 : changesBehindMax);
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
    kind: CallKind,
    step: FollowChanges_Step,
    details: Partial<FollowChanges> = {},
  ): Promise<FollowedChanges | undefined> {
    const { hub } = this.#deps;
    const place = { node, log, position };
    const isOver = (): boolean => {
      this.#renewPlan();
      return this.#isOver;
    };
    const query = { ...followQuery(step, this.keys, this.#plan.list, place), ...details };
    const outcome = await askUntilAnswered(hub.dependencies, place, isOver, () =>
      hub.ask(node, kind, query, () => !isOver()),
    );
    if (outcome?.kind === 'ended') this.end(outcome.why);
    return outcome?.kind === 'answered' && !this.#isOver ? outcome.value : undefined;
  }

  /** Adopts a new cluster map, or ends this `WatchRound` if that map moves a partition. */
  #renewPlan(): void {
    if (this.#isOver) return;
    const plan = this.#deps.plans.renewed(this.#plan);
    if (plan === undefined) this.end({});
    else if (plan !== this.#plan) {
      this.#plan = plan;
      this.#others = [];
      for (const replica of this.#replicas) replica.others = [];
    }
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
      this.#reportedAtMs = this.#deps.hub.dependencies.env.clock.monotonicMs();
      this.#telling = this.#watcher.notify(message);
      await this.#telling;
    };
    return this.#sending.run(send).finally(() => this.#waiting--);
  }
}
