/**
 * Four linearizable keys on three replicas, with leader changes, lost and delayed messages, queued disk writes, restarts, single writes,
 * and transactions whose coordinators crash or ignore the pause. An election is one step, and a status record is one variable.
 */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';

/** A task yields how long it sleeps. */
export type Task<Result = void> = Generator<number, Result, void>;

/** A transaction or a single write. */
export interface Write {
  readonly keys: readonly number[];
  outcome: 'committed' | 'aborted' | undefined;
}

export interface KeyRecord {
  readonly stamp: number;
  /** The value is the list of the writes that produced it, so the checker can see which ones a backup contains. */
  readonly writes: readonly Write[];
  readonly intent: Write | undefined;
}

export interface Replica {
  /** Includes the writes that are queued for the disk. */
  accepted: KeyRecord[];
  /** A scan lists only these records. */
  readonly disk: KeyRecord[];
  readonly promised: number[];
  lockLog: number[];
  /** The number of restarts. */
  life: number;
}

interface Leader {
  readonly ballot: number;
  counter: number;
  latest: KeyRecord;
  committed: number;
  writing: number;
}

export const keys: readonly number[] = [0, 1, 2, 3];
const empty: KeyRecord = { stamp: 0, writes: [], intent: undefined };
const runMsMax = 20_000;

export function without<Item>(items: readonly Item[], item: Item): Item[] {
  return items.filter((each) => each !== item);
}

export function recordIn(records: readonly KeyRecord[], key: number): KeyRecord {
  return records[key] as KeyRecord;
}

export class World {
  readonly random: SeededRandom;
  readonly replicas: readonly Replica[] = [0, 1, 2].map(() => ({
    accepted: keys.map(() => empty),
    disk: keys.map(() => empty),
    promised: keys.map(() => 1),
    lockLog: [],
    life: 0,
  }));
  readonly transactions: Write[] = [];
  readonly acknowledged: Write[] = [];
  nowMs = 0;
  pausedUntilMs = 0;
  readonly #tasks: { readonly steps: Task<unknown>; atMs: number }[] = [];
  readonly #leaders: Leader[] = keys.map(() => ({
    ballot: 1,
    counter: 0,
    latest: empty,
    committed: 0,
    writing: 0,
  }));
  readonly #slowPercent: number;
  readonly #lossPercent: number;

  constructor(seed: number) {
    const random = new SeededRandom(seed);
    this.random = random;
    this.#slowPercent = random.pick([2, 10, 25]);
    this.#lossPercent = random.pick([0, 10, 30]);
    for (let count = random.pick([2, 4, 8]); count > 0; count--) this.#spawn(this.#transact());
    for (let count = random.pick([0, 3]); count > 0; count--) this.#spawn(this.#put());
    for (let count = random.pick([0, 1, 4]); count > 0; count--) this.#spawn(this.#fault());
  }

  /** Runs all tasks until `main` has finished. Returns `undefined` if that takes too long. */
  run<Result>(main: Task<Result>): Result | undefined {
    this.#spawn(main);
    while (this.nowMs <= runMsMax) {
      const task = this.#tasks.reduce((first, each) => (each.atMs < first.atMs ? each : first));
      this.nowMs = task.atMs;
      const step = task.steps.next();
      if (step.done !== true) task.atMs += step.value;
      else if (task.steps === main) return step.value as Result;
      else this.#tasks.splice(this.#tasks.indexOf(task), 1);
    }
    return undefined;
  }

  upTo(limitMs: number): number {
    return this.random.below(limitMs * 1_000) / 1_000;
  }

  delay(): number {
    return this.upTo(this.random.percent(this.#slowPercent) ? 40 : 2);
  }

  majority(): Replica[] {
    return without(this.replicas, this.random.pick(this.replicas));
  }

  *readFromLeader(key: number): Task<KeyRecord> {
    yield this.delay();
    for (;;) {
      yield* this.#unlocked(key);
      const leader = this.#leaderOf(key);
      if (leader.committed >= leader.latest.stamp) return leader.latest;
      if (leader.writing > 0) yield 1;
      else yield* this.#write(key, {});
    }
  }

  #spawn(steps: Task<unknown>): void {
    this.#tasks.push({ steps, atMs: this.nowMs });
  }

  #leaderOf(key: number): Leader {
    return this.#leaders[key] as Leader;
  }

  *#deliver(replica: Replica, key: number, ballot: number, record: KeyRecord, onStored: () => void): Task {
    yield this.delay();
    if (this.random.percent(this.#lossPercent) || ballot < (replica.promised[key] as number)) return;
    replica.promised[key] = ballot;
    if (record.stamp > recordIn(replica.accepted, key).stamp) {
      replica.accepted[key] = record;
      if (record.intent !== undefined) replica.lockLog.push(key);
    }
    const { life } = replica;
    const held = recordIn(replica.accepted, key);
    yield this.delay();
    if (replica.life !== life) return;
    if (held.stamp > recordIn(replica.disk, key).stamp) replica.disk[key] = held;
    onStored();
  }

  /** Returns true once a majority has stored the leader's newest record with these changes. */
  *#write(key: number, changes: Partial<KeyRecord>): Task<boolean> {
    const leader = this.#leaderOf(key);
    const record = { ...leader.latest, ...changes, stamp: leader.ballot * 1e6 + ++leader.counter };
    leader.latest = record;
    leader.writing++;
    let stored = 0;
    for (const replica of this.replicas)
      this.#spawn(this.#deliver(replica, key, leader.ballot, record, () => stored++));
    for (const untilMs = this.nowMs + 60; stored < 2 && this.nowMs < untilMs; ) yield 1;
    leader.writing--;
    if (stored >= 2) leader.committed = Math.max(leader.committed, record.stamp);
    return stored >= 2;
  }

  #elect(key: number): void {
    const ballot = this.#leaderOf(key).ballot + 1;
    const [one, other] = this.majority().map((replica) => {
      replica.promised[key] = ballot;
      replica.disk[key] = recordIn(replica.accepted, key);
      return replica.disk[key];
    }) as [KeyRecord, KeyRecord];
    const latest = one.stamp > other.stamp ? one : other;
    this.#leaders[key] = { ballot, counter: 0, latest, committed: one === other ? one.stamp : 0, writing: 0 };
  }

  *#resolve(key: number, transaction: Write): Task {
    const { intent, writes } = this.#leaderOf(key).latest;
    if (intent !== transaction) return;
    yield* this.#write(key, {
      intent: undefined,
      writes: intent.outcome === 'committed' ? [...writes, intent] : writes,
    });
  }

  /** Waits until the key is unlocked or locked by `own`. Fences a holder that takes too long. */
  *#unlocked(key: number, own?: Write): Task {
    for (let sinceMs = this.nowMs; ; yield 1) {
      const { intent } = this.#leaderOf(key).latest;
      if (intent === undefined || intent === own) return;
      if (this.nowMs - sinceMs < 50) continue;
      intent.outcome ??= 'aborted';
      this.#spawn(this.#resolve(key, intent));
      sinceMs = this.nowMs;
    }
  }

  *#lock(key: number, transaction: Write, onLocked: () => void): Task {
    do {
      yield this.delay();
      yield* this.#unlocked(key, transaction);
    } while (transaction.outcome === undefined && !(yield* this.#write(key, { intent: transaction })));
    onLocked();
  }

  *#transact(): Task {
    const { random } = this;
    yield this.upTo(120);
    // The pause is only a request, and a node may not have received it.
    if (random.percent(80)) while (this.nowMs < this.pausedUntilMs) yield 1;
    const first = random.pick(keys);
    const transaction: Write = { keys: [first, random.pick(without(keys, first))], outcome: undefined };
    this.transactions.push(transaction);
    let locks = 0;
    for (const key of transaction.keys) this.#spawn(this.#lock(key, transaction, () => locks++));
    while (locks < 2) yield 1;
    yield this.delay();
    // The coordinator may crash before it commits, or before it has resolved every intent.
    if (random.percent(5)) return;
    transaction.outcome ??= 'committed';
    if (transaction.outcome === 'committed') this.acknowledged.push(transaction);
    for (const key of transaction.keys) {
      if (random.percent(10)) return;
      yield this.delay();
      this.#spawn(this.#resolve(key, transaction));
    }
  }

  *#put(): Task {
    yield this.upTo(120);
    const key = this.random.pick(keys);
    const single: Write = { keys: [key], outcome: 'committed' };
    yield* this.#unlocked(key);
    const writes = [...this.#leaderOf(key).latest.writes, single];
    if (yield* this.#write(key, { writes })) this.acknowledged.push(single);
  }

  *#fault(): Task {
    const { random } = this;
    yield this.upTo(120);
    if (random.percent(60)) return this.#elect(random.pick(keys));
    const replica = random.pick(this.replicas);
    Object.assign(replica, { accepted: [...replica.disk], lockLog: [], life: replica.life + 1 });
    // A leader writes to its own store first, so a restart that loses a queued write also ends the term.
    for (const key of keys) if (random.percent(40)) this.#elect(key);
  }
}
