import { expect, test } from 'vitest';
import { valueBytesMax } from '../membership/core/gossip-message.ts';
import { Quotas } from './quotas.ts';

const quota = { operations: 1_600 };
const periodMs = 5_000;

/** Members that hear each other's claims one period after they were published. */
class Members {
  readonly #quotas: readonly Quotas[];
  #entries: readonly (string | undefined)[];
  #nowMs = 0;
  /** The members that have crashed. Their last entries stay. */
  readonly down = new Set<number>();

  /** The `silent` members haven't been heard from. */
  constructor(count: number, silent = 0) {
    this.#quotas = Array.from({ length: count - silent }, () => new Quotas(() => count));
    this.#entries = new Array(count).fill(undefined);
  }

  /** Offers these rates to the first members, and returns the rates that they admitted in the last period. */
  run(periods: number, offered: readonly number[]): number[] {
    let admitted: number[] = [];
    for (let period = 0; period < periods; period++) {
      admitted = offered.map((perSecond, at) => this.#admitted(this.#quotas[at] as Quotas, perSecond));
      this.#nowMs += periodMs;
      const all = this.#entries.map((entry, at) => ({ isUp: !this.down.has(at), entry }));
      this.#entries = all.map(({ isUp, entry }, at) =>
        isUp ? this.#quotas[at]?.rebalance(all.toSpliced(at, 1), this.#nowMs) : entry,
      );
    }
    return admitted;
  }

  #admitted(quotas: Quotas, perSecond: number): number {
    let count = 0;
    for (let call = 0; call < (perSecond * periodMs) / 1000; call++) {
      if (quotas.waitMs('bucket carts', quota, this.#nowMs + (call * 1000) / perSecond) > 0) continue;
      quotas.begun('bucket carts');
      count++;
    }
    return Math.round((count * 1000) / periodMs);
  }
}

test('a client on one of 160 members starts with an equal share, and then gets the whole quota', () => {
  const members = new Members(160);
  expect(members.run(3, [2_000])).toEqual([10]);
  expect(members.run(1, [2_000])).toEqual([1_600]);
});

test('busy members share equally what the others leave', () => {
  expect(new Members(16).run(9, [2_000, 2_000, 150])).toEqual([700, 700, 150]);
});

test('members that become busy together never exceed the quota', () => {
  const members = new Members(16);
  const offered = new Array<number>(16).fill(400);
  // The first period includes the initial burst.
  members.run(1, offered);
  for (let period = 0; period < 5; period++) expect(new Set(members.run(1, offered))).toEqual(new Set([100]));
});

test('a member returns what it has borrowed, and regains it after the other member is idle again', () => {
  const members = new Members(16);
  members.run(4, [2_000]);
  expect(members.run(5, [2_000, 2_000])).toEqual([800, 800]);
  expect(members.run(8, [2_000])).toEqual([1_600]);
});

test('members that have not been heard from keep their equal shares', () => {
  expect(new Members(16, 12).run(5, [2_000])).toEqual([400]);
});

test('a member that is down gives back what it has borrowed', () => {
  const members = new Members(3);
  expect(members.run(4, [2_000])).toEqual([1_600]);
  members.down.add(0);
  expect(members.run(4, [0, 2_000])).toEqual([0, 1_600]);
});

test('a member that is cut off from most members respects their last claims', () => {
  const members = new Members(3);
  members.run(4, [2_000]);
  members.down.add(0).add(2);
  expect(members.run(4, [0, 2_000])).toEqual([0, 800]);
});

/** Returns how many operations fit in the token bucket. */
function exhaust(quotas: Quotas, user: string, nowMs: number): number {
  let count = 0;
  for (; quotas.waitMs(user, { operations: 10 }, nowMs) === 0; count++) quotas.begun(user);
  return count;
}

test('tenants still borrow while one member serves 400 of them', () => {
  const [crowded, other] = [new Quotas(() => 2), new Quotas(() => 2)];
  const users = Array.from({ length: 400 }, (_, at) => `identity tenant-${at}`);
  const [shared, own] = users.slice(-2) as [string, string];
  let entries = ['', ''];
  for (let nowMs = periodMs; nowMs <= 5 * periodMs; nowMs += periodMs) {
    for (const user of users) exhaust(crowded, user, nowMs);
    for (const user of [shared, 'identity elsewhere']) exhaust(other, user, nowMs);
    entries = [crowded, other].map((each, at) =>
      each.rebalance([{ isUp: true, entry: entries[1 - at] }], nowMs),
    );
  }
  const admitted = (user: string, ...members: Quotas[]) =>
    members.map((each) => exhaust(each, user, 6 * periodMs));
  expect(admitted('identity elsewhere', other)).toEqual([10]);
  expect(admitted(own, crowded)).toEqual([10]);
  expect(admitted(shared, crowded, other)).toEqual([5, 5]);
  // Peers recognize the short claims by this ending.
  expect(entries[0]).toMatch(/\*$/);
});

test('claims that do not fit in the gossip entry keep an equal share, and borrow nothing', () => {
  const [crowded, other] = [new Quotas(() => 2), new Quotas(() => 2)];
  const users = Array.from({ length: 1_000 }, (_, at) => `identity é${at}`);
  const last = users.at(-1) as string;
  for (let nowMs = periodMs; nowMs <= 5 * periodMs; nowMs += periodMs) {
    for (const user of users) exhaust(crowded, user, nowMs);
    exhaust(other, last, nowMs);
    const entry = crowded.rebalance([{ isUp: true, entry: '' }], nowMs);
    expect(Buffer.byteLength(entry)).toBeLessThanOrEqual(valueBytesMax);
    other.rebalance([{ isUp: true, entry }], nowMs);
  }
  expect(exhaust(crowded, users[0] as string, 6 * periodMs)).toBe(10);
  expect([crowded, other].map((quotas) => exhaust(quotas, last, 6 * periodMs))).toEqual([5, 5]);
});
