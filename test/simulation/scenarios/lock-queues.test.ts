// @module-tag gate

/** Who gets a contended lock, and what the waiters cost. */

import { expect, test } from 'vitest';
import type { PutResponse } from '../../../src/gen/kindred/v1/kv.ts';
import { silentMsMax } from '../../../src/key-value/core/lock-queue.ts';
import { collect, keyOf, names, ttl } from './harness/requests.ts';
import { locks, noAntiEntropy } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

const name = 'locks:job';
const key = keyOf(name);
const ifAbsent = { condition: { test: { $case: 'absent', value: true } } } as const;

let cluster: SimulatedCluster;
let leader: string;
let others: [string, string];
let holders: string[];
let puts: number;

/** Starts a cluster in which the lock is held. */
async function start({ settings, ...options }: ClusterOptions = {}, ttlSeconds = 3_000): Promise<void> {
  cluster = await SimulatedCluster.start({
    buckets: [locks],
    settings: { ...noAntiEntropy, ...settings },
    ...options,
  });
  leader = (await cluster.put('n1', name, '', { ...ifAbsent, ...ttl(ttlSeconds) })).report
    ?.coordinator as string;
  others = cluster.ids.filter((id) => id !== leader) as [string, string];
  holders = [];
  puts = 0;
}

function put(via: string, waiterId?: string): Promise<PutResponse> {
  puts++;
  return cluster.put(via, name, '', { ...ifAbsent, ...ttl(3_000), waiterId });
}

const tryLock = async (via: string, waiterId?: string) => (await put(via, waiterId)).applied;
const wait = (via: string, waiterId: string) => cluster.node(via).keyValue.waitForLock({ key, waiterId });
const release = (via = others[0]) => cluster.delete(via, name);

async function takeTurn(via: string, id: string): Promise<void> {
  let taken = await put(via, id);
  for (; !taken.applied; taken = await put(via, id)) await collect(wait(via, id));
  holders.push(id);
  await cluster.delete(via, name, { causality: { $case: 'context', value: taken.context } });
}

/** Starts waiters one after another, on alternating nodes. */
async function line(ids: readonly string[], nodes = cluster.ids): Promise<Promise<void>[]> {
  const turns = [];
  for (const [at, id] of ids.entries()) {
    turns.push(takeTurn(nodes[at % nodes.length] as string, id));
    await cluster.advance(10);
  }
  return turns;
}

/** Releases the lock, and returns how long the waiters then take. */
async function drainMs(turns: readonly Promise<unknown>[]): Promise<number> {
  const startMs = cluster.nowMs;
  await release();
  await Promise.all(turns);
  return cluster.nowMs - startMs;
}

test('waiters on all nodes get the lock in order with two puts each, and use no in-flight slots', async () => {
  await start({ settings: { limits: { requests_in_flight_max: 16 } } });
  const turns = await line(names(90));
  await cluster.advance(15_000);
  expect(await drainMs([...turns, takeTurn(leader, 'last')])).toBeLessThan(silentMsMax);
  expect(holders).toEqual([...names(90), 'last']);
  expect(puts).toBe(2 * 91);
});

test('a lock that expires goes to the first waiter', async () => {
  await start({}, 3);
  const startMs = cluster.nowMs;
  await cluster.advance(500);
  await Promise.all(await line(names(3)));
  expect(holders).toEqual(names(3));
  expect(cluster.nowMs - startMs).toBeLessThan(3_300);
});

test('a lock that a transaction deletes goes to the first waiter', async () => {
  await start();
  const turns = await line(names(3));
  await cluster.anyNode.keyValue.transact({ mutations: [{ op: { $case: 'delete', value: { key } } }] });
  await Promise.all(turns);
  expect(holders).toEqual(names(3));
});

test('a waiter gets heartbeats, and delays no other waiter once it has canceled', async () => {
  await start();
  let turns: Promise<void>[] = [];
  for await (const { ready } of wait(others[0], 'gone')) {
    expect(ready).toBe(false);
    turns = await line(['a']);
    break;
  }
  expect(await drainMs(turns)).toBeLessThan(200);
});

test('a waiter that gives up on its turn delays no other waiter, even if its put arrives late', async () => {
  await start();
  const called = collect(wait(others[0], 'gone'));
  await cluster.advance(10);
  const next = collect(wait(leader, 'a'));
  await release();
  await called;
  const startMs = cluster.nowMs;
  await collect(cluster.node(others[1]).keyValue.waitForLock({ key, waiterId: 'gone', leave: true }));
  await next;
  expect(await tryLock(leader, 'gone')).toBe(false);
  await Promise.all(await line(['a', 'b']));
  expect(cluster.nowMs - startMs).toBeLessThan(200);
});

test('hundreds of frozen waiters time out together, and the others keep their order', async () => {
  await start();
  const turns: Promise<unknown>[] = [];
  for (const id of names(3)) {
    turns.push(...names(100).map((each) => collect(wait(others[0], `${id} ${each}`))));
    await cluster.advance(100);
    turns.push(...(await line([id])));
  }
  expect(await drainMs(turns)).toBeLessThan(5 * silentMsMax);
  expect(holders).toEqual(names(3));
});

test('the waiters of a dead node lose their places', async () => {
  await start();
  const lost = collect(wait(others[1], 'lost'));
  void lost.catch(String);
  await cluster.advance(10);
  const turns = await line(['a'], [leader]);
  cluster.node(others[1]).kill('power');
  expect(await drainMs(turns)).toBeLessThan(silentMsMax + 200);
});

test('a waiter keeps its place when its node shuts down', async () => {
  await start();
  const moving = takeTurn(others[1], 'a').catch((error) => {
    expect(String(error)).toContain('UNAVAILABLE');
    return takeTurn(others[0], 'a');
  });
  await cluster.advance(10);
  const turns = await line(['b'], [leader]);
  await cluster.stop(others[1]);
  await drainMs([moving, ...turns]);
  expect(holders).toEqual(['a', 'b']);
});

test.each(['kill', 'cut', 'stop'] as const)('waiters move to the next leader after a %s', async (fault) => {
  await start();
  const turns = await line(names(4), others);
  await cluster[fault](leader);
  await cluster.advance(3_000);
  expect(await drainMs(turns)).toBeLessThan(200);
});

test('a lost call to a waiter is repaired by the next keepalive', async () => {
  await start();
  const turns = await line(['a', 'b'], [others[0], leader]);
  const lost = cluster.hold(({ call }) => call.$case === 'wakeWaiter');
  await drainMs(turns);
  expect(lost.hasCaught()).toBe(true);
  expect(holders).toEqual(['a', 'b']);
});

test('a client that polls gets its turn, and does not pass a waiter', async () => {
  await start();
  const turns = await line(['a'], others);
  expect(await tryLock(leader)).toBe(false);
  turns.push(...(await line(['b'])));
  const [, isBarging] = await Promise.all([release(leader), tryLock(leader)]);
  expect(isBarging).toBe(false);
  await cluster.advance(1_000);
  expect(await tryLock(leader)).toBe(true);
  expect(holders).toEqual(['a']);
  expect(await drainMs(turns)).toBeLessThan(200);
});

test('a single attempt takes no place, and gets a free lock whose waiter is gone', async () => {
  await start();
  const turns = await line(['a']);
  expect(await tryLock(leader, '')).toBe(false);
  turns.push(...(await line(['b'])));
  await tryLock(leader, 'gone');
  expect(await drainMs(turns)).toBeLessThan(200);
  expect(await tryLock(leader, '')).toBe(true);
});

test('a retry of the put that acquired the lock succeeds although others are waiting', async () => {
  await start();
  await release();
  const send = (retry: boolean) =>
    cluster.put(leader, name, '', {
      ...ifAbsent,
      ...ttl(60),
      waiterId: 'a',
      options: { requestId: Buffer.alloc(16, 1), retry },
    });
  const { revision } = await send(false);
  const turns = await line(['b']);
  expect(await send(true)).toMatchObject({ applied: true, revision });
  turns.push(...(await line(['c'])));
  expect(await drainMs(turns)).toBeLessThan(200);
});

test('a waiter ID must have 1 to 64 characters', async () => {
  await start();
  expect(await tryLock(leader, 'x'.repeat(64))).toBe(false);
  await expect(tryLock(leader, 'x'.repeat(65))).rejects.toThrow('waiter_id');
  for (const id of ['', 'x'.repeat(65)]) await expect(collect(wait(leader, id))).rejects.toThrow('waiter_id');
});
