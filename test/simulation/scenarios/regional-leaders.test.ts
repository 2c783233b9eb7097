/**
 * Linearizable buckets and restarts in a 2+2+1 cluster. Time is virtual, so a request's duration counts its round trips.
 *
 * @module-tag slow
 */

import { beforeEach, expect, test } from 'vitest';
import { clusterId } from '../world/node-config.ts';
import { at, ballotOf, increment, keyOf } from './harness/requests.ts';
import { localBucket, locks } from './harness/settings.ts';
import { regionOf, SimulatedCluster } from './harness/simulated-cluster.ts';

const roundTripMs = 300;
/** The leader region is `us`, which doesn't come first by name. The region `za` has no copies. */
const regions = { us: 2, eu: 2, ap: 1, za: 1 };
const buckets = [
  localBucket('default', { eu: 2, us: 2 }),
  { ...locks, copies: { eu: 2, us: 2, ap: 1 }, leader_region: 'us' },
];
const settings = { anti_entropy: { interval_ms: 30_000 } };
const key = 'locks:k';
let cluster: SimulatedCluster;

beforeEach(async () => {
  cluster = await SimulatedCluster.start({ regions, roundTripMs, buckets, settings });
  // The first write gives the key's partition a leader.
  await put('us1');
});

/** Adds the number of round trips between regions that the request took. */
async function timed<Response>(request: Promise<Response>): Promise<Response & { trips: number }> {
  const startedMs = cluster.nowMs;
  const response = await request;
  return { ...response, trips: Math.round((cluster.nowMs - startedMs) / roundTripMs) };
}

async function put(via: string): Promise<{ leader: string; ballot: number; trips: number }> {
  const written = await timed(cluster.put(via, key, via));
  return {
    leader: regionOf(written.report?.coordinator ?? ''),
    ballot: ballotOf(written),
    trips: written.trips,
  };
}

/** Lets the last write reach every replica, and then times a read. */
async function readTrips(via: string): Promise<number> {
  await cluster.advance(roundTripMs);
  return (await timed(cluster.get(via, key))).trips;
}

/** Writes through each of the nodes in turn, and returns the distinct terms that served the writes. */
async function terms(through: readonly string[], rounds = 1): Promise<readonly string[]> {
  const terms = new Set<string>();
  for (let round = 0; round < rounds; round++) {
    for (const { id } of cluster.select(...through)) {
      const { leader, ballot } = await put(id);
      terms.add(`${leader} ${ballot}`);
    }
  }
  return [...terms];
}

async function expectOnlyOnReplicas(): Promise<void> {
  expect(await cluster.replicas(key)).toEqual(expect.arrayContaining(cluster.holders(key)));
}

test('a write takes one round trip from the leader region and two from elsewhere, and a read takes one', async () => {
  for (const id of cluster.ids) {
    expect(await put(id)).toMatchObject({ leader: 'us', trips: regionOf(id) === 'us' ? 1 : 2 });
    expect(await readTrips(id), id).toBe(1);
  }
  await expectOnlyOnReplicas();
  await expect(cluster.get('us1', key, at('local-quorum'))).rejects.toThrow('always uses the LINEARIZABLE');
});

test.each([
  { lost: 'us', leader: 'eu' },
  { lost: 'eu', leader: 'us' },
  { lost: 'ap', leader: 'us' },
])('$leader leads while $lost is cut off, and us leads afterward', async ({ lost, leader }) => {
  const others = cluster.ids.filter((id) => regionOf(id) !== lost);
  cluster.separate([lost], others);
  await cluster.advance(1_500);
  expect(await terms(others, 2)).toEqual([expect.stringContaining(leader)]);
  for (const id of others) expect(await readTrips(id), id).toBe(1);

  cluster.reconnect();
  // The partition stays idle, so no request arrives while its leader hands back.
  await cluster.advance(lost === 'us' ? 65_000 : 8_000);
  expect(await terms(['eu1', 'ap1', 'us1'])).toEqual([expect.stringContaining('us')]);
});

test('the leader stays if only the link between two regions is cut', async () => {
  const before = await terms(cluster.ids);
  cluster.separate(['us'], ['eu']);
  await cluster.advance(1_500);
  expect(await terms(cluster.ids, 3)).toEqual(before);

  // The detour must not outlive the leader region.
  cluster.separate(['us'], ['ap', 'za']);
  await cluster.advance(6_000);
  expect(await terms(['eu', 'ap', 'za'], 2)).toEqual([expect.stringContaining('eu')]);
});

test.each(['us1', 'us2'])('the other replica in the leader region leads after %s dies', async (dead) => {
  cluster.node(dead).kill();
  await cluster.advance(1_500);
  expect(await terms(['za', 'ap', 'eu'])).toEqual([expect.stringContaining('us')]);
});

test('values and ballots survive when the number of copies changes', async () => {
  let before = await put('us2');
  for (const [regions, leader] of [
    [{ eu: 1 }, 'eu'],
    [{ ap: 1, za: 1, us: 2 }, 'us'],
  ] as const) {
    await cluster.change('eu1', { copies: { locks: { regions } } });
    expect(await cluster.get('ap1', key)).toEqual(['us2']);
    const after = await put('us2');
    expect(after.leader).toBe(leader);
    expect(after.ballot).toBeGreaterThan(before.ballot);
    await expectOnlyOnReplicas();
    before = after;
  }
});

test('after the leader region is removed as lost, the largest region leads', async () => {
  const before = await put('us2');
  await cluster.powerOff('us');
  await cluster.change('eu1', { removeRegions: ['us'], regionsLost: true, confirm: clusterId });
  expect(await cluster.get('ap1', key)).toEqual(['us2']);
  const after = await put('ap1');
  expect(after.leader).toBe('eu');
  expect(after.ballot).toBeGreaterThan(before.ballot);
});

test('a region restarts and serves local requests while it is cut off', async () => {
  await cluster.cut('eu');
  await cluster.powerOff('eu');
  for (const node of cluster.select('eu')) node.start();
  await cluster.advance(3_000);
  const update = cluster.node('eu1').keyValue.update({ key: keyOf('k'), changes: increment() });
  expect(await timed(update)).toMatchObject({ trips: 0 });
});
