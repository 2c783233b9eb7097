/** An expired linearizable value stays expired, and a live one stays alive, whichever replica leads. */

import { expect, test } from 'vitest';
import { decodeLinearizableRecord } from '../../../src/core/linearizable/linearizable-record-codec.ts';
import { names, ttl } from './harness/requests.ts';
import { locks } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const keys = names(16, 'locks:k');

async function startWithKeys(seconds: number): Promise<{ cluster: SimulatedCluster; endMs: number }> {
  const cluster = await SimulatedCluster.start({ buckets: [{ name: 'default' }, locks] });
  await Promise.all(keys.map((key) => cluster.put('n1', key, 'v', ttl(seconds))));
  return { cluster, endMs: cluster.nowMs + seconds * 1_000 };
}

async function liveCount(cluster: SimulatedCluster): Promise<number> {
  return (await Promise.all(keys.map((key) => cluster.get('n1', key)))).flat().length;
}

function storedValues(cluster: SimulatedCluster) {
  return keys.flatMap(
    (key) => decodeLinearizableRecord(cluster.node('n1').stored(key) as Uint8Array).value ?? [],
  );
}

async function pauseOneNode(cluster: SimulatedCluster): Promise<void> {
  await cluster.stop('n3');
  await cluster.advance(10_000);
  await cluster.start('n3');
}

test.for([
  ['was down', pauseOneNode],
  [
    'is new',
    async (cluster: SimulatedCluster) => {
      await cluster.advance(10_000);
      await cluster.change('n1', { replace: [{ oldId: 'n3', newId: 'n4' }] });
    },
  ],
] as const)('values expire on time under a leader that %s', async ([, disturb]) => {
  const { cluster, endMs } = await startWithKeys(90);
  await disturb(cluster);
  await cluster.advance(endMs - 1_000 - cluster.nowMs);
  expect(await liveCount(cluster)).toBe(keys.length);
  await cluster.advance(1_100);
  expect(await liveCount(cluster)).toBe(0);
});

test("a put that keeps the expiry doesn't add the leader's downtime to it", async () => {
  const { cluster, endMs } = await startWithKeys(30);
  await pauseOneNode(cluster);
  for (const key of keys) await cluster.put('n3', key, 'w', { expiry: { $case: 'keepExpiry', value: true } });
  await cluster.advance(endMs + 300 - cluster.nowMs);
  expect(await liveCount(cluster)).toBe(0);
});

test('values that no client reads are deleted when they are due, even while their leader is down', async () => {
  const { cluster } = await startWithKeys(10);
  await cluster.kill('n3');
  await cluster.advance(20_000);
  expect(storedValues(cluster)).toEqual([]);
});

test('after downtime, the replicas ask nothing about a value until one has held it for its TTL', async () => {
  const { cluster } = await startWithKeys(60);
  const ids = cluster.nodes.map(({ id }) => id);
  for (const id of ids) await cluster.stop(id);
  await cluster.advance(90_000);
  await Promise.all(ids.map((id) => cluster.start(id)));
  await cluster.advance(10_000);
  const asked: string[] = [];
  cluster.hold(({ call }) => {
    if (call.$case === 'askOwner' || call.$case === 'leadKey') asked.push(call.$case);
    return false;
  });
  await cluster.advance(30_000);
  expect(asked).toEqual([]);

  await cluster.advance(30_000);
  expect(asked).not.toEqual([]);
  expect(storedValues(cluster)).toEqual([]);
});

test('no value is deleted early when all clocks jump ahead', async () => {
  const { cluster } = await startWithKeys(30);
  for (const { process } of cluster.nodes) process.clock.jump(600e6);
  await cluster.advance(25_000);
  expect(await liveCount(cluster)).toBe(keys.length);
});
