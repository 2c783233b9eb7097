import { expect, test } from 'vitest';
import { planBucket } from './planned-bucket.ts';

const saved = { name: 'carts', replication: 3, read_level: 'three', write_level: 'two', ttl_ms: 5 };
const twoNodes = { members: [{}, {}], buckets: [{ name: 'default' }] };

test('caps the replication factor and consistency levels of a new bucket in a smaller cluster', () => {
  expect(planBucket(saved, 'old', twoNodes)).toEqual({
    name: 'old',
    exists: false,
    settings: { replication: 2, read_level: 'all', write_level: 'two', ttl_ms: 5 },
    had: { replication: '3', read_level: 'three' },
    replicas: 2,
    betterReplicas: undefined,
    isLinearizable: false,
  });
  const oneNode = { ...twoNodes, members: [{}] };
  expect(planBucket(saved, 'old', oneNode).settings).toMatchObject({ read_level: 'all', write_level: 'all' });
});

test('keeps the settings of an existing bucket and reports those that differ from the backup', () => {
  const present = { name: 'carts', replication: 2, read_level: 'all', write_level: 'quorum', ttl_ms: 5 };
  const { exists, had } = planBucket(saved, 'carts', { ...twoNodes, buckets: [present] });
  expect([exists, had]).toEqual([true, { write_level: 'two' }]);
});

test("a new bucket gets at least the cluster's default replication, unless the user chooses", () => {
  const single = { name: 'carts', replication: 1 };
  const cluster = { cluster: { replication: 3 }, members: [{}, {}, {}, {}], buckets: [] };
  expect(planBucket(single, 'carts', cluster)).toMatchObject({ replicas: 3, had: { replication: '1' } });
  expect(planBucket({ ...single, replication: 4 }, 'carts', cluster).replicas).toBe(4);
  expect(planBucket(single, 'carts', cluster, 1).replicas).toBe(1);
  expect(planBucket(single, 'carts', { ...cluster, buckets: [single] }).had).toEqual({});

  const regional = {
    members: ['eu', 'eu', 'eu', 'us', 'us'].map((region) => ({ region })),
    buckets: [{ name: 'default', copies: { eu: 3, us: 2 } }],
  };
  const copiesOf = (saved: object): unknown =>
    planBucket({ ...single, ...saved }, 'carts', regional).settings['copies'];
  expect(copiesOf({})).toEqual({ eu: 3 });
  expect(copiesOf({ copies: { us: 1 } })).toEqual({ us: 2 });
  expect(copiesOf({ replication: 3, copies: { eu: 2, us: 1 } })).toEqual({ eu: 2, us: 1 });
});

const inRegions = (...regions: readonly string[]) => ({
  members: regions.map((region) => ({ region })),
  buckets: [{ name: 'default', copies: { [regions.at(-1) as string]: 1 } }],
});
const spread = { name: 'locks', replication: 5, copies: { ap: 1, eu: 2, us: 2 }, leader_region: 'eu' };

test.each([
  [
    'the same regions',
    inRegions('ap', 'eu', 'eu', 'us', 'us'),
    { replication: 5, copies: spread.copies, leader_region: 'eu' },
  ],
  ['some of them', inRegions('us', 'sa', 'sa'), { replication: 1, copies: { us: 1 } }],
  ['other regions', inRegions('af', 'sa', 'sa'), { replication: 2, copies: { sa: 2 } }],
  ['no regions', { members: [{}, {}, {}, {}, {}], buckets: [] }, { replication: 3 }],
])('restores a bucket with regions into a cluster with %s', (where, cluster, settings) => {
  const planned = planBucket(spread, 'locks', cluster);
  expect(planned.settings).toEqual(settings);
  expect(planned.had['copies']).toBe(where === 'the same regions' ? undefined : 'ap=1,eu=2,us=2');
});

test('restores a bucket without regions into a single region', () => {
  const { settings, had } = planBucket(saved, 'carts', inRegions('eu', 'us', 'us', 'us'));
  expect([settings['copies'], had]).toEqual([{ us: 3 }, { copies: '' }]);
});

test('a linearizable bucket keeps its default leader region', () => {
  const locks = { name: 'locks', conflict_policy: 'linearizable', replication: 3, copies: { eu: 1, us: 2 } };
  expect(planBucket(locks, 'locks', inRegions('eu', 'us', 'us')).settings['leader_region']).toBe('us');
});

test('a chosen replication factor applies to each region that the bucket keeps', () => {
  const cluster = inRegions('eu', 'eu', 'eu', 'us', 'us', 'us');
  expect(planBucket(spread, 'locks', cluster, 3).settings['copies']).toEqual({ eu: 3, us: 3 });
  expect(() => planBucket(spread, 'locks', cluster, 4)).toThrow('region eu has 3');
});
