/** What a watch reports about expiry, leases and transactions. */

import { beforeEach, expect, test } from 'vitest';
import { KeyStep } from '../../../src/gen/kindred/peer/v1/transaction.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { bank, check, key, put, withId } from '../../support/transaction-parts.ts';
import { OpenWatch, rangeOf } from './harness/open-watch.ts';
import { increment, keyOf, names, textOf, ttl } from './harness/requests.ts';
import { noAntiEntropy } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const buckets = [{ name: 'shop' }, { name: 'last', conflict_policy: 'last-write-wins' }, bank];
const absent = '(absent)';
let cluster: SimulatedCluster;

beforeEach(async () => {
  cluster = await SimulatedCluster.start({ buckets, settings: noAntiEntropy });
});

const via = (id = 'n1') => cluster.node(id).keyValue;
const all = (keys: readonly string[], value: string) => Object.fromEntries(keys.map((name) => [name, value]));
const changedKeys = ({ messages }: OpenWatch) =>
  messages.flatMap(({ changes }) => changes.map((change) => textOf(change.key?.key)));

function watch(bucket: string, resumeToken: Uint8Array = new Uint8Array()): Promise<OpenWatch> {
  return OpenWatch.synced(cluster.node('n2'), {
    ...rangeOf(bucket),
    includeCurrent: true,
    reportExpiry: true,
    resumeToken,
  });
}

/** Reads everything that the watch has sent so far. It doesn't read the watched keys, because that could trigger their expiry. */
async function catchUp(watching: OpenWatch, bucket: string): Promise<void> {
  const marker = String(cluster.nowMs);
  await cluster.eventually(() => cluster.put('n2', `${bucket}:marker`, marker));
  await watching.reports({ marker });
}

test.each(['shop', 'last', 'bank'])(
  'a watch of %s reports each expiry within a second, and never early',
  { tags: 'slow' },
  async (bucket) => {
    const random = new SeededRandom(Number(process.env['SCENARIO_SEED'] ?? 1));
    const expiresAtMs = new Map<string, number>();
    let watching = await watch(bucket);
    let expired = 0;
    for (let step = 0; step < 120; step++) {
      const [name, seconds, node] = [random.pick(names(10)), random.between(1, 4), random.pick(cluster.ids)];
      const dueMs = cluster.nowMs + seconds * 1000;
      const { applied = true } = await (random.percent(50)
        ? cluster.put(node, `${bucket}:${name}`, 'x', ttl(seconds))
        : via(node).touch({ key: keyOf(`${bucket}:${name}`), ...ttl(seconds) }));
      if (applied) expiresAtMs.set(name, dueMs);
      if (random.percent(5)) {
        await watching.close();
        const request = { ...rangeOf(bucket), includeCurrent: true, reportExpiry: true };
        const { token: resumeToken, values } = watching;
        watching = new OpenWatch(cluster.node('n2'), { ...request, resumeToken });
        await watching.readUntil(() => watching.messages.length > 0);
        expect(watching.hasGap).toBe(Object.values(values).includes('x'));
        if (watching.hasGap) await watching.readUntil(() => watching.messages.some(({ synced }) => synced));
      }
      await cluster.advance(random.between(50, 500));
      await catchUp(watching, bucket);
      for (const [each, atMs] of expiresAtMs) {
        if (cluster.nowMs < atMs) expect(watching.values[each]).toBe('x');
        if (cluster.nowMs > atMs + 1000) expect(watching.values[each] ?? absent).toBe(absent);
        if (watching.values[each] === absent) expired++;
      }
    }
    expect(expired).toBeGreaterThan(20);
    expect(watching.messages.every(({ reportExpiry }) => reportExpiry)).toBe(true);
  },
);

test('a watch that is briefly cut off misses no expiry, and reports none for a key that was renewed', async () => {
  for (const name of ['renewed', 'gone']) await cluster.put('n1', `shop:${name}`, 'x', ttl(20));
  await via().update({ key: keyOf('shop:counter'), changes: increment(), ttl: { seconds: 20 } });
  const watching = await watch('shop');
  await cluster.advance(18_000);
  cluster.separate(['n2'], ['n1', 'n3']);
  await via().touch({ key: keyOf('shop:renewed'), ...ttl(600) });
  await cluster.advance(4_000);
  await cluster.heal();
  await cluster.advance(1_000);
  await catchUp(watching, 'shop');
  const deletions = watching.messages
    .flatMap(({ changes }) => changes)
    .filter(({ state }) => state?.versions.length === 0);
  expect(deletions.map((change) => textOf(change.key?.key)).sort()).toEqual(['counter', 'gone']);
});

test('the 1,000 keys of a lease cause no events while it is renewed, and vanish within two seconds of its expiry', {
  tags: 'slow',
}, async () => {
  const keys = names(1000);
  const { revision = 0 } = await cluster.put('n1', 'bank:lease', '', ttl(20));
  for (let from = 0; from < keys.length; from += 100)
    await via().transact({
      lease: { key: key('lease'), revision },
      mutations: keys.slice(from, from + 100).map((name) => put(name, 'x')),
    });
  await cluster.advance(1_000);
  const watching = await watch('bank');
  const dueMs = cluster.nowMs + 30_000;
  await via().touch({ key: key('lease'), ...ttl(30) });
  await cluster.advance(29_000);
  await catchUp(watching, 'bank');
  expect(changedKeys(watching).filter((name) => name.startsWith('k'))).toHaveLength(keys.length);
  await watching.readUntil(
    () => keys.every((name) => watching.values[name] === absent) || cluster.nowMs > dueMs + 2_000,
  );
  expect(cluster.nowMs - dueMs).toBeLessThan(2_000);
});

test('a watch shows no status record, and nothing for a key that was only locked', async () => {
  await via().transact({ mutations: [put('plain', 'x'), put('expiring', 'x', ttl(600))] });
  await cluster.advance(1_000);
  const watching = await watch('bank');
  const mutations = ['plain', 'expiring', 'new'].map((name) => put(name, 'never'));
  await via().transact({ checks: [check('missing', 'present')], mutations });
  await via().transact({
    checks: [check('plain', 'present'), check('other', 'absent')],
    mutations: [put('written', 'x')],
  });
  await cluster.advance(5_000);
  await catchUp(watching, 'bank');
  expect(changedKeys(watching).sort()).toEqual(['expiring', 'marker', 'plain', 'written']);
});

test('a watch reports a transaction whose coordinator dies right after the commit', async () => {
  const keys = names(12);
  await via().transact({ mutations: keys.map((name) => put(name, 'old')) });
  const watching = await watch('bank');
  const { replicas } = await cluster.anyNode.topology.locate({ key: key('k0') });
  // The coordinator must be neither the leader nor the node of the watch.
  const coordinator = replicas[0]?.nodeId === 'n1' ? 'n3' : 'n1';
  const held = cluster.hold(
    ({ from, call }) =>
      from === coordinator &&
      call.$case === 'leadKey' &&
      call.value.key.length > 0 &&
      KeyStep.decode(call.value.operation).step?.$case === 'resolve',
  );
  await via(coordinator).transact({ mutations: keys.map((name) => put(name, 'new')), ...withId(1) });
  await cluster.until(held.hasCaught);
  await cluster.kill(coordinator);
  await cluster.advance(5_000);
  await catchUp(watching, 'bank');
  expect(watching.values).toMatchObject(all(keys, 'new'));
});

test('a watch reports a timed-out write that a later leader commits', async () => {
  await cluster.put('n1', 'bank:a', 'old');
  const leader = (await cluster.anyNode.topology.locate({ key: key('a') })).replicas[0]?.nodeId as string;
  const [other, third] = cluster.ids.filter((id) => id !== leader) as [string, string];
  const watching = await OpenWatch.synced(cluster.node(leader), { ...rangeOf('bank'), includeCurrent: true });
  // Only the leader stores the write, so the watch reads the old value from the next leader.
  const isolated = cluster.hold(
    ({ from, to, call }) => call.$case === 'askOwner' && [from, to].includes(leader),
  );
  const lost = expect(cluster.put(leader, 'bank:a', 'new')).rejects.toThrow();
  await watching.readUntil(() => changedKeys(watching).length === 2);
  await lost;
  expect(watching.values).toEqual({ a: 'old' });

  isolated.release();
  await cluster.kill(third);
  await cluster.eventually(async () => expect(await cluster.get(other, 'bank:a')).toEqual(['new']));
  await cluster.put(leader, 'bank:marker', 'x');
  await watching.reports({ marker: 'x' });
  expect(watching.values).toEqual({ a: 'new', marker: 'x' });
});

test('reporting expiry requires the current state', async () => {
  const request = { ...rangeOf('shop'), reportExpiry: true };
  await expect(OpenWatch.synced(cluster.anyNode, request)).rejects.toThrow('requires include_current');
});
