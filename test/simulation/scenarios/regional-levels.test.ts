/**
 * Consistency levels on three nodes in `eu`, three in `us`, and one in `ap` that has no copies of the default bucket.
 *
 * @module-tag slow
 */

import { beforeEach, expect, test } from 'vitest';
import { GetWriteOutcomeResponse_Outcome as Outcome } from '../../../src/gen/kindred/v1/kv.ts';
import { ErrorReason } from '../../../src/gen/kindred/v1/types.ts';
import { OpenWatch, rangeOf } from './harness/open-watch.ts';
import { at, collect, keyOf, ttl } from './harness/requests.ts';
import { localBucket, locks } from './harness/settings.ts';
import { partitions, SimulatedCluster } from './harness/simulated-cluster.ts';

const buckets = [
  localBucket('default', { eu: 3, us: 3 }),
  localBucket('patients', { eu: 3 }),
  { ...locks, copies: { eu: 2, us: 2, ap: 1 } },
];
let cluster: SimulatedCluster;

beforeEach(async () => {
  cluster = await SimulatedCluster.start({ regions: { eu: 3, us: 3, ap: 1 }, roundTripMs: 20, buckets });
});

test('an EACH_QUORUM write is visible at every quorum level, and an EACH_QUORUM read sees local writes', async () => {
  await cluster.put('eu1', 'each', 'v', at('each-quorum'));
  expect(await cluster.get('us2', 'each')).toEqual(['v']);
  expect(await cluster.get('ap1', 'each')).toEqual(['v']);
  expect(await cluster.get('eu3', 'each', at('quorum'))).toEqual(['v']);

  await cluster.put('us1', 'local', 'v');
  expect(await cluster.get('eu2', 'local', at('each-quorum'))).toEqual(['v']);
});

test('a forwarded write keeps the region of the node that the client called', async () => {
  const { report } = await cluster.put('ap1', 'k', 'v');
  expect(report?.region).toBe('ap');
  expect(report?.coordinator).not.toBe('ap1');
  expect(report?.acked).toBeGreaterThanOrEqual(4);
  expect(await cluster.get('ap1', 'k')).toEqual(['v']);
});

test('the placement table lists only local replicas, unless the client asks for all of them', async () => {
  const { topology } = cluster.node('us1');
  const tableOf = async (bucket: string, allRegions?: boolean): Promise<string> => {
    const { hash, replication, nodes, homes } = await topology.getPlacement({ bucket, allRegions });
    expect(homes).toHaveLength(partitions * replication);
    return [hash, replication, ...new Set(homes.map((index) => nodes[index]?.id).sort())].join(' ');
  };
  expect(await tableOf('default')).toBe('xxh64 3 us1 us2 us3');
  expect(await tableOf('patients')).toBe(' 0');
  expect(await tableOf('patients', true)).toBe('xxh64 3 eu1 eu2 eu3');
  expect(await tableOf('locks')).toBe('xxh64 5 ap1 eu1 eu2 eu3 us1 us2 us3');
  const { replicas } = await topology.locate({ key: keyOf('patients:k') });
  expect(replicas.map(({ region }) => region)).toEqual(['eu', 'eu', 'eu']);
});

test('both sides of a cut accept local writes, a context never reads older data, and both writes survive', async () => {
  await cluster.cut('us');
  for (const { server } of cluster.select('eu', 'us')) expect(server.unreadyReason).toBeUndefined();
  expect(cluster.node('ap1').server.unreadyReason).toContain('us1, us2, us3 cannot be reached');

  await cluster.put('eu1', 'k', 'eu');
  const { context } = await cluster.put('us1', 'k', 'us');
  expect(await cluster.get('eu3', 'k')).toEqual(['eu']);
  expect(await cluster.get('us3', 'k')).toEqual(['us']);
  const read = () => cluster.get('eu1', 'k', { options: { minContext: context } });
  await expect(read()).rejects.toHaveProperty('detail.reason', ErrorReason.ERROR_REASON_CONTEXT_NOT_REACHED);

  await cluster.heal();
  expect(await cluster.eventually(read)).toEqual(['eu', 'us']);
  expect(await cluster.get('eu2', 'k')).toEqual(['eu', 'us']);
});

test('requests that need a region fail while it is cut off, and the error names it', async () => {
  await cluster.cut('us');
  await expect(cluster.get('eu1', 'k', at('each-quorum'))).rejects.toMatchObject({
    message: expect.stringContaining('requires 2 replicas in region us, but the key has 0 available there'),
    detail: { reason: ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS, region: 'us' },
  });
  await expect(cluster.get('eu1', 'k', at('quorum'))).rejects.toThrow(
    'requires 4 replicas, but the key has 3 available',
  );
  const rows = cluster.node('eu1').exports.export({ range: {} });
  await expect(collect(rows)).rejects.toHaveProperty('detail.region', 'us');
});

test('touch, request ID lookups, set removals and deletes work in a region that is cut off', async () => {
  const { keyValue } = cluster.node('us2');
  await cluster.cut('us');
  await cluster.put('us1', 'k', 'v');

  const requestId = Buffer.alloc(16, 7);
  const touched = await keyValue.touch({ key: keyOf('k'), ...ttl(3_600), options: { requestId } });
  expect(touched).toMatchObject({ applied: true, report: { region: 'us' } });
  const { outcome } = await keyValue.getWriteOutcome({ key: keyOf('k'), requestId });
  expect(outcome).toBe(Outcome.OUTCOME_APPLIED);

  const members = [Buffer.from('m')];
  for (const value of [{ add: members }, { remove: members }])
    await keyValue.update({ key: keyOf('set'), changes: [{ change: { $case: 'set', value } }] });
  await cluster.delete('us2', 'set');
  expect(await cluster.get('us3', 'set')).toEqual([]);
});

test('a watch reports writes from another region, and resumes there during a cut', async () => {
  const request = { ...rangeOf('default'), includeCurrent: true };
  await cluster.put('us1', 'before', 'v');
  const inEu = await OpenWatch.synced(cluster.node('eu1'), request);
  await inEu.reports({ before: 'v' });

  await cluster.cut('us');
  await cluster.put('us1', 'during', 'v');
  const fresh = await OpenWatch.synced(cluster.node('us2'), request);
  await fresh.reports({ during: 'v' });
  const resumed = new OpenWatch(cluster.node('us3'), { ...request, resumeToken: inEu.token });
  await resumed.reports({ during: 'v' });
  await resumed.readUntil(() => !resumed.hasGap || resumed.messages.some(({ synced }) => synced));
});
