/** Writes and touches have their plain meaning, even through a replica that has missed earlier ones. */

import { describe, expect, test } from 'vitest';
import { BlindWrite, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { at, collect, increment, keyOf, names, ttl } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const buckets = [
  { name: 'default', siblings_max: 2, siblings_warn: 2 },
  { name: 'latest', conflict_policy: 'last-write-wins' },
  { name: 'locks', conflict_policy: 'linearizable' },
];
const settings = { anti_entropy: { enabled: false }, hints: { bytes_max: 0 } };
const withId = (id: number) => ({ options: { requestId: Buffer.alloc(16, id), retry: true } });
const blind = (value: BlindWrite) => ({ causality: { $case: 'blind', value } }) as const;
const seen = ({ context }: { context: Uint8Array }) =>
  ({ causality: { $case: 'context', value: context } }) as const;
const reused = /request.id/i;

async function start() {
  const cluster = await SimulatedCluster.start({ buckets, settings });
  const touch = (via: string, name: string, seconds: number, more = {}) =>
    cluster.node(via).keyValue.touch({ key: keyOf(name), ...ttl(seconds), ...more });
  /** Keeps the writes of n1 from reaching n3. */
  const lag = () =>
    cluster.hold(({ from, to, call }) => from === 'n1' && to === 'n3' && call.$case === 'merge');
  return { cluster, touch, lag, keyValue: cluster.node('n1').keyValue };
}

test('a blind put replaces a value that its replica has missed, but two puts with one context are siblings', async () => {
  const { cluster, lag } = await start();
  lag();
  await cluster.put('n1', 'k', 'first');
  const second = await cluster.put('n3', 'k', 'second');
  expect(await cluster.get('n2', 'k')).toEqual(['second']);
  for (const via of ['n1', 'n3']) await cluster.put(via, 'k', via, seen(second));
  expect(await cluster.get('n2', 'k', at('all'))).toEqual(['n1', 'n3']);
});

test('a blind put that cannot read a quorum is not applied', async () => {
  const { cluster } = await start();
  cluster.hold(({ call }) => call.$case === 'read');
  await expect(cluster.put('n1', 'k', 'v')).rejects.toMatchObject({
    detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED },
  });
  expect(cluster.holders('k')).toEqual([]);
  // These puts don't depend on the stored value.
  await cluster.put('n1', 'k', 'w', seen(await cluster.put('n1', 'k', 'v', at('one'))));
  await cluster.put('n1', 'latest:k', 'v');
});

test('the sibling limit does not evict a value whose touch this replica has missed', async () => {
  const { cluster, touch, lag } = await start();
  await cluster.put('n1', 'k', 'touched', { ...ttl(2), ...at('all') });
  lag();
  await touch('n1', 'k', 60);
  const add = (value: string) => cluster.put('n3', 'k', value, blind(BlindWrite.BLIND_WRITE_ADD_SIBLING));
  await add('second');
  await cluster.advance(2_100);
  await expect(add('third')).rejects.toThrow('siblings');
  expect(await cluster.get('n2', 'k')).toEqual(['second', 'touched']);
});

test('an export has touches whether or not it asks for them', async () => {
  const { cluster, touch } = await start();
  await cluster.put('n1', 'k', 'v');
  await touch('n1', 'k', 60);
  for (const includeTouches of [false, true]) {
    const pages = await collect(cluster.node('n1').exports.export({ range: {}, includeTouches }));
    const [exported] = pages.flatMap(({ records }) => records[0]?.versions ?? []);
    expect(exported?.version?.expireTime).toBeDefined();
    expect(exported?.touch).toBeDefined();
  }
});

test('a slow range deletion keeps the keys that are touched after it has listed them', async () => {
  const { cluster, keyValue } = await start();
  const group = Buffer.from('g');
  const keys = names(8).map((name) => ({ group, groupKey: Buffer.from(name) }));
  for (const key of [...keys, keyOf('cutoff')]) await keyValue.put({ key, value: {}, ...at('all') });
  const writtenBefore = (await keyValue.get({ key: keyOf('cutoff') })).versions[0]?.writtenAt;
  await cluster.node('n1').operations.startDelete({ range: { group }, writtenBefore, keysPerSecondMax: 1 });
  await cluster.advance(500);
  const touches = await Promise.all(keys.map((key) => keyValue.touch({ key, ...ttl(3_600) })));
  await cluster.advance(15_000);
  const reads = await Promise.all(keys.map((key) => keyValue.get({ key })));
  expect(touches.some(({ applied }) => applied)).toBe(true);
  expect(reads.map(({ versions }) => versions.length > 0)).toEqual(touches.map(({ applied }) => applied));
});

describe.for(['k', 'latest:k'])('%s', (name) => {
  test('REJECT sees the put and the delete that its replica has missed', async () => {
    const { cluster, lag } = await start();
    const create = () => cluster.put('n3', name, 'new', blind(BlindWrite.BLIND_WRITE_REJECT));
    lag();
    await cluster.put('n1', name, 'old');
    await expect(create()).rejects.toThrow('already exists');
    await cluster.put('n3', name, 'old');
    await cluster.delete('n1', name);
    await create();
    expect(await cluster.get('n2', name)).toEqual(['new']);
  });

  test('twelve simultaneous touches leave the version as it was, except for its expiry', async () => {
    const { cluster, touch, keyValue } = await start();
    const { dot } = await cluster.put('n1', name, 'v', { ...ttl(5), ...at('all') });
    await Promise.all(Array.from({ length: 12 }, (_, index) => touch(`n${1 + (index % 3)}`, name, 60)));
    await cluster.advance(6_000);
    expect((await keyValue.get({ key: keyOf(name) })).versions).toMatchObject([{ dot }]);
    await cluster.inSync(name);
  });

  test('an update replaces a value that was touched after its read, and keeps the longer expiry', async () => {
    const { cluster, touch, lag, keyValue } = await start();
    await cluster.put('n1', name, 'old', { ...ttl(5), ...at('all') });
    const read = await keyValue.get({ key: keyOf(name) });
    lag();
    await touch('n1', name, 60);
    const expiry = { $case: 'expireTime', value: read.versions[0]?.expireTime ?? {} } as const;
    await cluster.put('n3', name, 'new', { ...seen(read), expiry });
    await cluster.advance(6_000);
    expect(await cluster.get('n2', name)).toEqual(['new']);
  });

  test('a node whose clock is ahead still reads, touches and protects a live value', async () => {
    const { cluster, touch } = await start();
    await cluster.put('n1', name, 'v', { ...ttl(60), ...at('all') });
    cluster.node('n3').process.clock.jump(300_000_000);
    await cluster.advance(5_000);
    expect(await cluster.get('n3', name)).toEqual(['v']);
    await expect(cluster.put('n3', name, 'w', blind(BlindWrite.BLIND_WRITE_REJECT))).rejects.toThrow(
      'already exists',
    );
    expect((await touch('n3', name, 60)).applied).toBe(true);
  });

  test('a range deletion keeps a key that was touched after its cutoff', async () => {
    const { cluster, touch, keyValue } = await start();
    for (const suffix of ['/idle', '/used', '/cutoff'])
      await cluster.put('n1', name + suffix, 'v', at('all'));
    const writtenBefore = (await keyValue.get({ key: keyOf(`${name}/cutoff`) })).versions[0]?.writtenAt;
    await touch('n1', `${name}/used`, 3_600, at('all'));
    await cluster
      .node('n1')
      .operations.startDelete({ range: { bucket: keyOf(name).bucket }, wholeBucket: true, writtenBefore });
    await cluster.advance(5_000);
    expect([await cluster.get('n2', `${name}/idle`), await cluster.get('n2', `${name}/used`)]).toEqual([
      [],
      ['v'],
    ]);
  });

  test('a restarted replica asks the others about a retry', async () => {
    const { cluster } = await start();
    await cluster.put('n1', name, 'paid', withId(1));
    await cluster.put('n2', name, 'shipped', at('all'));
    await cluster.restart('n1');
    await expect(cluster.put('n1', name, 'other', withId(1))).rejects.toThrow(reused);
    expect((await cluster.put('n1', name, 'paid', withId(1))).report?.replayed).toBe(true);
    expect(await cluster.get('n1', name)).toEqual(['shipped']);
  });

  test('a delete fails if the counter has changed since its context was read', async () => {
    const { cluster, keyValue } = await start();
    const add = () => keyValue.update({ key: keyOf(name), changes: increment() });
    const [stale, current] = [await add(), await add()];
    await expect(cluster.delete('n1', name, seen(stale))).rejects.toThrow('has changed');
    await cluster.delete('n1', name, seen(current));
    expect(await cluster.get('n2', name)).toEqual([]);
  });
});

describe.for(['k', 'latest:k', 'locks:k'])('%s', (name) => {
  test('a request ID covers the TTL of a put, a touch and an update', async () => {
    const { cluster, touch, keyValue } = await start();
    const writes = [
      (seconds: number) => cluster.put('n1', name, 'v', { ...ttl(seconds), ...withId(1) }),
      (seconds: number) => touch('n1', name, seconds, withId(2)),
      (seconds: number) =>
        keyValue.update({ key: keyOf(`${name}2`), changes: increment(), ttl: { seconds }, ...withId(3) }),
      (seconds: number) => touch('n1', `${name}2`, seconds, withId(4)),
    ];
    for (const write of writes) {
      await write(60);
      await expect(write(61)).rejects.toThrow(reused);
      expect((await write(60)).report?.replayed).toBe(true);
    }
    await cluster.put('n1', name, 'v', withId(5));
    await expect(cluster.put('n1', name, 'v', { ...ttl(1), ...withId(5) })).rejects.toThrow(reused);
  });

  test('a removal from an absent set leaves the TTL to the next addition', async () => {
    const { cluster, keyValue } = await start();
    const change = (value: object, more = {}) =>
      keyValue.update({ key: keyOf(name), changes: [{ change: { $case: 'set', value } }], ...more });
    for (const _lifetime of [1, 2]) {
      await change({ remove: [Buffer.from('a')] });
      await change({ add: [Buffer.from('b')] }, { ttl: { seconds: 1 } });
      await cluster.advance(1_500);
      expect((await keyValue.get({ key: keyOf(name) })).versions).toEqual([]);
    }
  });
});
