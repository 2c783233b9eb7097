// @module-tag slow

/** A store that replaces a lost one has forgotten the writes that the node acknowledged, so a quorum can't rely on it yet. */

import { expect, test } from 'vitest';
import { retryWindowMs } from '../../../src/core/linearizable/request-history.ts';
import { ConsistencyLevel, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { withId } from '../../support/transaction-parts.ts';
import { at, collect, increment, keyOf, names } from './harness/requests.ts';
import { localBucket, locks, noAntiEntropy } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

const keys = names(6);
const latest = { name: 'latest', conflict_policy: 'last-write-wins' };

/** Returns a cluster in which n1 and n2 acknowledged the keys, n3 never got them, and n1 has lost its disk but not started yet. */
async function afterLoss(options: ClusterOptions = {}): Promise<SimulatedCluster> {
  const cluster = await SimulatedCluster.start(options);
  await cluster.kill('n3');
  for (const key of keys) await cluster.put('n1', key, 'v');
  await cluster.wipe('n1');
  return cluster;
}

async function scanned(
  cluster: SimulatedCluster,
  via: string,
  level: Parameters<typeof at>[0] = 'quorum',
): Promise<number> {
  const responses = await collect(cluster.node(via).keyValue.scan({ range: {}, options: at(level).options }));
  return responses.flatMap(({ rows }) => rows).length;
}

test('quorum reads, scans and deletes ask the replica that still has the write', async () => {
  const cluster = await afterLoss({ settings: noAntiEntropy });
  await cluster.start('n1', 'n3');
  cluster.slowDown('n2', 30);
  await cluster.advance(5_000);
  expect(await cluster.get('n1', 'k0')).toEqual(['v']);
  expect(await cluster.get('n3', 'k1')).toEqual(['v']);
  await cluster.delete('n1', 'k2');
  expect(await cluster.get('n2', 'k2', at('all'))).toEqual([]);
  expect(await scanned(cluster, 'n3')).toBe(keys.length - 1);
});

test('quorum reads fail while the only copy is unreachable, and survive a failure once the store has synced', async () => {
  const cluster = await afterLoss();
  await cluster.kill('n2');
  await cluster.start('n1', 'n3');
  await cluster.advance(15_000);
  for (const via of ['n1', 'n3']) {
    await expect(cluster.get(via, 'k0')).rejects.toThrow(/1 of 2 required replicas responded/);
    await expect(scanned(cluster, via)).rejects.toThrow(/Start or reconnect n2, because n1 started with new/);
  }
  expect(cluster.node('n1').alarms).toContain("this node's new store has not synced with n2");

  await cluster.put('n1', 'new', 'w', at('one'));
  expect(await cluster.get('n1', 'new', at('one'))).toEqual(['w']);
  const fallback = [ConsistencyLevel.CONSISTENCY_LEVEL_ONE];
  expect(await cluster.get('n1', 'new', at('quorum', { fallback }))).toEqual(['w']);

  await cluster.start('n2');
  await cluster.advance(15_000);
  await cluster.kill('n2');
  for (const key of keys) expect(await cluster.get('n3', key)).toEqual(['v']);
  expect(cluster.node('n1').alarms).not.toContain('new store has not synced');
});

test.each(['n1', 'n3'])(
  'quorum writes through %s fail until every other replica knows the new store',
  async (via) => {
    const cluster = await afterLoss({ buckets: [{ name: 'default' }, latest] });
    await cluster.kill('n2');
    await cluster.start('n1', 'n3');
    const failure = (writeOutcome: WriteOutcome) => ({
      message: expect.stringContaining('n1 has a new data directory'),
      detail: { writeOutcome },
    });
    await expect(cluster.put(via, 'k0', 'w')).rejects.toMatchObject(
      failure(WriteOutcome.WRITE_OUTCOME_NOT_APPLIED),
    );
    await expect(cluster.put(via, 'latest:k', 'w')).rejects.toMatchObject(
      failure(WriteOutcome.WRITE_OUTCOME_UNKNOWN),
    );

    await cluster.start('n2');
    for (const key of ['k0', 'latest:k']) await cluster.put(via, key, 'w');
    await cluster.advance(15_000);
    await cluster.kill('n2');
    for (const key of ['k0', 'latest:k']) await cluster.put(via, key, 'x');
  },
);

test('a write from another region relies on no new store, and needs no extra round trip', async () => {
  const regions = { eu: 3, us: 3 };
  const cluster = await SimulatedCluster.start({
    regions,
    roundTripMs: 100,
    buckets: [{ ...latest, copies: regions }],
  });
  await cluster.wipe('us1');
  cluster.hold(({ call }) => call.$case === 'readTree');
  cluster.node('us1').start();
  await cluster.advance(10_000);
  for (const key of names(12, 'latest:k')) {
    const startMs = cluster.nowMs;
    await cluster.put('eu1', key, 'v', at('each-quorum'));
    expect(cluster.nowMs - startMs).toBeLessThan(150);
  }
  cluster.node('us2').kill();
  await cluster.advance(5_000);
  for (const key of names(12, 'latest:k'))
    await expect(cluster.put('eu1', key, 'w', at('each-quorum'))).rejects.toThrow(
      'us1 has a new data directory',
    );
});

test('an operator can accept reads that may miss writes', async () => {
  const cluster = await afterLoss({ settings: { anti_entropy: { sync_empty_store: false } } });
  await cluster.kill('n2');
  await cluster.start('n1', 'n3');
  expect(await cluster.get('n3', 'k0')).toEqual([]);
});

test('a member that is down affects only the keys that it shares with the new store', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 5 });
  const replicas = await cluster.replicas('k');
  const [wiped = '', failed = '', via = ''] = replicas;
  await cluster.put(via, 'k', 'v');
  await cluster.kill(cluster.ids.find((id) => !replicas.includes(id)) ?? '');
  await cluster.wipe(wiped);
  await cluster.start(wiped);
  await cluster.advance(15_000);
  await cluster.kill(failed);
  expect(await cluster.get(via, 'k')).toEqual(['v']);
});

test('a new cluster serves quorum requests before its last node has started', async () => {
  const cluster = new SimulatedCluster();
  await cluster.start('n1', 'n2');
  await cluster.put('n1', 'k', 'v');
  expect(await cluster.get('n2', 'k')).toEqual(['v']);
  expect(await scanned(cluster, 'n1')).toBe(1);
  await cluster.delete('n2', 'k');
  expect(await cluster.get('n1', 'k')).toEqual([]);
});

test('a new store raises an alarm from its start until it can vote on linearizable keys', async () => {
  const cluster = await SimulatedCluster.start({ buckets: [locks] });
  await cluster.wipe('n1');
  await cluster.kill('n2');
  await cluster.start('n1');
  expect(cluster.node('n1').alarms).toContain('cannot vote on linearizable keys yet');
  await cluster.start('n2');
  await cluster.until(() => !cluster.node('n1').alarms.includes('cannot vote'));
  await cluster.kill('n2');
  await cluster.eventually(() => cluster.put('n1', 'locks:k', 'v'));
});

test('quorum reads do not rely on a disk that returns after the node has run without it', async () => {
  const cluster = await SimulatedCluster.start();
  const { disk } = cluster.node('n3');
  await cluster.advance(2_000);
  await cluster.stop('n3');
  const unmounted = disk.copy();
  disk.wipe();
  await cluster.start('n3');
  await cluster.advance(15_000);
  await cluster.kill('n2');
  await cluster.put('n3', 'k', 'v');
  await cluster.stop('n3');
  disk.restore(unmounted, { keepsMarks: true });
  cluster.hold(({ call }) => call.$case === 'readTree');
  await cluster.start('n3');
  await cluster.advance(1_000);
  await cluster.kill('n1');
  await cluster.start('n2');
  await expect(cluster.get('n2', 'k')).rejects.toThrow(/1 of 2 required replicas responded/);
  await cluster.restart('n3');
  await expect(cluster.get('n3', 'k')).rejects.toThrow(/1 of 2 required replicas responded/);
  expect(cluster.node('n3').alarms).toContain('has not synced with n1');
});

test('quorum reads rely on a returned disk again once it has synced', async () => {
  const cluster = await SimulatedCluster.start();
  const { disk } = cluster.node('n3');
  await cluster.advance(2_000);
  await cluster.stop('n3');
  const unmounted = disk.copy();
  disk.wipe();
  await cluster.start('n3');
  await cluster.put('n3', 'k', 'v', at('all'));
  await cluster.stop('n3');
  disk.restore(unmounted, { keepsMarks: true });
  await cluster.start('n3');
  await cluster.advance(15_000);
  await cluster.kill('n1');
  await cluster.restart('n3');
  expect(await cluster.get('n2', 'k')).toEqual(['v']);
});

test('a returned disk learns of its successor although its peer has restarted since they met', async () => {
  const cluster = await SimulatedCluster.start();
  const { disk } = cluster.node('n3');
  await cluster.advance(2_000);
  await cluster.stop('n3');
  const unmounted = disk.copy();
  disk.wipe();
  await cluster.start('n3');
  await cluster.advance(15_000);
  await cluster.kill('n2');
  await cluster.put('n3', 'k', 'v');
  await cluster.stop('n1', 'n3');
  disk.restore(unmounted, { keepsMarks: true });
  // The power fails after n2 has recorded the meeting, and before the notice has reached the disk of n3.
  await cluster.start('n3');
  await cluster.advance(2_000);
  disk.hold();
  const durable = disk.copy();
  await cluster.start('n2');
  await cluster.advance(200);
  await cluster.powerOff('n2', 'n3');
  disk.release();
  disk.restore(durable, { keepsMarks: true });
  await cluster.start('n2', 'n3');
  await cluster.advance(1_000);
  await expect(cluster.get('n2', 'k')).rejects.toThrow(/1 of 2 required replicas responded/);
});

test('a local quorum relies on a new store only once it has synced with its own region', async () => {
  const regions = { eu: 3, us: 3 };
  const cluster = await SimulatedCluster.start({ regions, buckets: [localBucket('default', regions)] });
  await cluster.kill('eu3', 'us');
  await cluster.put('eu1', 'k', 'v');
  await cluster.kill('eu2');
  await cluster.wipe('eu1');
  await cluster.start('us', 'eu1', 'eu3');
  await cluster.advance(15_000);
  await expect(cluster.get('eu3', 'k')).rejects.toThrow('eu1 has a new data directory');

  await cluster.kill('us');
  await cluster.start('eu2');
  await cluster.advance(15_000);
  await cluster.kill('eu2');
  expect(await cluster.get('eu3', 'k')).toEqual(['v']);
  await cluster.put('eu3', 'k', 'w');
  expect(await scanned(cluster, 'eu3', 'local-quorum')).toBe(1);
});

test('a quorum of all regions relies on a new store only once it has synced with all of them', async () => {
  const regions = { eu: 2, us: 2, ap: 1 };
  const cluster = await SimulatedCluster.start({ regions, buckets: [{ name: 'default', copies: regions }] });
  await cluster.kill('eu2', 'ap');
  await cluster.put('eu1', 'k', 'v');
  await cluster.kill('us');
  await cluster.wipe('eu1');
  await cluster.start('eu', 'ap');
  await cluster.advance(15_000);
  await expect(cluster.get('eu2', 'k')).rejects.toThrow(/2 of 3 required replicas responded/);
  await expect(cluster.put('eu2', 'k', 'w')).rejects.toThrow('eu1 has a new data directory');
  await expect(scanned(cluster, 'eu2')).rejects.toThrow('replicas');

  await cluster.start('us');
  await cluster.advance(15_000);
  await cluster.kill('us');
  expect(await cluster.get('eu2', 'k')).toEqual(['v']);
});

test('a new store coordinates local updates with a request ID during a long outage of another region', async () => {
  const regions = { eu: 3, us: 1 };
  const cluster = await SimulatedCluster.start({ regions, buckets: [localBucket('default', regions)] });
  await cluster.advance(2_000);
  await cluster.kill('us');
  await cluster.wipe('eu1');
  await cluster.start('eu1');
  await cluster.advance(retryWindowMs + 25_000);
  await cluster.node('eu1').keyValue.update({ key: keyOf('n'), changes: increment(), ...withId(1) });
  expect(await cluster.get('eu2', 'n')).toEqual(['1']);
});
