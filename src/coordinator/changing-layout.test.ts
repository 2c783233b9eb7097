import { expect, test } from 'vitest';
import {
  CoordinatedCluster,
  madeOf,
  queued,
  recordOf,
  timeoutMs,
} from '../../test/support/clusters/coordinated-cluster.ts';

/** The replica serves by the next map, which node `a` gets some time later. */
function behind(cluster: CoordinatedCluster, name: string, adopt: () => void): void {
  const replica = cluster.of(name);
  replica.reading = 'wrong-layout';
  replica.merging = 'wrong-layout';
  cluster.env.timers.after(20, () => {
    replica.reading = 'answer';
    replica.merging = 'answer';
    adopt();
  });
}

test('a read that a replica refuses, because it has a newer map, is made anew under that map', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'd' });
  cluster.of('d').record = recordOf(5);
  behind(cluster, 'b', () => cluster.adopt('abd'));
  cluster.down.add(cluster.of('c').node);
  const result = await cluster.end(cluster.read('all', { strength: { kind: 'level', level: 'quorum' } }));
  expect(result).toMatchObject({ report: { layoutVersion: 5 } });
  // Under the old map nobody would have asked it.
  expect(cluster.of('c').calls).toEqual([]);
});

test('a read fails when the newer map does not come in time', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').reading = 'wrong-layout';
  expect(await cluster.end(cluster.read('all'))).toMatchObject({ kind: 'replica-failure' });
});

test('under both maps a write needs its level among the present and among the next owners', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'de' });
  cluster.adopt('abc', 'both', 'ade');
  for (const name of 'de') cluster.of(name).merging = 'silent';
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({
    kind: 'quorum-timeout',
    outcome: 'unknown',
  });
  cluster.of('d').merging = 'answer';
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({ kind: 'written' });
});

test('next owners that copy are sent a write, and do not count', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'd' });
  cluster.adopt('abc', 'copy', 'abd');
  for (const name of 'bc') cluster.of(name).merging = 'silent';
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({ kind: 'quorum-timeout', answered: 1 });
  expect(cluster.of('d').calls).toEqual(['merge']);
});

test('a write that a home refuses is counted anew under the newer map, with the same version', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'd' });
  cluster.of('c').merging = 'silent';
  behind(cluster, 'b', () => cluster.adopt('abd'));
  let made = 0;
  cluster.coordinate = () => {
    made++;
    return queued(madeOf(recordOf(9)));
  };
  expect(await cluster.end(cluster.write('all'))).toMatchObject({
    kind: 'written',
    report: { acked: 3, layoutVersion: 5 },
  });
  expect(made).toBe(1);
  expect(cluster.of('d').record).toEqual(recordOf(9));
});

test('homes that have refused a write are left hints where the newer map does not come in time', async () => {
  const cluster = new CoordinatedCluster('abcde');
  for (const name of 'de') cluster.of(name).merging = 'wrong-layout';
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({ report: { acked: 3 } });
  cluster.env.advance(timeoutMs);
  await new Promise((resolve) => setImmediate(resolve));
  expect(cluster.missed.map(({ node }) => node)).toEqual(['d', 'e']);
});

test('a home syncs a write that its maker has synced, but owns no more', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'd' });
  cluster.of('c').merging = 'silent';
  behind(cluster, 'b', () => cluster.adopt('bcd'));
  const written = await cluster.end(cluster.write('quorum', { durability: 'sync-one' }));
  expect(written).toMatchObject({ kind: 'written', report: { synced: 2, layoutVersion: 5 } });
});

test('a write that waited while the map changed is begun under the new one', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'd' });
  cluster.prepare = () => {
    cluster.adopt('bcd');
    cluster.prepare = () => undefined;
    return Promise.resolve();
  };
  const forwarded = { kind: 'result', bytes: Uint8Array.of(7) } as const;
  cluster.of('b').forwarding = forwarded;
  // Node a is no home any more.
  expect(await cluster.end(cluster.write('quorum'))).toEqual({ kind: 'forwarded', result: forwarded.bytes });
});

test('what another node has passed on may be passed on again under a newer map, and never under the same', async () => {
  const cluster = new CoordinatedCluster('bcd', { fallbacks: 'a' });
  cluster.of('b').forwarding = { kind: 'result', bytes: Uint8Array.of(7) };
  expect(await cluster.end(cluster.write('quorum', { passedOnUnder: 3 }))).toMatchObject({
    kind: 'forwarded',
  });
  expect(await cluster.end(cluster.write('quorum', { passedOnUnder: 4 }))).toMatchObject({ kind: 'invalid' });
});
