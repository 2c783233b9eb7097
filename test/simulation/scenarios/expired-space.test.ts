/** Expired values shrink to tombstones within seconds, and live values never do. */

import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { ExpiryStore } from '../../../src/storage/stores/expiry-store.ts';
import { OpenWatch, rangeOf } from './harness/open-watch.ts';
import { at, collect, keyOf, ttl } from './harness/requests.ts';
import { localBucket, noAntiEntropy } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const page = 'x'.repeat(1_000);
const expiryPrefix = 0x0a;

/** Returns the nodes whose disks have the key's value. */
function holdersOfValue({ nodes }: SimulatedCluster, key = 'k'): string[] {
  return nodes.filter((node) => (node.stored(key)?.length ?? 0) > page.length / 4).map(({ id }) => id);
}

describe.for(['siblings', 'last-write-wins'])('in a %s bucket', (policy) => {
  const buckets = [{ name: 'default', conflict_policy: policy }];

  test('values and their hints shrink while a member is down, and its older value stays replaced', async () => {
    const cluster = await SimulatedCluster.start({ buckets });
    await cluster.put('n1', 'k', 'old', at('all'));
    await cluster.kill('n3');
    await cluster.put('n1', 'k', page, ttl(5));
    await cluster.advance(4_000);
    const { hints } = cluster.node('n1').server.parts.store;
    expect(holdersOfValue(cluster)).toEqual(['n1', 'n2']);
    expect(hints.bytes).toBeGreaterThan(page.length);

    await cluster.advance(12_000);
    expect(holdersOfValue(cluster)).toEqual([]);
    expect(hints.bytes).toBeLessThan(page.length / 4);
    expect(cluster.node('n1').disk.entriesNow(expiryPrefix)).toEqual([]);
    await cluster.start('n3');
    await cluster.inSync('k');
    expect(await cluster.get('n3', 'k')).toEqual([]);
  });

  test('a touch that only one replica has restores the value on the others', async () => {
    const cluster = await SimulatedCluster.start({ buckets, settings: noAntiEntropy });
    await cluster.put('n1', 'k', page, { ...ttl(5), ...at('all') });
    const held = cluster.hold(({ call }) => call.$case === 'merge');
    await cluster.node('n1').keyValue.touch({ key: keyOf('k'), ...ttl(600), ...at('one') });
    await cluster.advance(15_000);
    expect(holdersOfValue(cluster)).toEqual(['n1']);
    held.release();
    expect(await cluster.get('n2', 'k', at('all'))).toEqual([page]);
    await cluster.inSync('k');
    expect(holdersOfValue(cluster)).toEqual(cluster.ids);
  });

  test('a retry, an import and a backup recognize a write whose value is gone', async () => {
    const cluster = await SimulatedCluster.start({ nodes: 1, buckets });
    const { exports } = cluster.node('n1');
    const request = { ...ttl(2), options: { requestId: new Uint8Array(16).fill(7) } };
    await cluster.put('n1', 'k', page, request);
    const records = (await collect(exports.export({ range: {} }))).flatMap((each) => each.records);
    async function* messages() {
      yield { records };
    }
    await cluster.until(() => holdersOfValue(cluster).length === 0);
    expect((await cluster.put('n1', 'k', page, request)).report?.replayed).toBe(true);
    expect(await collect(exports.import(messages()))).toMatchObject([{ contained: 1, failures: [] }]);
    const backup = await collect(exports.export({ range: {}, omitExpired: true }));
    expect(backup.flatMap((each) => each.records)).toEqual([]);
    expect(holdersOfValue(cluster)).toEqual([]);
  });
});

test('a touch in a region that is cut off outlasts the tombstones of the other region', async () => {
  const regions = { eu: 2, us: 2 };
  const cluster = await SimulatedCluster.start({ regions, buckets: [localBucket('default', regions)] });
  await cluster.put('eu1', 'k', page, { ...ttl(10), ...at('all') });
  cluster.separate(['eu'], ['us']);
  await cluster.node('us1').keyValue.touch({ key: keyOf('k'), ...ttl(600) });
  await cluster.advance(20_000);
  expect(holdersOfValue(cluster)).toEqual(['us1', 'us2']);
  await cluster.heal();
  await cluster.inSync('k');
  expect(await cluster.get('eu1', 'k')).toEqual([page]);
});

test.for([1, 3])(
  'a node that restarts with a wrong clock destroys nothing in a cluster of %i',
  async (nodes) => {
    const cluster = await SimulatedCluster.start({ nodes });
    await cluster.put('n1', 'k', page, { ...ttl(60), ...at('all') });
    cluster.node('n1').process.clock.jump(600e6);
    await cluster.restart('n1');
    await cluster.advance(15_000);
    expect(holdersOfValue(cluster)).toEqual(cluster.ids);
  },
);

test('a node whose clock is ahead keeps a value that looked expired when the node wrote it', async () => {
  const cluster = await SimulatedCluster.start();
  const { clock } = cluster.node('n1').process;
  const seconds = Math.floor(clock.wallMicros() / 1e6) + 120;
  clock.jump(115e6);
  await cluster.restart('n1');
  await cluster.put('n1', 'k', page, { expiry: { $case: 'expireTime', value: { seconds } } });
  await cluster.advance(15_000);
  await cluster.cut('n1');
  await cluster.advance(10_000);
  expect(holdersOfValue(cluster)).toEqual(cluster.ids);
});

test('a value that expired while the node was down shrinks after the restart', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 1 });
  await cluster.put('n1', 'k', page, ttl(5));
  await cluster.kill('n1');
  await cluster.advance(60_000);
  await cluster.start('n1');
  await cluster.advance(20_000);
  expect(holdersOfValue(cluster)).toEqual([]);
});

test('an expired set shrinks, but not on the word of a replica that missed its touch', async () => {
  const cluster = await SimulatedCluster.start({ settings: noAntiEntropy });
  const { keyValue } = cluster.node('n1');
  const changes = [{ change: { $case: 'set' as const, value: { add: [Buffer.from(page)] } } }];
  for (const key of ['k', 'touched'])
    await keyValue.update({ key: keyOf(key), changes, ttl: { seconds: 5 }, ...at('all') });
  cluster.hold(({ call, to }) => call.$case === 'merge' && to === 'n3');
  await keyValue.touch({ key: keyOf('touched'), ...ttl(600) });
  await cluster.advance(80_000);
  expect(holdersOfValue(cluster)).toEqual([]);
  expect(holdersOfValue(cluster, 'touched')).toEqual(cluster.ids);
});

test('a watch reports an expiry once if it asked for that, and otherwise not at all', async () => {
  const cluster = await SimulatedCluster.start();
  await cluster.put('n1', 'k', page, { ...ttl(5), ...at('all') });
  const watches: OpenWatch[] = [];
  for (const reportExpiry of [false, true])
    watches.push(
      await OpenWatch.synced(cluster.node('n2'), {
        ...rangeOf('default'),
        includeCurrent: true,
        reportExpiry,
      }),
    );
  await cluster.until(() => holdersOfValue(cluster).length === 0);
  await cluster.put('n1', 'last', 'v');
  for (const watch of watches) await watch.reports({ last: 'v' });
  expect(watches.map(({ messages }) => messages.flatMap(({ changes }) => changes).length)).toEqual([2, 3]);
});

test('the index has one entry for each expiring key, and is not read while nothing is due', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 1 });
  for (const seconds of [600, 700, 800]) await cluster.put('n1', 'k', page, ttl(seconds));
  await cluster.put('n1', 'deleted', page, ttl(600));
  await cluster.delete('n1', 'deleted');
  await cluster.advance(10_000);
  const pages = vi.spyOn(ExpiryStore.prototype, 'pages');
  onTestFinished(() => pages.mockRestore());
  await cluster.advance(30_000);
  expect(pages).toHaveBeenCalledTimes(0);
  expect(cluster.node('n1').disk.entriesNow(expiryPrefix)).toHaveLength(1);
});
