/** A rewind keeps expiration times, whatever the clock of a node says. */

import { expect, test } from 'vitest';
import { ttl } from './harness/requests.ts';
import { count, policies, slow, start } from './harness/rewound-bucket.ts';

test('without a confirmed time, a saved value with a TTL is neither written nor taken for expired', async () => {
  const store = await start('siblings');
  for (const name of ['same', 'overwritten']) await store.put(name, 'good', ttl(600));
  await store.put('permanent', 'good');
  await store.backUp();
  for (const name of ['overwritten', 'permanent']) await store.put(name, 'bad');
  const totals = await store.rewind({ deleteNew: true, nowMicros: () => undefined });
  expect(totals).toEqual({ unchanged: 1, replaced: 1, failed: 1 });
  expect(await store.get('overwritten')).toEqual(['bad']);
});

test('a node whose clock is ahead does not make --missing-only overwrite a key', async () => {
  const store = await start('siblings');
  await store.put('session', 'old');
  await store.backUp();
  await store.put('session', 'new', ttl(600));
  store.cluster.node('n1').process.clock.jump(3_600_000_000);
  await store.cluster.advance(1_000);
  await store.rewind({
    missingOnly: true,
    nowMicros: () => store.cluster.node('n2').process.clock.wallMicros(),
  });
  expect(await store.get('session')).toEqual(['new']);
});

test('a node whose clock is ahead restores the linearizable keys that have a TTL', slow, async () => {
  const store = await start('linearizable');
  await store.put('lock', 'ann', ttl(600));
  await store.backUp();
  await store.remove('lock');
  store.cluster.node('n1').process.clock.jump(3_600_000_000);
  await store.cluster.advance(5_000);
  await store.restore();
  store.cluster.node('n1').process.clock.jump(-3_600_000_000);
  expect(await store.get('lock')).toEqual(['ann']);
});

test('a leader whose clock is ahead does not shorten the life of a rewound value', async () => {
  const store = await start('linearizable');
  const { cluster } = store;
  const keys = ['counter', 'plain'];
  const versionCounts = () => Promise.all(keys.map(async (name) => (await store.read(name)).versions.length));
  await store.update('counter', [count(5)], { ttl: { seconds: 30 } });
  await store.put('plain', 'good', ttl(30));
  await store.backUp();
  for (const name of keys) await store.remove(name);
  const metrics = await Promise.all(cluster.nodes.map((node) => node.metrics()));
  const leaders = cluster.nodes.filter((_, at) => /^kindred_partitions_led [1-9]/m.test(metrics[at] ?? ''));
  expect(leaders).toHaveLength(1);
  const time = { seconds: Math.floor(cluster.anyNode.process.clock.wallMicros() / 1e6) };
  leaders[0]?.process.clock.jump(3_600_000_000);
  await cluster.advance(5_000);
  for (const record of store.saved()) {
    const { context } = await cluster.anyNode.keyValue.get({ key: record.key });
    await cluster.anyNode.exports.rewind({ record, context, time });
  }
  await cluster.advance(15_000);
  expect(await versionCounts()).toEqual([1, 1]);
  await cluster.advance(15_000);
  expect(await versionCounts()).toEqual([0, 0]);
});

test('a linearizable key with a TTL is left alone, because it may be a lock', async () => {
  const store = await start('linearizable');
  for (const name of ['released', 'taken-over']) await store.put(name, 'ann', ttl(600));
  await store.put('locked-later', 'ann');
  await store.put('expired', 'ann', ttl(1));
  await store.backUp();
  await store.cluster.advance(2_000);
  await store.remove('released');
  for (const name of ['taken-over', 'locked-later', 'new']) await store.put(name, 'bob', ttl(600));
  await store.put('expired', 'bob');
  const totals = await store.rewind({ deleteNew: true }, () => expect.fail('no key may be written'));
  expect(totals).toEqual({ skipped: 5 });
});

test.for(policies)('%s: permanent values do not get the default TTL of the bucket', async (policy) => {
  const store = await start(policy, { ttlMs: 60_000 });
  const never = { expiry: { $case: 'never', value: true } };
  await store.put('plain', 'good', never);
  await store.update('counter', [count(5)]);
  await store.touch('counter', never);
  await store.backUp();
  const good = await store.contents();
  for (const name of ['plain', 'counter']) await store.remove(name);
  expect(await store.rewind()).toEqual({ created: 2 });
  expect(await store.contents()).toEqual(good);
});
