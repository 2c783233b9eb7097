/** The lag and the failover barrier. Scheduled anti-entropy is off, so only a barrier or a repair moves data that a write left behind. */

import { beforeEach, expect, test } from 'vitest';
import { Origin } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { type LongRunning, LongRunning_State as State } from '../../../src/gen/kindred/v1/operation.ts';
import { ConsistencyLevel } from '../../../src/gen/kindred/v1/types.ts';
import type { PeerCall } from './harness/peer-traffic.ts';
import { at } from './harness/requests.ts';
import { localBucket, noAntiEntropy } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const buckets = [
  localBucket('default', { eu: 3, us: 2 }),
  localBucket('patients', { eu: 3 }),
  localBucket('thin', { eu: 2, us: 2 }),
];
const us = ['us1', 'us2'];
let cluster: SimulatedCluster;

beforeEach(async () => {
  cluster = await SimulatedCluster.start({
    regions: { eu: 3, us: 2, ap: 1 },
    buckets,
    settings: noAntiEntropy,
  });
});

/** Matches relayed writes and hints. While they are held, only an exchange can carry a record to another region. */
function isDelivery({ call }: PeerCall): boolean {
  return call.$case === 'relay' || (call.$case === 'merge' && call.value.origin === Origin.ORIGIN_HINT);
}

/** Follows a long-running operation. */
function follow({ operation }: { readonly operation?: LongRunning | undefined }) {
  const { id = '', nodeId = '' } = operation ?? {};
  const reaches = (expected: object): Promise<void> =>
    cluster.eventually(async () => {
      expect((await cluster.node(nodeId).operations.getOperation({ id })).operation).toMatchObject(expected);
    });
  return {
    waitsFor: (text: string) =>
      reaches({ state: State.STATE_RUNNING, detail: expect.stringContaining(text) }),
    succeeds: (counters = {}) => reaches({ state: State.STATE_DONE, counters }),
    fails: () => reaches({ state: State.STATE_FAILED }),
  };
}

async function startBarrier(...withoutNodeIds: string[]) {
  return follow(await cluster.node('eu1').operations.startBarrier({ region: 'us', withoutNodeIds }));
}

/** Returns how far us1 may be behind eu. */
async function lagMs(): Promise<number> {
  const { regionStatus } = await cluster.node('us1').topology.getTopology({});
  const lag = regionStatus?.lags.find(({ fromRegion }) => fromRegion === 'eu')?.lag;
  return lag === undefined ? Number.POSITIVE_INFINITY : lag.seconds * 1_000 + lag.nanos / 1e6;
}

test('after the barrier, every replica in the region has the writes that were still on their way', async () => {
  cluster.hold(isDelivery);
  await cluster.put('eu1', 'late', 'v');
  await cluster.advance(100);
  expect(cluster.holders('late', 'us')).toEqual([]);

  const barrier = await startBarrier();
  await barrier.succeeds();
  expect(cluster.holders('late', 'us')).toEqual(us);
});

test('the barrier waits for a hint that is the only copy of a write', async () => {
  const replicas = await cluster.replicas('thin:k');
  const fallback = cluster.ids.find((id) => !replicas.includes(id)) as string;
  const deliveries = cluster.hold(isDelivery);
  await cluster.cut(fallback);
  await cluster.put(fallback, 'thin:k', 'v', at('any'));
  await cluster.heal();

  const barrier = await startBarrier();
  await barrier.waitsFor(`${fallback} is replaying hints to`);
  deliveries.release();
  await barrier.succeeds();
  expect(cluster.holders('thin:k', 'us')).toEqual(us);
});

test('the barrier starts over if a member restarts', async () => {
  const exchanges = cluster.hold(({ call }) => call.$case === 'endComparison');
  const barrier = await startBarrier();
  await barrier.waitsFor('is syncing with');
  await cluster.restart('ap1');
  exchanges.release();
  await barrier.succeeds({ restarts: 1 });
});

test('the barrier fails if a member is unreachable, unless it skips that member', async () => {
  cluster.hold(isDelivery);
  await cluster.put('eu1', 'k', 'v');
  await cluster.stop('eu3');

  const skipping = await startBarrier('eu3');
  await skipping.succeeds();
  expect(cluster.holders('k', 'us')).toEqual(us);
  const complete = await startBarrier();
  await complete.fails();
});

test('the barrier waits while the region is gaining a bucket', async () => {
  await cluster.put('eu1', 'patients:k', 'v');
  const transfers = cluster.hold(({ call }) => call.$case === 'readRange');
  const change = cluster.change('eu1', {
    copies: { patients: { regions: { eu: 3, us: 2 } } },
    level: ConsistencyLevel.CONSISTENCY_LEVEL_LOCAL_QUORUM,
  });
  await cluster.until(transfers.hasCaught);

  const barrier = await startBarrier();
  await barrier.waitsFor('waiting for the membership change');
  transfers.release();
  await barrier.succeeds();
  expect(cluster.holders('patients:k', 'us')).toEqual(us);
  await change;
});

test('the lag counts from the start of an exchange', async () => {
  // A repair syncs with the peers in order, so the exchange with eu2 is the one that covers a majority of eu.
  const exchange = cluster.hold(
    ({ call, from, to }) => call.$case === 'endComparison' && from === 'us1' && to === 'eu2',
  );
  const repair = follow(await cluster.node('us1').operations.startRepair({}));
  await cluster.until(exchange.hasCaught);
  const caughtMs = cluster.nowMs;
  await cluster.advance(1_000);
  exchange.release();
  await repair.succeeds();

  const elapsedMs = cluster.nowMs - caughtMs;
  expect(await lagMs()).toBeGreaterThanOrEqual(elapsedMs);
});

test('the lag survives a new bucket, and is unproven after a restart', async () => {
  const us1 = cluster.node('us1');
  const barrier = await startBarrier();
  await barrier.succeeds();
  expect(await us1.metrics()).toMatch(/^kindred_region_lag_seconds\{from="eu"\} \d/m);

  const settings = { copies: 'eu=1,us=2', read_level: 'local-quorum', write_level: 'local-quorum' };
  await cluster.node('eu1').admin.createBucket({ name: 'fresh', settings });
  await cluster.until(() => us1.process.mapVersion === 2);
  expect(await lagMs()).toBeLessThan(Number.POSITIVE_INFINITY);

  await cluster.restart('us1');
  expect(await lagMs()).toBe(Number.POSITIVE_INFINITY);
  expect(await us1.metrics()).toContain('kindred_region_lag_seconds{from="eu"} +Inf');
});
