/**
 * The CLI raises and then lowers the replication factor of a bucket while a client reads and writes.
 *
 * @module-tag slow
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { BlindWrite, ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { MovingCluster, newPlaces, type StartedNode } from '../support/clusters/moving-cluster.ts';
import { until } from '../support/clusters/real-cluster.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';

const unavailable = 14;
const keys = 60;
/** Limits the client's rate. The test reads back every key that the client writes. */
const writeIntervalMs = 20;
const keyOf = (name: string) => ({ bucket: '', key: Buffer.from(name) });
const at = (value: ConsistencyLevel) => ({ strength: { $case: 'consistency', value } }) as const;
const quorum = at(ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM);
const all = at(ConsistencyLevel.CONSISTENCY_LEVEL_ALL);

async function kindred({ address }: StartedNode, ...args: readonly string[]): Promise<string> {
  const { code, out, err } = await runCommandLine(address, args);
  expect(code, err).toBe(0);
  return out;
}

async function valuesOf({ keyValue }: StartedNode, name: string, options: typeof quorum | typeof all) {
  const { versions } = await keyValue.get({ key: keyOf(name), options });
  const values = versions.flatMap(({ body }) => (body?.$case === 'value' ? body.value.data?.toString() : []));
  return values.sort().join();
}

/** Retries on UNAVAILABLE. With one replica, a key is unavailable whenever a busy machine briefly stalls its node. */
async function untilAvailable<Result>(call: () => Promise<Result>): Promise<Result> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if ((error as { readonly code?: number }).code !== unavailable) throw error;
    }
  }
}

test('keys stay intact and readable while the replication factor changes from one to three to two', async () => {
  const cluster = new MovingCluster({ cluster: { id: 'shop', partitions: 16, replication: 1 } });
  const places = await newPlaces();
  await cluster.startAll(places);
  const [n1, n2, n3] = [cluster.get('n1'), cluster.get('n2'), cluster.get('n3')];
  const { keyValue } = n1;
  const put = (name: string, value: string, more = {}) =>
    untilAvailable(() => keyValue.put({ key: keyOf(name), value: { data: Buffer.from(value) }, ...more }));
  for (let i = 0; i < keys; i++) await put(`k${i}`, `v${i}`);
  const addSibling = { causality: { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } } as const;
  for (const value of ['one', 'two']) await put('siblings', value, addSibling);
  await put('deleted', 'old');
  await keyValue.delete({ key: keyOf('deleted') });
  await put('mortal', 'short', { expiry: { $case: 'ttl', value: { seconds: 3_600, nanos: 0 } } });
  const expireTimeOf = async (node: StartedNode) =>
    (await node.keyValue.get({ key: keyOf('mortal'), options: all })).versions[0]?.expireTime;
  const expireTime = await expireTimeOf(n1);
  expect(expireTime).toBeDefined();

  let written = keys;
  let writing = true;
  const client = (async () => {
    for (; writing; written++) {
      await put(`k${written}`, `v${written}`);
      const name = `${written % keys}`;
      expect(await untilAvailable(() => valuesOf(n2, `k${name}`, quorum))).toBe(`v${name}`);
      await sleep(writeIntervalMs);
    }
  })();
  const reported = await kindred(n3, 'bucket', 'update', 'default', '--replication', '3', '--watch');
  expect(reported).toMatch(/^map version \d+: the change is done/);
  writing = false;
  await client;

  // Every key must have a quorum without n1, which was the only replica of a third of the keys.
  await cluster.stop('n1');
  const isWhole = async (node: StartedNode, options: typeof quorum | typeof all): Promise<void> => {
    for (let i = 0; i < written; i++) expect(await valuesOf(node, `k${i}`, options)).toBe(`v${i}`);
    expect(await valuesOf(node, 'siblings', options)).toBe('one,two');
    expect(await valuesOf(node, 'deleted', options)).toBe('');
  };
  await until(async () => (await valuesOf(n2, 'k0', quorum)) === 'v0');
  await isWhole(n2, quorum);
  const restarted = await cluster.start('n1', places);
  await cluster.connected('n1', 'n2', 'n3');
  expect(await expireTimeOf(n3)).toEqual(expireTime);

  await kindred(restarted, 'bucket', 'update', 'default', '--replication', '2', '--watch');
  await isWhole(n3, all);
  expect(await expireTimeOf(restarted)).toEqual(expireTime);
  const buckets = JSON.parse(await kindred(n2, 'buckets', '--json'));
  expect(buckets).toMatchObject({ buckets: [{ name: 'default', replication: 2 }] });
  const exported = JSON.parse(await kindred(n2, 'cluster', 'export', '--json'));
  expect(exported).toMatchObject({ cluster: { replication: 2 } });
}, 180_000);
