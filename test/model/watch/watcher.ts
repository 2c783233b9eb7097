/** A client that watches a range of keys, and the node that serves it. Mirrors `src/watch/watch-run.ts` and `watch-round.ts`. */

import { quorumOf } from '../../../src/core/consistency-level.ts';
import type { NodeId } from '../../../src/core/identity.ts';
import { stableOwnerClass } from '../../../src/core/layout/owner-class.ts';
import { recordKeysOf } from '../../../src/core/layout/record-key.ts';
import type { ChangeLog } from '../../../src/watch/core/change-log.ts';
import { othersNeeded } from '../../../src/watch/core/followed-replicas.ts';
import { laterPlaces, placesOfOthers, stillAhead } from '../../../src/watch/core/moved-watch.ts';
import type { FollowedPlace, LogPlace, ResumePoint } from '../../../src/watch/core/resume-point.ts';
import { type FollowedPlan, FollowedPlans } from '../../../src/watch/followed-plan.ts';
import { type FollowedShare, FollowedShares } from '../../../src/watch/followed-share.ts';
import type { RangeSyncs } from './range-syncs.ts';
import { bucket, keyCount, lacks, type Replica, type World } from './world.ts';

interface Followed extends FollowedPlace {
  log: number;
  position: number;
  readTo: number;
  knownUntil: number;
  others: readonly LogPlace[];
  isSettled: boolean;
  /** The number of watched keys that have been listed. */
  listed: number;
  /** The log position up to which the replica must sync. `undefined` until the first request. */
  settlesAt: number | undefined;
}

interface Round {
  plan: FollowedPlan;
  readonly replicas: readonly Followed[];
  others: readonly LogPlace[];
  ahead: readonly LogPlace[];
  /** True once the client has received the first message. */
  isBegun: boolean;
  /** The writes that were acknowledged before the start. */
  readonly owed: Int32Array;
}

const changesMax = 5;
const allKeys = { kind: 'range', range: recordKeysOf(bucket) } as const;

export class Watcher {
  readonly name: string;
  readonly #world: World;
  readonly #syncs: RangeSyncs;
  /** The watched keys. */
  readonly #range: readonly number[];
  readonly #isCurrentWanted: boolean;
  readonly #plans: FollowedPlans;
  readonly #shares = new Map<NodeId, FollowedShares>();
  /** For each key, everything that the client knows, and what it has received since the last gap. */
  readonly #known = new Int32Array(keyCount);
  readonly #sent = new Int32Array(keyCount);
  #round: Round | undefined;
  /** The resume points of the node and of the client. */
  #point: ResumePoint | undefined;
  #token: ResumePoint | undefined;
  #isGap = false;
  #mustRead = false;
  #isSynced = false;

  constructor(world: World, syncs: RangeSyncs, name: string, isCurrentWanted: boolean) {
    this.#world = world;
    this.#syncs = syncs;
    this.name = name;
    this.#isCurrentWanted = isCurrentWanted;
    const { layout, random, replicas } = world;
    const self = random.pick(replicas).id;
    const from = random.pick([0, 0, 1, 3]);
    this.#range = Array.from({ length: random.pick([3, keyCount - from]) }, (_, at) => from + at);
    this.#plans = new FollowedPlans({ self, layout }, allKeys);
  }

  advance(): void {
    const { random, isCalm } = this.#world;
    if (this.#mustRead) this.#read();
    if (this.#round === undefined) this.#connect();
    else if (!isCalm && random.percent(2)) this.#breakOff();
    else this.#follow(this.#round, random.pick(this.#round.replicas));
  }

  /** Checks that the client has received every acknowledged write. */
  check(): void {
    if (!this.#isSynced || this.#mustRead) this.#world.fail('stuck', this.name);
    this.#checkKnown(this.#world.acknowledged, 'a change was never told');
  }

  #checkKnown(states: Int32Array, kind: string): void {
    for (const key of this.#range)
      if (lacks(this.#known[key] as number, states[key] as number))
        this.#fail(kind, key, states[key] as number);
  }

  #fail(kind: string, key: number, state: number): void {
    const known = (this.#known[key] as number).toString(2);
    this.#world.fail(kind, `${this.name} has key ${key} as ${known} instead of ${state.toString(2)}`);
  }

  /** Interrupts the watch. The client resumes with its token, or a new client starts without one. */
  #breakOff(): void {
    this.#round = undefined;
    this.#point = this.#token;
    this.#isGap = false;
    if (!this.#world.random.percent(20)) return;
    this.#token = undefined;
    this.#point = undefined;
    this.#forget();
  }

  #forget(): void {
    this.#known.fill(0);
    this.#sent.fill(0);
    this.#mustRead = false;
    this.#isSynced = false;
  }

  #connect(): void {
    const world = this.#world;
    const before = this.#point;
    const isWhole = before?.isSynced === true || !this.#isCurrentWanted;
    const canResume = (place: LogPlace): boolean =>
      world.replica(place.node).isUp && this.#logOf(place) !== undefined;
    const moved = before && isWhole ? this.#plans.goOn(before, canResume) : undefined;
    if (before !== undefined && moved === undefined) this.#isGap = true;
    const plan = moved?.plan ?? this.#plans.choose((node) => world.replica(node).isUp);
    if (plan === undefined) return;
    const point = moved?.point;
    if (point?.places.some(({ node }) => before?.places.every((place) => place.node !== node))) world.moves++;
    this.#point = point;
    const isSettled = point?.isSynced === true;
    const replicas = plan.list.map((node, at): Followed => {
      const place = point?.places[at] ?? { node, ...world.mark(world.replica(node)) };
      return {
        readTo: place.position,
        ...place,
        knownUntil: 0,
        others: [],
        isSettled,
        listed: 0,
        settlesAt: undefined,
      };
    });
    const ahead = world.bug === 'nothing-ahead' ? [] : (point?.ahead ?? []);
    this.#round = {
      plan,
      replicas,
      others: point?.others ?? [],
      ahead,
      isBegun: false,
      owed: world.acknowledged.slice(),
    };
    world.log(
      () =>
        `${this.name} follows ${replicas.map(({ node, position }) => `${node} from ${position}`).join(', ')}`,
    );
  }

  #logOf({ node, log: name, position }: LogPlace): ChangeLog | undefined {
    const { log, isUp } = this.#world.replica(node);
    if (!isUp || log.name !== name) return undefined;
    if (this.#world.bug === 'reach-unchecked') return log;
    return log.reachesBackTo(position) ? log : undefined;
  }

  #follow(round: Round, followed: Followed): void {
    const replica = this.#world.replica(followed.node);
    const log = this.#logOf(followed);
    if (log === undefined) {
      if (round.isBegun) this.#point = this.#pointOf(round);
      this.#round = undefined;
      return;
    }
    if (!round.isBegun) this.#begin(round);
    const share = this.#shareOf(round, replica);
    if (!followed.isSettled && (this.#isCurrentWanted || this.#world.random.percent(50)))
      this.#settle(round, followed, replica, share);
    else this.#readLog(round, followed, replica, share);
  }

  /** Sends the first message. */
  #begin(round: Round): void {
    round.isBegun = true;
    if (this.#isGap) {
      this.#world.gaps++;
      if (this.#world.bug !== 'gap-not-told') this.#forget();
    }
    this.#isGap = false;
    this.#token = this.#pointOf(round);
  }

  #shareOf({ plan }: Round, { id }: Replica): FollowedShare {
    let shares = this.#shares.get(id);
    if (shares === undefined) {
      shares = new FollowedShares(id, this.#world.layout);
      this.#shares.set(id, shares);
    }
    return shares.of(allKeys, plan.list) as FollowedShare;
  }

  #settle(round: Round, followed: Followed, replica: Replica, share: FollowedShare): void {
    const world = this.#world;
    followed.settlesAt ??= followed.position;
    if (!this.#isHeldElsewhere(replica, share, followed.settlesAt)) {
      const others = [...share.others].map((node) => world.replica(node)).filter(({ isUp }) => isUp);
      if (others.length > 0) this.#syncs.begin(replica, world.random.pick(others), this.#range);
      return;
    }
    const key = this.#range[followed.listed];
    if (this.#isCurrentWanted && key !== undefined) {
      followed.listed++;
      if (!share.has(world.layout.partitionOf(world.recordKeys[key] as Uint8Array))) return;
      followed.readTo = replica.log.end;
      this.#notify(round, [key], replica);
      return;
    }
    followed.isSettled = true;
    this.#token = this.#pointOf(round);
    if (!this.#token.isSynced) return;
    this.#isSynced = true;
    this.#mustRead = !this.#isCurrentWanted;
    if (this.#isCurrentWanted) this.#checkKnown(round.owed, 'what existed was not told');
  }

  /** Mirrors `SettledChanges`. */
  #isHeldElsewhere(replica: Replica, { partitions }: FollowedShare, position: number): boolean {
    if (this.#world.bug === 'begins-unsettled') return true;
    return partitions.every((partition) => {
      const replicas = this.#world.layout.placementFor(stableOwnerClass(0)).replicas(partition);
      const holding = replicas.filter((node) =>
        this.#syncs.isHeld(replica, this.#world.replica(node), this.#range, position),
      ).length;
      return holding >= othersNeeded(replicas.length, quorumOf(replicas.length));
    });
  }

  /** Mirrors `ChangeFeed`. */
  #readLog(round: Round, followed: Followed, replica: Replica, share: FollowedShare): void {
    const { bug, recordKeys, random } = this.#world;
    const { log, compared, queue } = replica;
    const keys = new Set<number>();
    const from = Math.max(followed.position, log.first - 1);
    const position = log.readAfter(
      Math.min(from, log.end),
      random.between(1, changesMax),
      (partition, recordKey) => {
        const key = recordKey.at(-1) ?? -1;
        if (share.has(partition) && this.#range.includes(key)) keys.add(key);
      },
    );
    if (bug !== 'told-before-stored' && queue.some(({ key }) => keys.has(key))) return;
    const reached = bug === 'newest-place' ? Number.POSITIVE_INFINITY : position;
    followed.position = position;
    followed.others = compared.placesAt(share.others, reached);
    followed.knownUntil = compared.knownUntil(share.others, position) ?? 0;
    followed.readTo = Math.max(followed.readTo, position);
    if (keys.size === 0) return;
    if (bug !== 'ahead-by-position') followed.readTo = log.end;
    this.#notify(
      round,
      [...keys].filter((key) => recordKeys[key] !== undefined),
      replica,
    );
  }

  #pointOf(round: Round): ResumePoint {
    const { replicas, plan } = round;
    const { bug } = this.#world;
    const said = [...plan.sharing].map(([node, places]): [NodeId, readonly number[]] => [
      node,
      places.slice(0, 1),
    ]);
    const others = placesOfOthers(replicas, bug === 'one-home-says' ? new Map(said) : plan.sharing);
    round.others = laterPlaces(round.others, others);
    round.ahead = stillAhead(round.ahead, round.others);
    return {
      isSynced: replicas.every(({ isSettled }) => isSettled),
      plan: plan.sum,
      map: 1,
      places: replicas.map(({ node, log, position, readTo }) => ({ node, log, position, readTo })),
      others: round.others,
      ahead: round.ahead,
    };
  }

  #notify(round: Round, keys: readonly number[], { disk }: Replica): void {
    const point = this.#pointOf(round);
    this.#token = point;
    for (const key of keys) {
      const state = disk[key] as number;
      if (lacks(state, this.#sent[key] as number) && point.ahead.length === 0)
        this.#fail('a state went back', key, state);
      (this.#sent[key] as number) |= state;
      (this.#known[key] as number) |= state;
    }
    if (point.isSynced && !this.#mustRead)
      this.#checkUntil(Math.min(...round.replicas.map(({ knownUntil }) => knownUntil)));
  }

  /** Checks `complete_until`. */
  #checkUntil(until: number): void {
    for (const key of this.#range)
      for (const { storedAt, disk } of this.#world.replicasOfKey(key))
        for (const [bit, at] of storedAt) {
          const state = (disk[key] as number) & (1 << bit);
          if (at < until && lacks(this.#known[key] as number, state))
            this.#fail('complete too early', key, state);
        }
  }

  /** Reads the watched keys, as a client does when the watch instructs it to. */
  #read(): void {
    for (const key of this.#range) {
      const state = this.#world.read(key);
      if (state === undefined) return;
      (this.#known[key] as number) |= state;
    }
    this.#mustRead = false;
  }
}
