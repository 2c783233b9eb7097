/** A touch reports `applied` only if the key has the requested expiry afterward. */

import { expect, test } from 'vitest';
import { WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { at, increment, keyOf, ttl } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const buckets = [
  { name: 'latest', conflict_policy: 'last-write-wins' },
  { name: 'locks', conflict_policy: 'linearizable' },
];
const settings = { anti_entropy: { enabled: false }, hints: { bytes_max: 0 } };

test('a touch adds or shortens the TTL of a linearizable key, with or without a context', async () => {
  const cluster = await SimulatedCluster.start({ buckets });
  const { keyValue } = cluster.node('n2');
  const cases = [{}, ttl(3_600)].flatMap((expiry) =>
    [false, true].map((hasContext) => ({ expiry, hasContext })),
  );
  for (const [number, { expiry, hasContext }] of cases.entries()) {
    const key = keyOf(`locks:${number}`);
    const { context, revision } = await cluster.put('n1', `locks:${number}`, 'v', expiry);
    expect((await keyValue.touch({ key, ...ttl(1), ...(hasContext && { context }) })).applied).toBe(true);
    expect((await keyValue.get({ key })).revision).toBe(revision);
  }
  await cluster.advance(1_100);
  for (const number of cases.keys()) {
    expect(await cluster.get('n3', `locks:${number}`)).toEqual([]);
    expect((await keyValue.touch({ key: keyOf(`locks:${number}`), ...ttl(9) })).applied).toBe(false);
  }
});

/** Creates a counter that lives for a second, and touches it through n1, whose writes reach the other replicas after that second. */
async function touchTooSlowly(name: string) {
  const cluster = await SimulatedCluster.start({ buckets, settings });
  const key = keyOf(name);
  const add = async (via: string, seconds: number) =>
    (await cluster.node(via).keyValue.update({ key, changes: increment(), ttl: { seconds } })).value?.count;
  await add('n1', 1);
  await cluster.inSync(name);
  const held = cluster.hold(({ from, call }) => from === 'n1' && call.$case === 'merge');
  const touching = cluster.node('n1').keyValue.touch({ key, ...ttl(3_600) });
  await cluster.advance(1_100);
  expect(held.hasCaught()).toBe(true);
  return { cluster, add, held, touching };
}

const unknown = { detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN } };

test.for(['k', 'latest:k'])(
  'a touch of %s has an unknown outcome if the counter starts over first',
  async (name) => {
    const { cluster, add, held, touching } = await touchTooSlowly(name);
    cluster.separate(['n1'], ['n2']);
    expect(await add('n2', 60)).toBe('1');
    held.release();
    await expect(touching).rejects.toMatchObject(unknown);
    await cluster.heal();
    expect(await cluster.get('n3', name, at('all'))).toEqual(['1']);
    await cluster.advance(61_000);
    expect(await cluster.get('n3', name, at('all'))).toEqual([]);
  },
);

test('a touch that finishes after the expiry has an unknown outcome, although it revives the value', async () => {
  const { add, held, touching } = await touchTooSlowly('k');
  held.release();
  await expect(touching).rejects.toMatchObject(unknown);
  expect(await add('n2', 60)).toBe('2');
});

test.for([
  { seconds: 60, leftMs: 1_200, applied: true },
  { seconds: 60, leftMs: 800, applied: false },
  { seconds: 1, leftMs: 400, applied: true },
  { seconds: 1, leftMs: 150, applied: false },
])(
  'a touch with $leftMs ms left of $seconds s returns applied: $applied',
  async ({ seconds, leftMs, applied }) => {
    const cluster = await SimulatedCluster.start({ settings });
    const { keyValue } = cluster.node('n1');
    await Promise.all([
      cluster.put('n1', 'value', '1', ttl(seconds)),
      keyValue.update({ key: keyOf('counter'), changes: increment(), ttl: { seconds } }),
    ]);
    await cluster.advance(seconds * 1_000 - leftMs);
    const touchAndGet = async (name: string) => [
      (await keyValue.touch({ key: keyOf(name), ...ttl(3_600) })).applied,
      await cluster.get('n2', name),
    ];
    const expected = [applied, applied ? ['1'] : []];
    expect(await Promise.all(['value', 'counter'].map(touchAndGet))).toEqual([expected, expected]);
  },
);

test('under last-write-wins, a touch loses to a concurrent put or delete, but not to an earlier touch', async () => {
  const cluster = await SimulatedCluster.start({ buckets, settings });
  for (const name of ['latest:put', 'latest:delete', 'latest:touch'])
    await cluster.put('n1', name, 'old', { ...ttl(5), ...at('all') });
  // The writes of n2 stay in flight while n1 and n3 serve the touches.
  const held = cluster.hold(
    ({ from, to, call }) =>
      (from === 'n2' && call.$case === 'merge') || (to === 'n2' && call.$case === 'read'),
  );
  const writes = [cluster.put('n2', 'latest:put', 'new'), cluster.delete('n2', 'latest:delete')];
  await cluster.advance(100);
  for (const name of ['latest:put', 'latest:delete'])
    await cluster.node('n1').keyValue.touch({ key: keyOf(name), ...ttl(60) });
  held.release();
  await Promise.all(writes);
  expect(await cluster.get('n3', 'latest:put', at('all'))).toEqual(['new']);
  expect(await cluster.get('n3', 'latest:delete', at('all'))).toEqual([]);

  for (const [index, via] of ['n1', 'n3', 'n2', 'n1'].entries()) {
    await cluster.node(via).keyValue.touch({ key: keyOf('latest:touch'), ...ttl(10 * (index + 1)) });
    await cluster.advance(8_000 * (index + 1));
    expect(await cluster.get('n3', 'latest:touch')).toEqual(['old']);
  }
});

test.for(['value', 'counter'])('a retried touch of a %s succeeds only once a quorum has it', async (kind) => {
  const cluster = await SimulatedCluster.start({ settings });
  const key = keyOf('k');
  const { keyValue } = cluster.node('n1');
  if (kind === 'value') await cluster.put('n1', 'k', '1', { ...ttl(60), ...at('all') });
  else await keyValue.update({ key, changes: increment(), ttl: { seconds: 60 }, ...at('all') });
  const touch = { key, ...ttl(3_600), options: { requestId: Buffer.alloc(16, 1) } };
  const held = cluster.hold(({ from, call }) => from === 'n1' && call.$case === 'merge');
  for (const _attempt of [1, 2]) await expect(keyValue.touch(touch)).rejects.toMatchObject(unknown);
  held.release();
  expect((await cluster.node('n2').keyValue.touch(touch)).applied).toBe(true);
  await cluster.kill('n1');
  await cluster.advance(60_000);
  expect(await cluster.get('n3', 'k')).toEqual(['1']);
});
