/** A region starts late, is cut off for longer than the tombstone grace period, or loses its disks. */

import { expect, test } from 'vitest';
import { ScanRequest_Content as Content } from '../../../src/gen/kindred/v1/kv.ts';
import { ErrorReason } from '../../../src/gen/kindred/v1/types.ts';
import { at, collect, keyOf } from './harness/requests.ts';
import { localBucket, shortGrace } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const twoRegions = {
  regions: { eu: 2, us: 2 },
  buckets: [localBucket('default', { eu: 2, us: 2 }), localBucket('patients', { eu: 2 })],
};

/** Waits until the node has synced within its own region, and checks that it still rejects reads. */
async function expectSyncing(cluster: SimulatedCluster, id: string, missing: string): Promise<void> {
  const reason = `the store started empty and has not synced with ${missing} yet`;
  await cluster.eventually(() => expect(cluster.node(id).server.unreadyReason).toBe(reason));
  await expect(cluster.get(id, 'k')).rejects.toHaveProperty(
    'detail.reason',
    ErrorReason.ERROR_REASON_REPLICA_FAILURE,
  );
}

test('the region that loses the tie founds a cluster only if the operator follows its advice', async () => {
  const cluster = new SimulatedCluster(twoRegions);
  for (const node of cluster.select('us')) node.start();
  await cluster.advance(10_000);
  await expect(cluster.put('us1', 'k', 'too early')).rejects.toThrow('UNAVAILABLE');
  await cluster.kill('us');
  for (const node of cluster.select('us')) node.configure({ anti_entropy: { sync_empty_store: false } });
  await cluster.start('us');
  await cluster.put('us1', 'k', 'early');
  expect(await cluster.get('us1', 'k')).toEqual(['early']);
  await cluster.start('eu');
  expect(await cluster.get('eu1', 'k')).toEqual(['early']);
});

test('a new cluster serves quorums of shared buckets only after every region has started', async () => {
  const cluster = new SimulatedCluster(twoRegions);
  await cluster.start('eu');
  await expectSyncing(cluster, 'eu1', 'us1, us2');
  await expect(cluster.put('eu1', 'k', 'rejected')).rejects.toThrow('eu1 has a new data directory');
  await cluster.put('eu1', 'k', 'early', at('one'));
  await cluster.put('eu1', 'patients:k', 'early');
  expect(await cluster.get('eu1', 'patients:k')).toEqual(['early']);

  await cluster.start('us');
  for (const via of ['eu1', 'us1']) expect(await cluster.get(via, 'k')).toEqual(['early']);
});

test('a tombstone stays until the other region has it', { tags: 'slow' }, async () => {
  const cluster = await SimulatedCluster.start({ ...twoRegions, settings: shortGrace });
  for (const key of ['k', 'patients:k']) await cluster.put('eu1', key, 'v', at('all'));
  await cluster.cut('us');
  for (const key of ['k', 'patients:k']) await cluster.delete('eu1', key);
  // This tombstone is younger, so its collection shows that enough time has passed for both.
  await cluster.until(() => cluster.holders('patients:k').length === 0);
  expect(cluster.holders('k', 'eu')).toEqual(['eu1', 'eu2']);

  await cluster.heal();
  await cluster.until(() => cluster.holders('k').length === 0);
  expect(await cluster.get('us1', 'k')).toEqual([]);
});

test('a region with empty disks rejects reads and scans, even after another restart', {
  tags: 'slow',
}, async () => {
  const cluster = await SimulatedCluster.start(twoRegions);
  const { keyValue, topology } = cluster.node('us1');
  await cluster.put('eu1', 'k', 'precious');
  await cluster.wipe('us');
  // The empty stores enter the cluster, but are cut off before they can sync.
  cluster.traffic.blockedChannels.add('background');
  for (const node of cluster.select('us')) node.start();
  await cluster.eventually(() => cluster.select('us').map(({ server }) => server));
  await cluster.cut('us');
  cluster.traffic.blockedChannels.clear();
  await expectSyncing(cluster, 'us1', 'eu1, eu2');
  await cluster.put('us1', 'new', 'v', at('one'));

  await cluster.restart('us');
  await expectSyncing(cluster, 'us1', 'eu1, eu2');
  const count = keyValue.scan({ range: {}, content: Content.CONTENT_COUNT });
  await expect(collect(count)).rejects.toThrow('0 of 2 required replicas in region us');
  const lags = [{ fromRegion: 'eu' }, { fromRegion: 'us' }];
  expect((await topology.getTopology({})).regionStatus).toEqual({ region: 'us', ready: false, lags });

  await cluster.heal();
  expect(await cluster.get('us1', 'k')).toEqual(['precious']);
  expect(await cluster.get('us1', 'new')).toEqual(['v']);
});

test('a synced store serves reads after a restart during a cut, and so does an empty one if the operator allows it', async () => {
  const cluster = await SimulatedCluster.start(twoRegions);
  await cluster.put('eu1', 'k', 'precious', at('all'));
  // A node is ready shortly before it records that its store has synced. Until then, it reports no lag behind its own region.
  await cluster.until(async () => {
    const { regionStatus } = await cluster.node('us1').topology.getTopology({});
    return regionStatus?.lags.every(({ lag }) => lag !== undefined);
  });
  await cluster.cut('us');
  await cluster.stop('us');
  await cluster.wipe('us2');
  cluster.node('us2').configure({ anti_entropy: { sync_empty_store: false } });

  await cluster.start('us');
  await cluster.until(() => cluster.select('us').every(({ server }) => server.unreadyReason === undefined));
  expect(await cluster.get('us2', 'k')).toEqual(['precious']);
});

// The empty stores can't finish syncing without us1, and us1 can't restore its record without a response from one of them.
test('a region with empty disks syncs although the only other region has a corrupt record', async () => {
  const cluster = await SimulatedCluster.start(twoRegions);
  const { disk, diagnostic } = cluster.node('us1');
  await cluster.put('us1', 'k', 'v', at('all'));
  await cluster.wipe('eu');
  await cluster.stop('us1');
  disk.flipBits(1);
  await cluster.start('us1');
  const { replicas } = await diagnostic.inspectKey({ key: keyOf('k') });
  expect(replicas).toContainEqual(expect.objectContaining({ nodeId: 'us1', damaged: true }));

  await cluster.start('eu');
  expect(await cluster.get('eu1', 'k', at('all'))).toEqual(['v']);
});
