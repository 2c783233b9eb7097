// @module-tag slow

/** The assumptions of the guarantees that no other scenario shows, and cases close to them. `tools/exceptions.test.ts` lists the tests of all assumptions. */

import { expect, test } from 'vitest';
import { requestsMax } from '../../../src/core/linearizable/applied-requests.ts';
import { ScanRequest_Content } from '../../../src/gen/kindred/v1/kv.ts';
import { BlindWrite, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { add, bank, withId } from '../../support/transaction-parts.ts';
import { clusterId } from '../world/node-config.ts';
import { at, collect, keyOf, names, ttl, valuesOf } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const first = withId(1);
const retry = { options: { ...first.options, retry: true } };
let cluster: SimulatedCluster;

const via = (node: string) => cluster.node(node).keyValue;
const holdMergesFrom = (node: string) =>
  cluster.hold(({ from, call }) => from === node && call.$case === 'merge');

/** Lets only n3 store a write, and kills n3. */
async function failOnN3(write: () => Promise<unknown>): Promise<void> {
  const held = holdMergesFrom('n3');
  const failed = expect(write()).rejects.toThrow('UNAVAILABLE');
  await cluster.until(() => cluster.holders('k').includes('n3'));
  await cluster.kill('n3');
  await failed;
  held.release();
}

test('exception: a failed write with an unknown outcome takes effect later', async () => {
  cluster = await SimulatedCluster.start();
  await failOnN3(() => cluster.put('n3', 'k', 'v', first));
  expect(await cluster.get('n1', 'k')).toEqual([]);
  await cluster.start('n3');
  expect(await cluster.get('n1', 'k', at('all'))).toEqual(['v']);
});

test('exception: a last-write-wins bucket discards one of two concurrent writes', async () => {
  cluster = await SimulatedCluster.start({
    buckets: [{ name: 'latest', conflict_policy: 'last-write-wins' }],
  });
  await Promise.all([cluster.put('n1', 'latest:k', 'a'), cluster.put('n2', 'latest:k', 'b')]);
  expect(await cluster.get('n3', 'latest:k', at('all'))).toHaveLength(1);
});

test('exception: a read at ONE misses an acknowledged write', async () => {
  cluster = await SimulatedCluster.start();
  await cluster.cut('n3');
  await cluster.put('n1', 'k', 'v');
  expect(await cluster.get('n3', 'k', at('one'))).toEqual([]);
});

test('a replaced value stays replaced if its first attempt arrives after the other replicas have restarted', async () => {
  cluster = await SimulatedCluster.start();
  await failOnN3(() => cluster.put('n3', 'k', 'old', first));
  await cluster.put('n1', 'k', 'old', retry);
  await cluster.put('n1', 'k', 'new');
  await cluster.restart('n1', 'n2');
  await cluster.start('n3');
  expect((await cluster.get('n1', 'k', at('all'))).toSorted()).toEqual(['new']);
});

test('exception: a resent put that claims to be a first attempt is applied again by a replica that has missed it', async () => {
  cluster = await SimulatedCluster.start({
    buckets: [{ name: 'latest', conflict_policy: 'last-write-wins' }],
    settings: { anti_entropy: { enabled: false }, hints: { bytes_max: 0 } },
  });
  const claimed = { options: { ...first.options, retry: false } };
  await cluster.stop('n3');
  await cluster.put('n1', 'latest:k', 'old', claimed);
  await cluster.put('n1', 'latest:k', 'new');
  await cluster.start('n3');
  await cluster.put('n3', 'latest:k', 'old', claimed);
  expect(await cluster.get('n1', 'latest:k')).toEqual(['old']);
});

test('a first attempt that follows its retry is recognized by a leader that lacks its request ID', async () => {
  cluster = await SimulatedCluster.start({
    buckets: [bank],
    settings: { anti_entropy: { interval_ms: 600_000 } },
  });
  const { replicas } = await cluster.anyNode.topology.locate({ key: keyOf('bank:k') });
  const [leader = '', follower = ''] = replicas.map(({ nodeId }) => nodeId);
  await cluster.stop(leader);
  await cluster.put(follower, 'bank:k', 'old', retry);
  // These writes evict the request ID from the key's record.
  const newer = names(2 * requestsMax).map((_, id) =>
    cluster.put(follower, 'bank:k', 'new', withId(100 + id)),
  );
  await Promise.all(newer);
  await cluster.start(leader);
  await cluster.advance(6_000);
  await cluster.put(leader, 'bank:k', 'old', first);
  expect(await cluster.get(follower, 'bank:k')).toEqual(['new']);
});

test('exception: a linearizable value expires late if its replicas were down', async () => {
  cluster = await SimulatedCluster.start({ buckets: [bank] });
  await cluster.put('n1', 'bank:k', 'v', ttl(60));
  await cluster.stop(...cluster.ids);
  await cluster.advance(61_000);
  await cluster.start(...cluster.ids);
  expect(await cluster.get('n1', 'bank:k')).toEqual(['v']);
});

test('exception: separate gets show part of a transaction', async () => {
  cluster = await SimulatedCluster.start({ buckets: [bank] });
  const a = await cluster.get('n1', 'bank:a');
  await via('n2').transact({ mutations: [add('a', 1), add('b', 1)], ...first });
  expect([a, await cluster.get('n1', 'bank:b')]).toEqual([[], ['1']]);
});

test('exception: a scan shows part of a transaction', async () => {
  cluster = await SimulatedCluster.start({ buckets: [bank] });
  const addToBoth = () => via('n2').transact({ mutations: [add('a', 1), add('b', 1)] });
  const request = { range: { bucket: bank.name }, content: ScanRequest_Content.CONTENT_VERSIONS };
  const scan = (more: object) => collect(via('n1').scan({ ...request, ...more }));
  await addToBoth();
  const before = await cluster.eventually(() => scan({ limit: 1 }));
  await addToBoth();
  const after = await scan({ resumeToken: before.at(-1)?.resumeToken });
  const rows = [...before, ...after].flatMap((response) => response.rows);
  expect(rows.flatMap(({ result }) => (result ? valuesOf(result) : []))).toEqual(['1', '2']);
});

test('exception: a transaction remains partly applied after the disks of one key are lost', async () => {
  cluster = await SimulatedCluster.start({ nodes: 5, buckets: [bank] });
  const lost = await cluster.replicas('bank:a');
  let other = '';
  for (const name of names(50))
    if ((await cluster.replicas(`bank:${name}`)).filter((id) => lost.includes(id)).length === 1) other = name;
  await via('n1').transact({ mutations: [add('a', 1), add(other, 1)], ...first });
  await cluster.advance(1_000);
  await cluster.wipe(...lost);
  await cluster.start(...lost);
  const survivor = cluster.nodes.find(({ id }) => !lost.includes(id));
  await cluster.eventually(() => survivor?.admin.recoverCluster({ confirm: clusterId }));
  const read = (name: string) => cluster.eventually(() => cluster.get('n1', `bank:${name}`));
  expect([await read('a'), await read(other)]).toEqual([[], ['1']]);
});

test('exception: an acknowledged write is lost with a majority of its disks', async () => {
  cluster = await SimulatedCluster.start();
  await cluster.stop('n3');
  await cluster.put('n1', 'k', 'v');
  await cluster.wipe('n1', 'n2');
  await cluster.start('n3');
  await cluster.start('n1', 'n2');
  expect(await cluster.eventually(() => cluster.get('n3', 'k', at('all')))).toEqual([]);
});

test('a rejected retry has an unknown outcome, because an attempt in the network can still be applied', async () => {
  cluster = await SimulatedCluster.start();
  const create = { causality: { $case: 'blind', value: BlindWrite.BLIND_WRITE_REJECT } } as const;
  await cluster.put('n1', 'k', 'theirs');
  await expect(cluster.put('n1', 'k', 'mine', { ...create, ...retry })).rejects.toMatchObject({
    detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN },
  });
  await cluster.delete('n1', 'k');
  await cluster.put('n2', 'k', 'mine', { ...create, ...first });
  expect(await cluster.get('n3', 'k')).toEqual(['mine']);
});
