/**
 * Follows one replica's change log for all of this node's watches of a bucket. The subscription reads only the changed keys, and
 * looks them up in an index. It carries no values, so it queues nothing for a slow watch.
 *
 * As in etcd, a watch is either synced or unsynced. A *synced* member has read all of its changes, and waits without a timer or a
 * call of its own. Its position advances with the subscription. When one of its keys changes, the member becomes *unsynced*, and
 * reads from the replica on its own until it has passed that change.
 */

import type { NodeId } from '../core/identity.ts';
import { sleep } from '../env/async.ts';
import { nameOf } from '../env/key-name.ts';
import { FollowChanges_Step, type FollowedChanges } from '../gen/kindred/peer/v1/peer.ts';
import { type NameRange, RangeIndex } from './core/range-index.ts';
import type { LogPlace } from './core/resume-point.ts';
import { type WatchedKeys, widened } from './core/watched-keys.ts';
import { askUntilAnswered, followQuery, type RoundEnd, waitMs } from './replica-queries.ts';
import type { WatchDependencies } from './watcher.ts';

/** What a watch knows once it has reached a position. See `FollowedChanges`. */
export interface Progress {
  readonly position: number;
  readonly knownUntil: number;
  readonly others: readonly LogPlace[];
  /** The map version under which `others` is valid. */
  readonly version: number;
}

/** `version` is the map version at the time of the request. */
export function progressOf({ position, knownUntil, others }: FollowedChanges, version: number): Progress {
  return { position, knownUntil, others: others as LogPlace[], version };
}

/** A watch's reader of one replica. */
export interface Subscriber {
  readonly keys: WatchedKeys;
  /** The same keys as strings. */
  readonly range: NameRange;
  readonly position: number;
  /** Returns true if the watch reads this key from this replica. */
  follows(recordKey: Uint8Array): boolean;
  /** Advances past changes that don't concern the watch. */
  skipTo(progress: Progress): void;
  /** Called when a synced member has changes to read, or has been dismissed. */
  wake(): void;
  /** Called if the replica can no longer be followed. */
  end(why: RoundEnd): void;
  fail(error: unknown): void;
}

export interface SubscriptionDependencies extends WatchDependencies {
  /** Returns how long to pause after a poll that woke no member. */
  readonly pauseMs: () => number;
  readonly onClosed: () => void;
}

/** The first nonzero long-poll timeout. Short polls give new watches their failover positions sooner. */
const waitMsFirst = 250;

export class Subscription {
  readonly #deps: SubscriptionDependencies;
  readonly #node: NodeId;
  readonly #log: number;
  readonly #members = new Set<Member>();
  readonly #index = new RangeIndex<Member>();
  /** Includes the keys of all members. */
  #keys: WatchedKeys | undefined;
  #progress: Progress;

  constructor(dependencies: SubscriptionDependencies, { node, log, position }: LogPlace) {
    this.#deps = dependencies;
    this.#node = node;
    this.#log = log;
    this.#progress = { position, knownUntil: 0, others: [], version: 0 };
  }

  get progress(): Progress {
    return this.#progress;
  }

  join(subscriber: Subscriber): Member {
    const member = new Member(this, subscriber);
    this.#members.add(member);
    this.#index.add(member.range, member);
    const keys = this.#keys === undefined ? subscriber.keys : widened(this.#keys, subscriber.keys);
    if (keys !== this.#keys) {
      // This abandons the poll in flight, whose response would leave out the new member's keys.
      this.#keys = keys;
      this.#poll(keys).catch((error: unknown) => this.#close((each) => each.subscriber.fail(error)));
    }
    return member;
  }

  leave(member: Member): void {
    if (!this.#members.delete(member)) return;
    this.#index.delete(member.range, member);
    if (this.#members.size === 0) this.#close(() => undefined);
  }

  async #poll(keys: WatchedKeys): Promise<void> {
    const { env, layout, ask, pauseMs } = this.#deps;
    const node = this.#node;
    const isOver = (): boolean => keys !== this.#keys;
    for (let withinMs = 0; !isOver(); withinMs = Math.min(waitMs, 2 * withinMs + waitMsFirst)) {
      const { version } = layout;
      const place = { node, log: this.#log, position: this.#progress.position };
      // With only this replica in the list, it reports all of its partitions, whichever other replicas the members follow.
      const query = followQuery(FollowChanges_Step.STEP_READ, keys, [node], place);
      const outcome = await askUntilAnswered(this.#deps, place, isOver, () =>
        ask(node, { ...query, waitMs: withinMs, omitsRecords: true }),
      );
      if (outcome === undefined || isOver()) return;
      if (outcome.kind === 'ended') {
        // The log may still cover the members' own positions, so each of them has to find out.
        if (outcome.why.lost !== undefined) this.#close((member) => member.dismiss());
        else this.#close((member) => member.subscriber.end(outcome.why));
        return;
      }
      const { position, end } = outcome.value;
      const hasMatched = this.#dispatch(outcome.value, version);
      // The pause gathers unwatched writes into larger batches.
      if (!hasMatched && position >= end) await sleep(env.timers, pauseMs());
    }
  }

  /** Returns true if a member's key has changed. */
  #dispatch(response: FollowedChanges, version: number): boolean {
    const { entries, position, unchangedTo = 0 } = response;
    if (unchangedTo > this.#progress.position) this.#progress = { ...this.#progress, position: unchangedTo };
    const matched: Member[] = [];
    for (const { key } of entries)
      for (const member of this.#index.itemsAt(nameOf(key))) {
        if (!member.subscriber.follows(key)) continue;
        // One match wakes a member, so the remaining keys needn't find it again.
        this.#index.delete(member.range, member);
        matched.push(member);
      }
    for (const member of matched) this.#index.add(member.range, member);
    for (const member of matched) member.changed(position);
    this.#progress = progressOf(response, version);
    return matched.length > 0;
  }

  #close(tell: (member: Member) => void): void {
    if (this.#keys === undefined) return;
    this.#keys = undefined;
    this.#deps.onClosed();
    const members = [...this.#members];
    this.#members.clear();
    for (const member of members) tell(member);
  }
}

export class Member {
  readonly subscriber: Subscriber;
  readonly #subscription: Subscription;
  /** None of the member's keys has changed between this position and the subscription's. */
  #unchangedFrom: number;
  #isSynced = false;

  constructor(subscription: Subscription, subscriber: Subscriber) {
    this.#subscription = subscription;
    this.subscriber = subscriber;
    this.#unchangedFrom = subscription.progress.position;
  }

  get range(): NameRange {
    return this.subscriber.range;
  }

  get hasLeft(): boolean {
    return this.#unchangedFrom === Number.POSITIVE_INFINITY;
  }

  /** Marks the member as synced until its next change. Returns false if it may already have changes to read. */
  rest(): boolean {
    this.#isSynced = this.subscriber.position >= this.#unchangedFrom;
    return this.#isSynced;
  }

  /** Moves a synced member to the subscription's position. */
  advance(): void {
    if (this.#isSynced) this.subscriber.skipTo(this.#subscription.progress);
  }

  /** Reports a change between the subscription's position and `through`. */
  changed(through: number): void {
    this.#unchangedFrom = through;
    if (!this.#isSynced || this.subscriber.position >= through) return;
    this.advance();
    this.#isSynced = false;
    this.subscriber.wake();
  }

  /** Takes the member out of the subscription, and wakes it. */
  dismiss(): void {
    this.changed(Number.POSITIVE_INFINITY);
    this.#subscription.leave(this);
  }
}
