/** A write at QUORUM must not depend on a value that its replica holds only because it has missed an acknowledged write. */

import { expect, test } from 'vitest';
import type { Change } from '../../../src/gen/kindred/v1/kv.ts';
import { at, increment, keyOf, ttl } from './harness/requests.ts';
import { shortGrace } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const buckets = [{ name: 'latest', conflict_policy: 'last-write-wins' }];
const settings = { anti_entropy: { enabled: false }, hints: { bytes_max: 0 } };
const keep = { expiry: { $case: 'keepExpiry', value: true } } as const;

/** Makes n3 miss the writes, and then stops n1. */
async function miss(cluster: SimulatedCluster, writes: () => Promise<unknown>): Promise<void> {
  await cluster.kill('n3');
  await writes();
  await cluster.kill('n1');
  await cluster.start('n3');
}

test.for(['default', 'latest'])('a blind put in bucket %s keeps the latest expiry', async (bucket) => {
  const cluster = await SimulatedCluster.start({ buckets, settings });
  const [touched, created] = [`${bucket}:touched`, `${bucket}:created`];
  await cluster.put('n1', touched, 'old', { ...ttl(30), ...at('all') });
  await miss(cluster, async () => {
    await cluster.node('n1').keyValue.touch({ key: keyOf(touched), ...ttl(3_600) });
    await cluster.put('n1', created, 'old', ttl(30));
  });
  for (const name of [touched, created]) await cluster.put('n3', name, 'new', keep);
  await cluster.advance(30_000);
  expect(await cluster.get('n2', touched)).toEqual(['new']);
  expect(await cluster.get('n2', created)).toEqual([]);
});

test('a deleted key can change its type', async () => {
  const cluster = await SimulatedCluster.start({ settings });
  const add = (via: string, name: string, more = {}) =>
    cluster.node(via).keyValue.update({ key: keyOf(name), changes: increment(), ...more });
  for (const name of ['counter', 'kept']) await add('n1', name, at('all'));
  await cluster.put('n1', 'plain', 'v', at('all'));
  await miss(cluster, () => Promise.all(['counter', 'plain'].map((name) => cluster.delete('n1', name))));
  await cluster.put('n3', 'counter', 'v');
  expect((await add('n3', 'plain')).value?.count).toBe('1');
  for (const level of ['one', 'quorum'] as const)
    await expect(cluster.put('n3', 'kept', 'v', at(level))).rejects.toThrow('holds a CRDT value');
});

test('a deleted maximum or minimum does not come back, and an offer at ONE needs no quorum', async () => {
  const cluster = await SimulatedCluster.start({ settings });
  const offer = async (via: string, $case: 'atLeast' | 'atMost', value: string, more = {}) => {
    const changes: Change[] = [{ path: [], change: { $case, value } }];
    return (await cluster.node(via).keyValue.update({ key: keyOf($case), changes, ...more })).value?.[$case];
  };
  await offer('n1', 'atLeast', '100', at('all'));
  await offer('n1', 'atMost', '-100', at('all'));
  await miss(cluster, () => Promise.all(['atLeast', 'atMost'].map((name) => cluster.delete('n1', name))));
  expect([await offer('n3', 'atLeast', '5'), await offer('n3', 'atMost', '5')]).toEqual(['5', '5']);

  const held = cluster.hold(({ call }) => call.$case === 'read');
  expect(await offer('n3', 'atLeast', '4', at('one'))).toBe('5');
  expect(held.hasCaught()).toBe(false);
});

test('an expired count does not return from a replica that missed its collection', async () => {
  const cluster = await SimulatedCluster.start({ settings: shortGrace });
  const { keyValue } = cluster.node('n1');
  const add = (name: string, seconds: number) =>
    keyValue.update({ key: keyOf(name), changes: increment(), ttl: { seconds } });
  await add('first', 3_600);
  await add('k', 1);
  await cluster.advance(6_000);
  await cluster.stop('n3');
  await cluster.until(() => !cluster.holders('k').some((node) => node !== 'n3'));
  // With the default grace period, days would have passed.
  for (const id of cluster.ids) cluster.node(id).process.clock.jump(2 * 86_400_000_000);
  await cluster.advance(1_000);
  await add('k', 3_600);
  await keyValue.touch({ key: keyOf('k'), ...ttl(3_600) });
  await cluster.start('n3');
  expect(cluster.holders('k')).toContain('n3');
  await cluster.inSync('k');
  expect(await cluster.get('n3', 'k', at('all'))).toEqual(['1']);
});
