// @module-tag slow

/** CRDTs that expire, on replicas that missed a touch or a delete, or have a wrong clock. */

import { expect, test } from 'vitest';
import { ErrorReason, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { at, increment, keyOf, type Level, names, ttl } from './harness/requests.ts';
import { localBucket } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

const key = keyOf('k');
/** Without hints and anti-entropy, a replica stays stale until a request repairs it. */
const noRepair = { settings: { anti_entropy: { enabled: false }, hints: { bytes_max: 0 } } };
const twoRegions = { regions: { eu: 3, us: 3 }, buckets: [localBucket('default', { eu: 3, us: 3 })] };
const notApplied = { detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED } };
let cluster: SimulatedCluster;

/** Increments the counter, which lives for 60 seconds if this creates it. Returns the new count. */
async function add(via: string, level: Level = 'quorum'): Promise<string | undefined> {
  const request = { key, changes: increment(), ttl: { seconds: 60 }, ...at(level) };
  return (await cluster.node(via).keyValue.update(request)).value?.count;
}

function touch(via: string, level: Level, options: object = {}) {
  return cluster.node(via).keyValue.touch({ key, ...ttl(3_600), ...at(level, options) });
}

async function startWithCounter(options: ClusterOptions): Promise<void> {
  cluster = await SimulatedCluster.start(options);
  await add(cluster.anyNode.id, 'all');
}

/** Extends the TTL while n3 is down, and starts n3 after the first TTL has passed. */
async function missTouch(): Promise<void> {
  await startWithCounter(noRepair);
  await cluster.stop('n3');
  await touch('n1', 'quorum');
  await cluster.advance(61_000);
  await cluster.start('n3');
}

test.each(['one', 'quorum'] as const)(
  'a replica that missed a touch keeps counting at %s',

  async (level) => {
    await missTouch();
    expect(await add('n3', level)).toBe('2');
    await cluster.advance(61_000);
    expect(await cluster.get('n1', 'k', at('all'))).toEqual(['2']);
  },
);

test('a replica that missed a touch does not let a put replace the counter', async () => {
  await missTouch();
  await expect(cluster.put('n3', 'k', 'v')).rejects.toMatchObject({
    detail: { reason: ErrorReason.ERROR_REASON_TYPE_MISMATCH },
  });
  expect(await cluster.get('n1', 'k', at('all'))).toEqual(['1']);
});

test('a replica that cannot confirm the expiry with a quorum rejects the update', async () => {
  await missTouch();
  await cluster.cut('n3');
  await expect(add('n3', 'one')).rejects.toMatchObject(notApplied);
  await cluster.heal();
  expect(await cluster.get('n1', 'k', at('all'))).toEqual(['1']);
});

test('a replica that missed both the first update and a touch joins the existing counter', async () => {
  cluster = await SimulatedCluster.start(noRepair);
  await cluster.node('n1').keyValue.update({ key: keyOf('other'), changes: increment() });
  await cluster.stop('n3');
  await add('n1');
  await touch('n1', 'quorum');
  await cluster.advance(61_000);
  await cluster.start('n3');
  expect(await add('n3')).toBe('2');
});

test('a replica that is cut off still creates a counter at ONE', async () => {
  await startWithCounter({});
  await cluster.cut('n3');
  const request = { key: keyOf('new'), changes: increment(), ...at('one') };
  expect((await cluster.node('n3').keyValue.update(request)).value?.count).toBe('1');
});

test('a touch at ONE reaches a quorum', async () => {
  await startWithCounter({});
  expect((await touch('n1', 'one')).report?.acked).toBeGreaterThanOrEqual(2);
});

test('a node whose clock is far ahead of the others does not restart a live counter', async () => {
  await startWithCounter({});
  cluster.node('n3').process.clock.jump(120_000_000);
  await cluster.advance(5_000);
  expect(await add('n3')).toBe('2');
});

test('an expired counter starts from zero while one replica is down', async () => {
  await startWithCounter({});
  await cluster.stop('n3');
  await cluster.advance(61_000);
  expect([await add('n1'), await add('n2')]).toEqual(['1', '2']);
});

test('a touch at a local level protects the counter in a region that is then cut off', async () => {
  await startWithCounter({ ...twoRegions, roundTripMs: 100 });
  expect((await touch('eu1', 'local-quorum')).report?.acked).toBeGreaterThanOrEqual(4);
  await cluster.cut('us');
  await cluster.advance(61_000);
  expect(await add('us1', 'local-quorum')).toBe('2');
});

test('a region that is cut off restarts an expired counter, and a touch that cannot reach it fails', async () => {
  await startWithCounter(twoRegions);
  await cluster.cut('us');
  await expect(touch('eu1', 'local-quorum')).rejects.toMatchObject({
    ...notApplied,
    message: expect.stringContaining('needs a quorum in every region'),
  });
  await cluster.advance(61_000);
  expect([await add('us1', 'local-quorum'), await add('us2', 'local-quorum')]).toEqual(['1', '2']);
});

test('the retry of a touch that reached only one region does not succeed either', async () => {
  await startWithCounter(twoRegions);
  const requestId = Buffer.alloc(16, 1);
  const held = cluster.hold(({ to, call }) => to.startsWith('us') && ['relay', 'merge'].includes(call.$case));
  await expect(touch('eu1', 'local-quorum', { requestId })).rejects.toThrow();
  cluster.separate(['eu'], ['us']);
  held.release();
  await expect(touch('eu1', 'local-quorum', { requestId })).rejects.toThrow();
  await cluster.heal();
  expect((await touch('eu1', 'local-quorum', { requestId })).report?.replayed).toBe(true);
});

/** Deletes the counter through n1 while n3 increments it, so that neither has seen the other. */
async function resetUnderTraffic(): Promise<void> {
  await cluster.inSync('k');
  const held = cluster.hold(({ call, to }) => call.$case === 'merge' && to === 'n3');
  await cluster.delete('n1', 'k');
  await add('n3');
  held.release();
  await cluster.inSync('k');
}

test.for([
  ['a shorter TTL', 30],
  ['the same TTL', 60],
  ['a longer TTL', 3_600],
  ['no TTL', undefined],
] as const)('a counter that had %s gets the TTL of the first update after its reset', async ([, seconds]) => {
  cluster = await SimulatedCluster.start();
  await cluster.node('n1').keyValue.update({ key, changes: increment(), ttl: seconds && { seconds } });
  await cluster.advance(20_000);
  await resetUnderTraffic();
  expect([await add('n1'), await add('n2')]).toEqual(['2', '3']);
  await cluster.advance(58_000);
  expect(await cluster.get('n1', 'k', at('all'))).toEqual(['3']);
  await cluster.advance(3_000);
  expect(await cluster.get('n1', 'k', at('all'))).toEqual([]);
});

test('an increment through a replica that missed the reset outlasts the old expiration time', async () => {
  await startWithCounter({});
  await cluster.advance(50_000);
  await resetUnderTraffic();
  await cluster.advance(55_000);
  expect(await cluster.get('n1', 'k', at('all'))).toEqual(['1']);
});

test('a late deletion does not change the TTL of a counter that was created since its read', async () => {
  await startWithCounter(noRepair);
  const { context } = await cluster.node('n3').keyValue.get({ key });
  await cluster.cut('n3');
  await cluster.delete('n1', 'k');
  await cluster.node('n1').keyValue.update({ key, changes: increment(), ttl: { seconds: 3_600 } });
  await cluster.delete('n3', 'k', { causality: { $case: 'context', value: context }, ...at('one') });
  await cluster.heal();
  await cluster.advance(100_000);
  expect(await cluster.get('n1', 'k', at('all'))).toEqual(['1']);
});

test('a map of counters starts empty in every time window, and its record stops growing', async () => {
  cluster = await SimulatedCluster.start({ settings: { data_types: { members_max: 10 } } });
  const sizes: number[] = [];
  for (const window of names(12)) {
    for (const [index, visitor] of [...names(9, `${window}-`), 'regular'].entries()) {
      const request = { key, changes: increment(visitor), ttl: { seconds: 2 } };
      const { value } = await cluster.node(`n${(index % 3) + 1}`).keyValue.update(request);
      expect(value?.fields[visitor]?.count).toBe('1');
    }
    await cluster.advance(2_000);
    await cluster.inSync('k');
    sizes.push(cluster.node('n1').stored('k')?.length ?? 0);
  }
  expect(Math.max(...sizes.slice(6))).toBeLessThan(1.2 * Math.max(...sizes.slice(0, 6)));
});

test.each([
  ['sibling limit', { siblings_max: 3, siblings_warn: 2, value_bytes_max: 1_024 }, 1],
  ['record size limit', { value_bytes_max: 1_024 }, 1_000],
])('expired siblings do not count toward the %s', async (_, limits, bytes) => {
  const buckets = [{ name: 'default', blind_write: 'add-sibling', ...limits }];
  cluster = await SimulatedCluster.start({ buckets, settings: { limits: { record_bytes_max: 20_000 } } });
  for (const value of names(30)) {
    await cluster.put('n1', 'k', value.padEnd(bytes), ttl(1));
    await cluster.advance(1_000);
  }
  await cluster.put('n1', 'k', 'last');
  await cluster.inSync('k');
  expect(await cluster.get('n2', 'k')).toEqual(['last']);
});
