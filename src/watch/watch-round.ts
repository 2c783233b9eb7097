/**
 * One phase of a watch, in which the watch follows a fixed set of replicas and sends the changes in their logs to the client.
 *
 * Each replica starts by syncing with its peers (settled-changes.ts). Until that sync finishes, the client isn't guaranteed to
 * receive, or be able to read, all existing data. Changes are normally sent without waiting for the sync. If the client requested
 * the existing keys, however, the replica lists its records first.
 *
 * A watch that has read all of its changes waits in the node's subscription to that replica (subscription.ts).
 */

import type { Strength } from '../core/consistency-level.ts';
import type { NodeId } from '../core/identity.ts';
import { sleep } from '../env/async.ts';
import { type FollowChanges, FollowChanges_Step, type FollowedChanges } from '../gen/kindred/peer/v1/peer.ts';
import { listFields, settleFields } from '../previous-release/expected-fields.ts';
import { batchBytesOf } from './change-feed.ts';
import { laterPlaces, placesOfOthers, stillAhead } from './core/moved-watch.ts';
import type { NameRange } from './core/range-index.ts';
import { type LogPlace, noPlaces, type ResumePoint } from './core/resume-point.ts';
import type { WatchedKeys } from './core/watched-keys.ts';
import { quorumMessage } from './follow-calls.ts';
import type { FollowedPlan, FollowedPlans } from './followed-plan.ts';
import { FollowedReplica, type FollowingRound } from './followed-replica.ts';
import { askUntilAnswered, followQuery, type RoundEnd, waitMs } from './replica-queries.ts';
import { progressOf } from './subscription.ts';
import type { CallKind, PolledWatch, WatchHub } from './watch-hub.ts';
import type { Watcher, WatchMessage } from './watcher.ts';

/** The part of a watch that outlasts a `WatchRound`. */
export interface RunningWatch extends NameRange {
  readonly hub: WatchHub;
  readonly watcher: Watcher;
  readonly plans: FollowedPlans;
  readonly keys: WatchedKeys;
  readonly isKey: boolean;
  readonly isCurrentWanted: boolean;
  readonly strength: Strength | undefined;
  /** See `WatchResponse.catching_up`. */
  isCatchingUp: boolean;
  /** Returns true if the watch should move away from this replica. */
  isAvoided(node: NodeId): boolean;
  /** Called once, when a replica has to be replaced or the watcher has closed. */
  roundEnded(round: WatchRound, why: RoundEnd): void;
}

/** The client gets a heartbeat if nothing has been sent for this long. */
export const silentMsMax = 10_000;
/** The bounds of the delay between attempts to sync a single key, or to list a corrupt record. */
const retryMsMin = 250;
const retryMsMax = 2_000;
/** How long the listing of a range pauses in total for the repair of corrupt records. It then omits them. */
const repairMsMax = 3_000;
/** A watch that is further behind than this reads its changes with those of the watches that are resuming. */
const backlogChangesMin = 1_000;
/**
 * The listing of existing keys pauses to send pending changes once this many have accumulated. This is well below the capacity of
 * the smallest log, which holds 1,000 changes even with keys of the maximum length.
 */
const changesBehindMax = 100;
const nothing = new Uint8Array(0);

export class WatchRound implements FollowingRound, PolledWatch {
  readonly watch: RunningWatch;
  readonly #replicas: readonly FollowedReplica[];
  #plan: FollowedPlan;
  #others: readonly LogPlace[];
  #ahead: readonly LogPlace[];
  #isOver = false;
  #hasBegun = false;
  /** The number of replicas whose missed changes have been sent. */
  #resumed = 0;
  /** True once the client has been notified that all replicas are synced. */
  #isSynced: boolean;
  /** The last queued message, until it has been delivered. Only one message is sent at a time. */
  #telling: Promise<void> | undefined;
  #reportedAtMs: number;

  constructor(watch: RunningWatch, plan: FollowedPlan, point: ResumePoint | undefined) {
    this.watch = watch;
    this.#plan = plan;
    this.#others = point?.others ?? noPlaces;
    this.#ahead = point?.ahead ?? noPlaces;
    this.#isSynced = point?.isSynced === true;
    this.#reportedAtMs = watch.hub.dependencies.env.clock.monotonicMs();
    this.#replicas = plan.list.map(
      (node, at) =>
        new FollowedReplica(
          this,
          point?.places[at] ?? { node, log: 0, position: 0, readTo: 0 },
          this.#isSynced,
        ),
    );
  }

  get connection(): object | undefined {
    return this.watch.watcher.connection;
  }

  get followed(): readonly NodeId[] {
    return this.#plan.list;
  }

  get version(): number | undefined {
    const { version } = this.#plan;
    return version === this.watch.hub.dependencies.layout.version ? version : undefined;
  }

  replicaOf(recordKey: Uint8Array): NodeId | undefined {
    return this.watch.plans.replicaOf(this.#plan, recordKey);
  }

  /** True once the starting position has been sent. */
  get hasBegun(): boolean {
    return this.#hasBegun;
  }

  /** Resolves when the most recent message has been delivered, so that the watch can continue. Rejects if delivery fails. */
  get told(): Promise<void> | undefined {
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

  /** Resolves when the watch has caught up, or this `WatchRound` has ended. A new watch starts at the end of the logs. */
  async run(isNew: boolean, isGap: boolean): Promise<void> {
    try {
      if (isNew) await Promise.all(this.#replicas.map((replica) => this.#begin(replica)));
      await this.#notify(() => {
        this.#hasBegun = true;
        return this.#message({ isFirst: true, isGap });
      });
      // The client may have disconnected while the first message was being sent.
      if (this.#isOver) return;
      this.watch.hub.startPolling(this);
      this.poll(true);
      await Promise.all(this.#replicas.flatMap((replica) => this.#catchUpWith(replica)));
    } catch (error) {
      this.fail(error);
    }
  }

  end(why: RoundEnd): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.watch.hub.stopPolling(this);
    for (const { member } of this.#replicas) member?.dismiss();
    this.watch.roundEnded(this, why);
  }

  fail(error: unknown): void {
    if (!this.#isOver) this.watch.watcher.fail(error);
  }

  wake(replica: FollowedReplica): void {
    // The subscription is still updating its members.
    Promise.resolve()
      .then(() => this.#follow(replica))
      .catch((error: unknown) => this.fail(error));
  }

  poll(isKeepDue: boolean): void {
    this.#renewPlan();
    const { list, sharing } = this.#plan;
    for (const node of list) if (this.watch.isAvoided(node)) this.end({});
    if (this.#isOver || !isKeepDue) return;
    // A failed request is retried at the next interval. Until then, the watch can't fail over to that node.
    for (const node of sharing.keys())
      if (!list.includes(node)) this.watch.hub.keepLog(node, this.watch, list);
  }

  isSilent(nowMs: number): boolean {
    // A client that still has messages queued needs no heartbeat.
    return nowMs - this.#reportedAtMs >= silentMsMax && this.#telling === undefined;
  }

  sendHeartbeat(): void {
    this.#notify(() => this.#message({})).catch((error: unknown) => this.fail(error));
  }

  async #begin(replica: FollowedReplica): Promise<void> {
    const response = await this.#ask(replica, 'start', FollowChanges_Step.STEP_BEGIN);
    if (response === undefined) return;
    const { log, position } = response;
    Object.assign(replica, { log, position, readTo: position });
  }

  /** Starts to follow a replica, and returns the tasks that bring the client up to date. */
  #catchUpWith(replica: FollowedReplica): Promise<void>[] {
    if (replica.isSettled) return [this.watch.isCatchingUp ? this.#resume(replica) : this.#follow(replica)];
    if (this.watch.isCurrentWanted) return [this.#listAndFollow(replica)];
    return [this.#settle(replica, false).then(() => this.#settled(replica)), this.#follow(replica)];
  }

  /** Sends the changes that the client has missed. The first read also reveals whether the replica still has its log. */
  async #resume(replica: FollowedReplica): Promise<void> {
    if (await this.#readOn(replica)) await this.#catchUp(replica, replica.logEnd, 1);
    if (++this.#resumed === this.#replicas.length)
      await this.#notify(() => {
        this.watch.isCatchingUp = false;
        return this.#message({});
      });
    await this.#follow(replica);
  }

  async #listAndFollow(replica: FollowedReplica): Promise<void> {
    await this.#settle(replica, true);
    await this.#list(replica);
    await this.#settled(replica);
    await this.#follow(replica);
  }

  /** Sends changes until there are no more. The subscription then calls `wake` for the next one. */
  async #follow(replica: FollowedReplica): Promise<void> {
    while (!this.#isOver && (await this.#readOn(replica)) && !this.#isOver) {
      const { node, log, logEnd, member } = replica;
      if (member === undefined || member.hasLeft)
        replica.member = this.watch.hub.subscribe({ node, log, position: logEnd }, replica);
      if (replica.member?.rest() === true) return;
    }
  }

  /** Sends the next batch of changes. Returns false once this `WatchRound` has ended. */
  async #readOn(replica: FollowedReplica): Promise<boolean> {
    const kind = replica.logEnd - replica.position < backlogChangesMin ? 'changes' : 'backlog';
    const version = this.#plan.version;
    await this.watch.watcher.transfer({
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
    // Only a few calls for single keys run at once, so a key that can't be synced must not keep its call open.
    const { isKey, strength, hub, watcher } = this.watch;
    const { region, quorum } = quorumMessage(strength);
    const details = { region, quorum, waitMs: isKey ? 0 : waitMs, ...settleFields };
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
      if (isKey) await sleep(hub.dependencies.env.timers, retryMs, watcher.signal);
    }
  }

  async #list(replica: FollowedReplica): Promise<void> {
    const { isKey, hub, watcher } = this.watch;
    const kind = isKey ? 'backlog' : 'listing';
    let page = { partition: 0, after: nothing as Uint8Array, done: false, end: 0 };
    let pausedMs = 0;
    while (!this.#isOver && !page.done) {
      let pauseMs = 0;
      const details = { partition: page.partition, after: page.after, ...listFields };
      await watcher.transfer({
        read: () => this.#ask(replica, kind, FollowChanges_Step.STEP_LIST, details),
        bytesOf: batchBytesOf,
        send: async ({ entries, done, partition, after, end, corrupt }) => {
          // The client would take an omitted key for a deleted one, so ask for the same page again.
          if (corrupt === true && (isKey || pausedMs < repairMsMax)) {
            pauseMs = Math.min(retryMsMax, retryMsMin + pausedMs);
            page.end = end;
            return;
          }
          page = { partition, after, done, end };
          replica.readTo = end;
          if (entries.length > 0) await this.#notify(() => this.#message({ entries, isListed: true }));
        },
      });
      pausedMs += pauseMs;
      if (pauseMs > 0) await sleep(hub.dependencies.env.timers, pauseMs, watcher.signal);
      // Catch up fully before `synced`. The listing omits a linearizable key whose deletion is in progress, and that deletion can
      // still fail. The key's change then delivers its value. After a pause, a change also reveals a repair that didn't last.
      await this.#catchUp(replica, page.end, page.done || pauseMs > 0 ? 1 : changesBehindMax);
    }
  }

  async #settled(replica: FollowedReplica): Promise<void> {
    if (this.#isOver) return;
    replica.isSettled = true;
    if (!this.#replicas.every(({ isSettled }) => isSettled)) return;
    await this.#notify(() => {
      this.#isSynced = true;
      this.watch.isCatchingUp = false;
      return this.#message({ isSynced: true });
    });
  }

  /** Calls a replica, with retries. Resolves with `undefined` once this `WatchRound` has ended. */
  async #ask(
    { node, log, position }: LogPlace,
    kind: CallKind,
    step: FollowChanges_Step,
    details?: Partial<FollowChanges>,
  ): Promise<FollowedChanges | undefined> {
    const { hub, keys } = this.watch;
    const place = { node, log, position };
    const isOver = (): boolean => {
      this.#renewPlan();
      return this.#isOver;
    };
    const query = Object.assign(followQuery(step, keys, this.#plan.list, place), details);
    const outcome = await askUntilAnswered(hub.dependencies, place, isOver, () =>
      hub.ask(node, kind, query, () => !isOver()),
    );
    if (outcome?.kind === 'ended') this.end(outcome.why);
    return outcome?.kind === 'answered' && !this.#isOver ? outcome.value : undefined;
  }

  /** Adopts a new cluster map, or ends this `WatchRound` if that map moves a partition. */
  #renewPlan(): void {
    if (this.#isOver) return;
    const plan = this.watch.plans.renewed(this.#plan);
    if (plan === undefined) this.end({});
    else if (plan !== this.#plan) {
      this.#plan = plan;
      this.#others = noPlaces;
      for (const replica of this.#replicas) replica.others = noPlaces;
    }
  }

  #message(
    what: Partial<Pick<WatchMessage, 'entries' | 'isListed' | 'isFirst' | 'isGap' | 'isSynced'>>,
  ): WatchMessage {
    const { point } = this;
    return {
      entries: what.entries ?? [],
      isListed: what.isListed === true,
      isFirst: what.isFirst === true,
      isGap: what.isGap === true,
      isSynced: what.isSynced === true,
      isReplayed: point.ahead.length > 0,
      knownUntil: point.isSynced ? Math.min(...this.#replicas.map(({ knownUntil }) => knownUntil)) : 0,
      point,
    };
  }

  /** Queues a message. `make` runs just before sending, so that the message has the latest positions. */
  async #notify(make: () => WatchMessage): Promise<void> {
    const telling = this.#telling?.then(() => this.#send(make)) ?? this.#send(make);
    this.#telling = telling;
    await telling;
    if (this.#telling === telling) this.#telling = undefined;
  }

  async #send(make: () => WatchMessage): Promise<void> {
    const { hub, watcher } = this.watch;
    if (this.#isOver || !watcher.isOpen()) return;
    this.#reportedAtMs = hub.dependencies.env.clock.monotonicMs();
    await watcher.notify(make());
  }
}
