/** Watches on four nodes with three replicas per key, so every node has to follow peers for some keys. */

import { crc32 } from 'node:zlib';
import { beforeEach, expect, test } from 'vitest';
import { allKeys, recordRangeOf } from '../../../src/core/layout/key-range.ts';
import { digest64 } from '../../../src/env/xxhash.ts';
import { BlindWrite } from '../../../src/gen/kindred/v1/types.ts';
import { StreamTokens } from '../../../src/scan/core/stream-tokens.ts';
import { lostPoint, watchTokenForm } from '../../../src/watch/core/resume-point.ts';
import { clusterId } from '../world/node-config.ts';
import { OpenWatch, rangeOf, type WatchRequest } from './harness/open-watch.ts';
import { at, increment, keyOf, names, textOf, ttl } from './harness/requests.ts';
import { locks } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const buckets = [{ name: 'shop' }, { name: 'last', conflict_policy: 'last-write-wins' }, locks];
const shop = rangeOf('shop');
const tokens = new StreamTokens(watchTokenForm, Buffer.from(clusterId), digest64, crc32);
let cluster: SimulatedCluster;

beforeEach(async () => {
  cluster = await SimulatedCluster.start({ nodes: 4, buckets });
});

const watch = (via: string, request: WatchRequest) => OpenWatch.synced(cluster.node(via), request);

/** Returns the scope to which the watch service binds its resume tokens. */
function scopeOf(bucket: string, prefix = ''): Uint8Array {
  const { from, to } = recordRangeOf(bucket, { ...allKeys, prefix: Buffer.from(prefix) });
  return tokens.scopeOf(Buffer.concat([Buffer.from([from.length, 0]), from, to]));
}

/** Writes 20 keys through the nodes in turn, and returns their values. */
async function writeKeys(bucket: string, ids = cluster.ids): Promise<Record<string, string>> {
  const keys = names(20);
  for (const [index, key] of keys.entries())
    await cluster.put(ids[index % ids.length] as string, `${bucket}:${key}`, key);
  return Object.fromEntries(keys.map((key) => [key, key]));
}

/** Waits until anti-entropy has given a watch of `shop` its resume positions on the other replicas. */
function learnsOtherPositions(watching: OpenWatch): Promise<void> {
  return cluster.until(async () => {
    const heartbeat = String(cluster.nowMs);
    await cluster.put('n1', 'shop:heartbeat', heartbeat, at('all'));
    await watching.reports({ heartbeat });
    return tokens.decode(watching.token, scopeOf('shop'), '').others.length === 3;
  });
}

test.each(['shop', 'last', 'locks'])(
  'a watch of %s reports changes made through any node',
  async (bucket) => {
    await cluster.put('n1', `${bucket}:before`, '1');
    const changes = await watch('n4', rangeOf(bucket));
    const current = await watch('n2', { ...rangeOf(bucket), includeCurrent: true });
    expect(current.values).toEqual({ before: '1' });

    const expected = { ...(await writeKeys(bucket)), before: '(absent)' };
    await cluster.delete('n3', `${bucket}:before`);
    for (const each of [changes, current]) await each.reports(expected);
    expect([changes.values, current.values]).toEqual([expected, expected]);
    expect(changes.hasGap).toBe(false);
  },
);

test('a single-key watch reports only that key, and resumes through another node', async () => {
  const target = { $case: 'key', value: keyOf('followed') } as const;
  const first = await watch('n1', { target });
  await cluster.put('n2', 'another', 'x');
  await cluster.put('n2', 'followed', 'one');
  await first.reports({ followed: 'one' });
  await first.close();

  await cluster.put('n2', 'another', 'y');
  await cluster.put('n3', 'followed', 'two');
  const second = new OpenWatch(cluster.node('n4'), { target, resumeToken: first.token });
  await second.reports({ followed: 'two' });
  expect(second.hasGap).toBe(false);
  expect([first.values, second.values]).toEqual([{ followed: 'one' }, { followed: 'two' }]);
});

test('rejects invalid requests and names the field', async () => {
  await expect(watch('n1', {})).rejects.toThrow('target: is required');
  await expect(watch('n1', rangeOf('nowhere'))).rejects.toThrow('no bucket "nowhere"');
  await expect(watch('n1', rangeOf('shop', 'a'.repeat(1_025)))).rejects.toThrow('range.prefix');
  await expect(watch('n1', { ...shop, resumeToken: Buffer.from('x') })).rejects.toThrow('resume_token');
});

test('a watch says that its bucket was deleted', async () => {
  const { admin } = cluster.node('n1');
  await admin.createBucket({ name: 'brief' });
  const open = await watch('n1', rangeOf('brief'));
  await admin.deleteBucket({ name: 'brief' });
  await expect(open.readUntil(() => false)).rejects.toThrow('bucket "brief" was deleted');
});

test('a watch that cannot resume reports a gap and then all current values', async () => {
  await writeKeys('last');
  const request = { ...rangeOf('last', 'k1'), includeCurrent: true };
  const before = await watch('n1', request);
  expect(Object.keys(before.values)).toHaveLength(11);

  const after = await watch('n1', {
    ...request,
    resumeToken: tokens.encode(lostPoint, scopeOf('last', 'k1')),
  });
  expect(after.messages[0]?.gap).toBe(true);
  expect(after.values).toEqual(before.values);
});

test('a watch resumes on another replica without a gap after the followed replica restarts', async () => {
  const before = await watch('n1', shop);
  await learnsOtherPositions(before);
  await before.close();
  const missed = await writeKeys('shop');
  await cluster.restart('n1');

  const after = new OpenWatch(cluster.node('n3'), { ...shop, resumeToken: before.token });
  await after.reports(missed);
  expect(after.hasGap).toBe(false);
});

test('a watch reports a gap if all replicas have restarted, even if their new logs reach its position', async () => {
  const before = await watch('n1', shop);
  await before.close();
  await cluster.put('n1', 'shop:missed', 'x', at('all'));
  for (const id of cluster.ids) await cluster.restart(id);
  const other = await watch('n1', shop);
  await other.reports(await writeKeys('shop'));

  const after = await watch('n1', { ...shop, resumeToken: before.token });
  expect(after.hasGap).toBe(true);
});

test('a stopping node ends its watches, and a watch that followed it fails over to another replica', async () => {
  const following = await watch('n1', { ...shop, includeCurrent: true });
  // The token names n1, and one peer for the keys that n1 doesn't replicate.
  const followed = ['n2', 'n3', 'n4'].find((id) => textOf(following.token).includes(id)) as string;
  const direct = await watch(followed, shop);
  await learnsOtherPositions(following);

  await cluster.stop(followed);
  await expect(direct.readUntil(() => false)).rejects.toThrow('shutting down');
  const survivors = cluster.ids.filter((id) => id !== followed);
  await following.reports(await writeKeys('shop', survivors));
  expect(following.hasGap).toBe(false);
});

test.each(['shop', 'last'])(
  'a watch of %s reports a gap if its new replica has an older state than the client',
  async (bucket) => {
    const key = `${bucket}:k`;
    const [first, second] = (await cluster.replicas(key)) as [string, string];
    const target = { $case: 'key', value: keyOf(key) } as const;
    const before = await watch(first, { target, includeCurrent: true });
    await cluster.advance(30_000);
    await cluster.put(first, key, 'old', at('all'));
    await before.reports({ k: 'old' });
    cluster.hold(({ from }) => from === first);
    await cluster.delete(first, key, at('one'));
    await before.reports({ k: '(absent)' });
    await cluster.kill(first);

    const request = { target, includeCurrent: true, resumeToken: before.token };
    const after = new OpenWatch(cluster.node(second), request);
    await after.reports({ k: 'old' });
    expect(after.hasGap).toBe(true);
  },
);

test.each([
  { isReplicated: false, events: ['gap'] },
  { isReplicated: true, events: ['3'] },
])(
  'a counter never dips after a failover, although the new replica has a later increment: %j',
  async ({ isReplicated, events }) => {
    const key = keyOf('shop:k');
    const [first, second] = (await cluster.replicas('shop:k')) as [string, string];
    const count = (via: string, level: 'one' | 'all') =>
      cluster.node(via).keyValue.update({ key, changes: increment(), ...at(level) });
    const target = { $case: 'key', value: key } as const;
    const before = await watch(first, { target });
    await cluster.advance(30_000);
    if (!isReplicated) cluster.hold(({ from, call }) => from === first && call.$case === 'merge');
    for (const value of ['1', '2']) {
      await count(first, isReplicated ? 'all' : 'one');
      await before.reports({ k: value });
    }
    await cluster.kill(first);
    await count(second, 'one');

    const after = new OpenWatch(cluster.node(second), { target, resumeToken: before.token });
    await after.readUntil(() => after.hasGap || 'k' in after.values);
    expect(after.hasGap ? ['gap'] : Object.values(after.values)).toEqual(events);
  },
);

test.each([false, true])(
  'a resumed watch is catching up until it has sent the missed changes (after a full restart: %s)',
  async (isRestarted) => {
    const request = { ...shop, includeCurrent: true };
    const before = await watch('n1', request);
    await before.close();
    const missed = Object.fromEntries(names(30).map((name) => [name, name.repeat(2_000)]));
    for (const [name, value] of Object.entries(missed))
      await cluster.put('n1', `shop:${name}`, value, at('all'));
    if (isRestarted) await cluster.restart(...cluster.ids);

    const startMs = cluster.nowMs;
    const after = new OpenWatch(cluster.node('n2'), { ...request, resumeToken: before.token });
    await after.readUntil(() => after.messages.some(({ catchingUp }) => catchingUp !== true));
    expect(Object.keys(after.values)).toHaveLength(30);
    expect(after.hasGap).toBe(isRestarted);
    expect(cluster.nowMs - startMs).toBeLessThan(5_000);
  },
);

test('a watch that expects expiry events resumes without a gap unless the client holds a key that expires', async () => {
  const request = { ...shop, includeCurrent: true, reportExpiry: true };
  const first = await watch('n1', request);
  await first.close();
  await cluster.put('n1', 'shop:brief', 'x', ttl(2));

  const second = new OpenWatch(cluster.node('n2'), { ...request, resumeToken: first.token });
  await second.reports({ brief: 'x' });
  expect(second.hasGap).toBe(false);
  await second.close();
  await cluster.advance(3_000);

  const third = await watch('n3', { ...request, resumeToken: second.token });
  expect([third.hasGap, third.values]).toEqual([true, {}]);
});

test('a listing has every key once, over several pages and including keys with siblings', async () => {
  const keys = names(30).map((name) => `${name}/`.padEnd(8, 'x'));
  for (const key of keys) await cluster.put('n1', `shop:${key}`, 'v'.repeat(5_000), at('all'));
  const causality = { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } as const;
  await cluster.put('n2', `shop:${keys[0]}`, 'sibling', { causality, ...at('all') });
  const { messages } = await watch('n1', { ...shop, includeCurrent: true });
  const listed = messages.flatMap(({ changes }) => changes.map(({ key }) => textOf(key?.key)));
  expect(listed.sort()).toEqual(keys.sort());
});
