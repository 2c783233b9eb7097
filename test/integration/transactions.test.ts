/**
 * Transactions on real processes.
 *
 * @module-tag slow
 */

import { createClient } from 'nice-grpc';
import { expect, test } from 'vitest';
import { ExportServiceDefinition } from '../../src/gen/kindred/v1/export.ts';
import { collect, increment, names, textOf, valuesOf } from '../simulation/scenarios/harness/requests.ts';
import { quickFlags, RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';
import { add, bank, key, put, transfer, withId } from '../support/transaction-parts.ts';

const options = { buckets: [bank], flags: quickFlags };

async function balances(node: RealNode): Promise<number[]> {
  const { results } = await retryingClient(node).transactGet({ keys: [key('ann'), key('ben')] });
  return results.map((result) => Number(valuesOf(result)[0] ?? 0));
}

test('scans and backups include an acknowledged insert, and a retry is replayed after 10,000 writes', async () => {
  await using cluster = await RealCluster.start(options);
  const [client, other] = [retryingClient(cluster.node(0)), cluster.node(1)];
  const range = { bucket: bank.name };
  const inserted: string[] = [];
  for (const name of names(5)) {
    inserted.push(`${name}/a`, `${name}/b`);
    await client.transact({ mutations: inserted.slice(-2).map((each) => put(each, 'x')) });
    const [scan, backup] = await Promise.all([
      collect(other.keyValue.scan({ range })),
      collect(createClient(ExportServiceDefinition, other.channel).export({ range })),
    ]);
    for (const found of [scan.flatMap(({ rows }) => rows), backup.flatMap(({ records }) => records)])
      expect(found.map((each) => textOf(each.key?.key)).sort()).toEqual(inserted);
  }

  const deposit = { mutations: [add('ann', 7), add('ben', 7)], ...withId(1) };
  await client.transact(deposit);
  const writers = names(50).map(async (_, at) => {
    for (let left = 200; left > 0; left--)
      await client.update({ key: key(at % 2 === 0 ? 'ann' : 'ben'), changes: increment() });
  });
  await Promise.all(writers);
  expect(await retryingClient(other).transact(deposit)).toMatchObject({ applied: true, replayed: true });
  expect(await balances(other)).toEqual([5_007, 5_007]);
});

test('the keys of a killed coordinator become writable, and each of its transfers counts once', async ({
  annotate,
}) => {
  await using cluster = await RealCluster.start(options);
  const [victim, survivor] = [cluster.node(0), retryingClient(cluster.node(1))];
  await retryingClient(victim).transact({ mutations: [add('ann', 100)] });
  const requests = names(20).map((_, at) => ({ ...transfer('ann', 'ben', 1), ...withId(at) }));
  const calls = requests.map((request) => victim.keyValue.transact(request));
  await Promise.any(calls);
  const killedMs = performance.now();
  await victim.kill('SIGKILL');
  expect((await survivor.transact(transfer('ann', 'ben', 1))).applied).toBe(true);
  await annotate(`the keys were writable ${Math.round(performance.now() - killedMs)} ms after the kill`);

  for (const request of requests) expect((await survivor.transact(request)).applied).toBe(true);
  expect(await balances(cluster.node(2))).toEqual([79, 21]);
});
