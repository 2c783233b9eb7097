/** The options `keeps_later` and `never` of a put, also beside a release that ignores them. */

import { expect, test } from 'vitest';
import { previousRelease, releaseCommits } from '../../../tools/releases.ts';
import { withId } from '../../support/transaction-parts.ts';
import { releasedProgram, thisRelease } from '../world/node-program.ts';
import { at, keyOf, ttl } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const buckets = [
  { name: 'latest', conflict_policy: 'last-write-wins' },
  { name: 'short', ttl_ms: 60_000 },
  { name: 'leases', conflict_policy: 'linearizable', ttl_ms: 60_000 },
];
const never = { expiry: { $case: 'never', value: true } } as const;

async function keepingLater(cluster: SimulatedCluster, name: string) {
  const { context } = await cluster.node('n1').keyValue.get({ key: keyOf(name) });
  return { causality: { $case: 'context', value: context }, keepsLater: true } as const;
}

test.for([
  ['a value', ['read']],
  ['an absent key', []],
] as const)('a backdated put over %s wins only if nothing was written since', async ([, values]) => {
  const cluster = await SimulatedCluster.start({ buckets });
  for (const key of ['latest:raced', 'latest:calm']) {
    for (const value of values) await cluster.put('n1', key, value);
    const options = await keepingLater(cluster, key);
    if (key === 'latest:raced') await cluster.put('n2', key, 'later');
    await cluster.put('n3', key, 'backdated', options);
  }
  expect(await cluster.get('n1', 'latest:raced')).toEqual(['later']);
  expect(await cluster.get('n1', 'latest:calm')).toEqual(['backdated']);
});

test('of two backdated writes with the same context, the first wins on any replica', async () => {
  const cluster = await SimulatedCluster.start({ buckets });
  for (const [number, second] of ['put', 'put', 'delete'].entries()) {
    for (const [one, other] of [
      ['n1', 'n1'],
      ['n1', 'n3'],
      ['n3', 'n1'],
    ] as const) {
      const key = `latest:${number}-${one}-${other}`;
      if (number > 0) await cluster.put('n2', key, 'read', at('all'));
      const options = await keepingLater(cluster, key);
      // The second write's replica misses the first write.
      const held = cluster.hold(({ call, to }) => call.$case === 'merge' && to === other);
      await cluster.put(one, key, 'first', options);
      await (second === 'put'
        ? cluster.put(other, key, 'stale', options)
        : cluster.delete(other, key, options));
      held.release();
      expect(await cluster.get('n2', key, at('all')), key).toEqual(['first']);
    }
  }
});

test('a backdated put of a new key is dated ten minutes ago, not 1970', async () => {
  const cluster = await SimulatedCluster.start({ buckets });
  await cluster.put('n1', 'latest:old', 'v', await keepingLater(cluster, 'latest:old'));
  await cluster.put('n1', 'latest:new', 'v');
  const seconds = async (name: string): Promise<number> =>
    (await cluster.node('n1').keyValue.get({ key: keyOf(name) })).versions[0]?.writtenAt?.seconds ?? 0;
  expect((await seconds('latest:new')) - (await seconds('latest:old'))).toBeCloseTo(600, -1);
});

test('keeps_later requires a context, and is not allowed in a transaction', async () => {
  const cluster = await SimulatedCluster.start({ buckets });
  await expect(cluster.put('n1', 'latest:k', 'v', { keepsLater: true })).rejects.toThrow(
    'requires a context',
  );
  const put = { key: keyOf('leases:k'), value: {}, keepsLater: true };
  const transaction = { mutations: [{ op: { $case: 'put', value: put } } as const] };
  await expect(cluster.node('n1').keyValue.transact(transaction)).rejects.toThrow('keeps_later');
});

test.for(['short:k', 'leases:k'])(
  'never overrides the default TTL and the earlier TTL of %s',
  async (key) => {
    const cluster = await SimulatedCluster.start({ buckets });
    await cluster.put('n1', key, 'brief', ttl(30));
    await cluster.put('n2', key, 'lasting', never);
    const { versions } = await cluster.node('n3').keyValue.get({ key: keyOf(key) });
    expect(versions.map(({ expireTime }) => expireTime)).toEqual([undefined]);
  },
);

test('a transaction with a TTL counts once, whichever release gets its retry', { tags: 'slow' }, async () => {
  const cluster = await SimulatedCluster.start({
    buckets,
    program: await releasedProgram(releaseCommits[previousRelease]),
  });
  cluster.program = thisRelease;
  await cluster.restart('n1', 'n2');
  const put = { key: keyOf('leases:t'), value: {}, ...ttl(30) };
  const send = (via: string, number: number) =>
    cluster
      .node(via)
      .keyValue.transact({ mutations: [{ op: { $case: 'put', value: put } }], ...withId(number) });
  for (let number = 0; number < 12; number++) {
    const [first, second] = number % 2 === 0 ? (['n1', 'n3'] as const) : (['n3', 'n1'] as const);
    await cluster.eventually(() => send(first, number));
    expect(await send(second, number)).toMatchObject({ applied: true, replayed: true });
  }
});
