/**
 * A region that starts late, is cut off for longer than the grace period, or loses its disks. The tests run in order.
 *
 * @module-tag slow
 */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { ErrorReason, type Key } from '../../src/gen/kindred/v1/types.ts';
import { until } from '../support/clusters/real-cluster.ts';
import { ScheduledRegions } from '../support/clusters/scheduled-regions.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { failureOf } from '../support/grpc/client-port.ts';

const local = { read_level: 'local-quorum', write_level: 'local-quorum' };
const buckets = [
  { name: 'default', copies: { eu: 2, us: 2 }, ...local },
  { name: 'patients', copies: { eu: 2 }, ...local },
];
const [eu, us] = [
  ['eu1', 'eu2'],
  ['us1', 'us2'],
];
const patienceMs = 120_000;
let cluster: ScheduledRegions;

beforeAll(async () => {
  const settings = {
    buckets,
    timeouts: { request_ms: 60_000, request_ms_max: 60_000 },
    anti_entropy: { interval_ms: 300 },
  };
  cluster = await ScheduledRegions.plan({ eu: 2, us: 2 }, settings, (config) => ({
    ...config,
    tombstones: { graceMs: 1_000 },
  }));
});
afterAll(() => cluster?.stop());

const keyOf = (name: string, bucket = 'default'): Key => ({ bucket, key: Buffer.from(name) });
const put = (id: string, key: Key): Promise<unknown> =>
  cluster.on(id).keyValue.put({ key, value: { data: Buffer.from('v') } });
const valuesOf = async (id: string, key: Key): Promise<number> =>
  (await cluster.on(id).keyValue.get({ key })).versions.filter(({ body }) => body?.$case === 'value').length;

async function isStoredOn(id: string, key: Key): Promise<boolean> {
  const { replicas } = await cluster.on(id).diagnostic.inspectKey({ key });
  return replicas.some(({ nodeId, storedBytes }) => nodeId === id && storedBytes > 0);
}

/** Waits until the node has synced within its own region, and checks that it still rejects reads. */
async function expectSyncing(id: string, missing: readonly string[], key: Key): Promise<void> {
  const reason = `the store started empty and has not synced with ${missing.join(', ')} yet`;
  await until(async () => cluster.node(id).unreadyReason === reason, patienceMs);
  const { detail } = await failureOf((options) => cluster.on(id).keyValue.get({ key }, options));
  expect(detail?.reason).toBe(ErrorReason.ERROR_REASON_REPLICA_FAILURE);
}

test('a new cluster accepts writes, but serves shared buckets only after every region has started', async () => {
  await cluster.start(eu);
  await expectSyncing('eu1', us, keyOf('early'));
  await put('eu1', keyOf('early'));
  await put('eu1', keyOf('early', 'patients'));
  expect(await valuesOf('eu1', keyOf('early', 'patients'))).toBe(1);
  await cluster.start(us);
  await cluster.ready();
  expect([await valuesOf('eu1', keyOf('early')), await valuesOf('us1', keyOf('early'))]).toEqual([1, 1]);
});

test('collect-by-local-set: a tombstone stays until the other region has it', async () => {
  const [shared, own] = [keyOf('early'), keyOf('early', 'patients')];
  await cluster.cut(us);
  for (const key of [shared, own]) await cluster.on('eu1').keyValue.delete({ key });
  // This tombstone is younger, so its collection shows that enough time has passed for both.
  await until(async () => !(await isStoredOn('eu1', own)), patienceMs);
  expect(await isStoredOn('eu1', shared)).toBe(true);
  await cluster.ready();
  for (const id of cluster.ids) await until(async () => !(await isStoredOn(id, shared)), patienceMs);
  expect(await valuesOf('us1', shared)).toBe(0);
});

test('empty-region-serves: a region with empty disks rejects reads and scans, even after another restart', async () => {
  const key = keyOf('precious');
  await put('eu1', key);
  await cluster.cut(us);
  await cluster.stop(us);
  cluster.wipe(us);
  await cluster.start(us);
  await expectSyncing('us1', eu, key);
  await put('us1', keyOf('new'));
  await cluster.stop(us);
  await cluster.start(us);
  await expectSyncing('us1', eu, key);
  expect((await runCommandLine(cluster.addressOf('us1'), ['count'])).code).toBe(1);
  const { regionStatus } = await cluster.on('us1').topology.getTopology({});
  expect(regionStatus).toEqual({
    region: 'us',
    ready: false,
    lags: [{ fromRegion: 'eu' }, { fromRegion: 'us' }],
  });
  await cluster.ready();
  expect([await valuesOf('us1', key), await valuesOf('us1', keyOf('new'))]).toEqual([1, 1]);
});

test('a synced store serves reads after a restart during a cut, and so does an empty one if the operator allows it', async () => {
  // A node is ready shortly before it records that its store has synced. Until then, it reports no lag behind its own region.
  await until(async () => {
    const { regionStatus } = await cluster.on('us1').topology.getTopology({});
    return regionStatus?.lags.every(({ lag }) => lag !== undefined) === true;
  }, patienceMs);
  await cluster.cut(us);
  await cluster.stop(us);
  cluster.wipe(['us2']);
  cluster.configure('us2', (config) => ({
    ...config,
    antiEntropy: { ...config.antiEntropy, syncEmptyStore: false },
  }));
  await cluster.start(us);
  await until(async () => us.every((id) => cluster.node(id).unreadyReason === undefined), patienceMs);
  expect(await valuesOf('us2', keyOf('precious'))).toBe(1);
});
