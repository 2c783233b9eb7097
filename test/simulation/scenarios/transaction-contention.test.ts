// @module-tag slow

/** Transactions that compete for the same keys. All times are virtual. */

import { expect, test } from 'vitest';
import { AskOwner_Step } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { KeyStep } from '../../../src/gen/kindred/peer/v1/transaction.ts';
import { ErrorReason, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { add, atLeast, bank, key } from '../../support/transaction-parts.ts';
import type { PeerCall } from './harness/peer-traffic.ts';
import { names, textOf, valuesOf } from './harness/requests.ts';
import { twoPhaseOnly } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

let cluster: SimulatedCluster;
const regions = { eu: 1, us: 1, ap: 1 };
const threeRegions = { regions, roundTripMs: 150, buckets: [{ ...bank, copies: regions }] };
/** Three nodes form a single replica set, which has one leader. */
const severalLeaders = { nodes: 4 };
const shortTimeout = { timeouts: { request_ms: 400, deadline_margin_ms: 25 } };
const notApplied = { detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED } };
const overloaded = { detail: { ...notApplied.detail, reason: ErrorReason.ERROR_REASON_NODE_OVERLOADED } };

async function start(options?: ClusterOptions): Promise<void> {
  cluster = await SimulatedCluster.start({
    buckets: [bank],
    ...options,
    settings: { ...twoPhaseOnly, ...options?.settings },
  });
  // This elects the leaders of all partitions.
  await cluster.eventually(() =>
    cluster.anyNode.keyValue.transact({ mutations: names(40).map((name) => add(name, 0)) }),
  );
  await cluster.advance(1_000);
}

function transfer(via: string, from: string, to: string) {
  return cluster.node(via).keyValue.transact({ mutations: [add(from, -1), add(to, 1)] });
}

/** Runs callers on all nodes. `committed` has each node's transfers that were acknowledged within `durationMs`. */
async function run(callers: number, accounts: number, durationMs: number) {
  const random = new SeededRandom(1);
  const endMs = cluster.nowMs + durationMs;
  const committed = cluster.ids.map(() => 0);
  const failures: { readonly error: unknown; readonly tookMs: number }[] = [];
  const call = async (at: number): Promise<void> => {
    const [from, startMs] = [random.between(0, accounts - 1), cluster.nowMs];
    const to = (from + random.between(1, accounts - 1)) % accounts;
    try {
      await transfer(cluster.ids[at] as string, `account${from}`, `account${to}`);
      if (cluster.nowMs <= endMs) committed[at] = (committed[at] as number) + 1;
    } catch (error) {
      failures.push({ error, tookMs: cluster.nowMs - startMs });
      await cluster.advance(100);
    }
  };
  await Promise.all(
    names(callers).map(async (_, caller) => {
      while (cluster.nowMs < endMs) await call(caller % cluster.ids.length);
    }),
  );
  return { committed, total: committed.reduce((sum, count) => sum + count), failures };
}

async function counted(metric: 'restarts' | 'locks_recovered'): Promise<number> {
  const texts = await Promise.all(cluster.running.map((node) => node.metrics()));
  const lines = texts
    .join('\n')
    .matchAll(new RegExp(`^kindred_transaction_${metric}_total\\S* (\\d+)`, 'gm'));
  return [...lines].reduce((sum, [, count]) => sum + Number(count), 0);
}

function isStep({ call }: PeerCall, kind: string): boolean {
  return (
    call.$case === 'leadKey' &&
    call.value.key.length > 0 &&
    KeyStep.decode(call.value.operation).step?.$case === kind
  );
}

/** Returns a key that `start` has locked at this leader. */
function keyLedBy(id: string): string {
  const leaders = new Map<string, string>();
  for (const { call, to } of cluster.traffic.calls)
    if (call.$case === 'leadKey') leaders.set(textOf(call.value.key), to);
  const name = names(40).find((each) => leaders.get(`bank\0${each}`) === id);
  if (name === undefined) throw new Error(`${id} leads none of the keys`);
  return name;
}

test('too many callers commit as much as one, and the rest are rejected early as not applied', async () => {
  await start({ settings: shortTimeout });
  const alone = await run(1, 2, 2_000);
  const { total, failures } = await run(600, 2, 2_000);
  expect(total).toBeGreaterThanOrEqual(alone.total);
  for (const { error } of failures)
    expect(error).toMatchObject({
      ...overloaded,
      message: expect.stringContaining('allow a longer deadline'),
    });
  expect(failures.filter(({ tookMs }) => tookMs < 250).length).toBeGreaterThan(failures.length / 2);
  expect(await counted('locks_recovered')).toBe(0);
});

test('a coordinator whose clock is behind does not starve the others', async () => {
  await start();
  cluster.node('n2').process.clock.jump(-2_000_000);
  const { committed, total } = await run(30, 2, 500);
  expect(Math.min(...committed)).toBeGreaterThan(total / 5);
});

test('no transfer between ten accounts fails across three regions', async () => {
  await start(threeRegions);
  expect((await run(8, 10, 30_000)).failures).toEqual([]);
  expect(await counted('locks_recovered')).toBe(0);
});

test('overload across regions does not lower the throughput', async () => {
  await start(threeRegions);
  const alone = await run(1, 2, 15_000);
  const { total, failures } = await run(60, 2, 15_000);
  expect(total).toBeGreaterThanOrEqual(alone.total);
  for (const { error } of failures) expect(error).toMatchObject(notApplied);
});

test('waiting transactions leave admission slots for other requests', async () => {
  await start({ settings: { limits: { requests_in_flight_max: 64 } } });
  const commits = cluster.hold((call) => isStep(call, 'commit'));
  const transfers: Promise<unknown>[] = [];
  for (const _ of names(100)) {
    transfers.push(transfer('n1', 'a', 'b').catch((error) => expect(error).toMatchObject(overloaded)));
    await cluster.advance(0.5);
  }
  await Promise.all(names(16).map((name) => cluster.put('n1', name, 'x')));
  commits.release();
  await Promise.all(transfers);
});

test.each([
  ['lock', (own: string, other: string) => ({ mutations: [add(own, 1), add(other, 1)] })],
  ['read', (own: string, other: string) => ({ checks: [atLeast(other, 0)], mutations: [add(own, 1)] })],
])('in a deadlock of a lock and a %s, the younger transaction yields', async (kind, request) => {
  await start(severalLeaders);
  const [a, b] = [keyLedBy('n3'), keyLedBy('n2')];
  const remote = cluster.hold(
    (call) => isStep(call, kind) || (kind === 'read' && call.call.$case === 'askOwner'),
  );
  const both = Promise.all([
    cluster.node('n3').keyValue.transact(request(a, b)),
    cluster.node('n2').keyValue.transact(request(b, a)),
  ]);
  await cluster.advance(50);
  remote.release();
  const releasedMs = cluster.nowMs;
  expect(await both).toMatchObject([{ applied: true }, { applied: true }]);
  expect(cluster.nowMs - releasedMs).toBeLessThan(100);
  expect(await counted('restarts')).toBeGreaterThan(0);
  expect(await counted('locks_recovered')).toBe(0);
});

test('a deadlock ends if the younger transaction starts to wait for its own node only after a push', async () => {
  await start(severalLeaders);
  const [a, b] = [keyLedBy('n3'), keyLedBy('n2')];
  const request = (own: string, other: string) => ({ checks: [atLeast(other, 0)], mutations: [add(own, 1)] });
  const locks = cluster.hold((call) => isStep(call, 'lock'));
  const older = cluster.node('n3').keyValue.transact(request(b, a));
  await cluster.advance(20);
  const younger = cluster.node('n2').keyValue.transact(request(a, b));
  await cluster.advance(20);
  const reads = cluster.hold(
    ({ from, call }) =>
      from === 'n2' &&
      call.$case === 'askOwner' &&
      call.value.step === AskOwner_Step.STEP_SHOW &&
      call.value.round === 0,
  );
  locks.release();
  await cluster.advance(50);
  expect(reads.hasCaught()).toBe(true);
  reads.release();
  const releasedMs = cluster.nowMs;
  expect(await Promise.all([older, younger])).toMatchObject([{ applied: true }, { applied: true }]);
  expect(cluster.nowMs - releasedMs).toBeLessThan(200);
});

test('a pause for a backup delays transactions on one key, but rejects none', async () => {
  await start({ settings: { timeouts: { request_ms: 2_000 } } });
  cluster.node('n1').server.parts.transactions.pauses.begin(1, bank.name);
  const results = await Promise.all(names(12).map(() => transfer('n1', 'a', 'b')));
  expect(results.filter(({ applied }) => applied)).toHaveLength(12);
});

test('slow transactions are not aborted, not even by older ones', async () => {
  await start(severalLeaders);
  const [a, b] = [keyLedBy('n3'), keyLedBy('n2')];
  const commits = cluster.hold((call) => isStep(call, 'commit'));
  cluster.node('n2').process.clock.jump(-2_000_000);
  const transfers: Promise<unknown>[] = [];
  for (const via of ['n1', 'n1', 'n1', 'n2', 'n3']) {
    transfers.push(transfer(via, a, b));
    await cluster.advance(20);
  }
  await cluster.advance(900);
  expect(commits.hasCaught()).toBe(true);
  commits.release();
  await Promise.all(transfers);
  expect([await counted('restarts'), await counted('locks_recovered')]).toEqual([0, 0]);
});

test('transfers keep committing on slow links that no region explains', async () => {
  await start();
  for (const id of cluster.ids) cluster.slowDown(id, 100);
  const { total, failures } = await run(3, 2, 10_000);
  expect(failures).toEqual([]);
  expect(total).toBeGreaterThan(8);
  expect(await counted('locks_recovered')).toBe(0);
});

test('transfers keep committing while every process runs only in short slices', async () => {
  await start();
  const running = run(3, 2, 10_000);
  for (const { process } of cluster.nodes) process.suspend();
  await cluster.during(running, 0, async () => {
    for (const { process } of cluster.nodes) {
      process.resume();
      await cluster.advance(5);
      process.suspend();
      await cluster.advance(45);
    }
  });
  for (const { process } of cluster.nodes) process.resume();
  expect((await running).failures).toEqual([]);
  expect(await counted('locks_recovered')).toBe(0);
});

test.each(['process', 'power'] as const)(
  'a coordinator that loses its %s blocks a busy key only briefly',
  async (how) => {
    await start(severalLeaders);
    const [a, b] = [keyLedBy('n3'), keyLedBy('n2')];
    const ends = cluster.hold((call) => call.from === 'n1' && isStep(call, 'resolve'));
    void Promise.allSettled(names(10).map(() => transfer('n1', a, b)));
    await cluster.until(ends.hasCaught);
    cluster.node('n1').kill(how);
    const killedMs = cluster.nowMs;
    await transfer('n3', a, b);
    expect(cluster.nowMs - killedMs).toBeLessThan(1_000);
  },
);

test('a read of 64 busy keys finishes although its passes take longer than a hold lasts', async () => {
  await start();
  for (const id of cluster.ids) cluster.slowDown(id, 30);
  const transfers = run(12, 64, 6_000);
  await cluster.advance(1_000);
  const { results } = await cluster.anyNode.keyValue.transactGet({ keys: names(64, 'account').map(key) });
  expect(results.reduce((sum, result) => sum + Number(valuesOf(result)[0] ?? 0), 0)).toBe(0);
  expect((await transfers).failures).toEqual([]);
});
