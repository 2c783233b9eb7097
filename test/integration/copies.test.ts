/** A bucket gets more copies and then fewer, while clients read and write: real processes, changed by the command line. */

import { PassThrough } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { runKindred } from '../../src/cli/program.ts';
import { BlindWrite, ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';

const unavailable = 14;
const keys = 60;
/** Limits the client's rate. The test reads back every key that the client writes. */
const writeIntervalMs = 20;
const keyOf = (name: string) => ({ bucket: '', key: Buffer.from(name) });
const at = (value: ConsistencyLevel) => ({ strength: { $case: 'consistency', value } }) as const;
const quorum = at(ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM);
const all = at(ConsistencyLevel.CONSISTENCY_LEVEL_ALL);

async function kindred({ ports }: RealNode, ...args: readonly string[]): Promise<string> {
  let out = '';
  const keep = (text: string | Uint8Array): void => {
    out += String(text);
  };
  const terminal = { stdin: new PassThrough(), out: keep, err: () => {} };
  const environment = { KINDRED_ENDPOINT: `127.0.0.1:${ports.client}` };
  const code = await runKindred(
    args,
    { ...terminal, outIsTerminal: false, errIsTerminal: false, columns: 100, environment },
    { version: '1' },
  );
  expect(code, out).toBe(0);
  return out;
}

async function valuesOf({ keyValue }: RealNode, name: string, options: typeof quorum | typeof all) {
  const { versions } = await keyValue.get({ key: keyOf(name), options });
  const values = versions.flatMap(({ body }) => (body?.$case === 'value' ? body.value.data?.toString() : []));
  return values.sort().join();
}

/** While a key has one copy, nobody stands in for a node that a busy machine has kept silent for a moment. */
async function untilAvailable<Result>(call: () => Promise<Result>): Promise<Result> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if ((error as { readonly code?: number }).code !== unavailable) throw error;
    }
  }
}

test('keys stay whole and readable while their bucket gets three copies, and then two', async () => {
  await using cluster = await RealCluster.start({ flags: [...quickFlags, '--replication', '1'] });
  const [n1, n2, n3] = cluster.nodes as [RealNode, RealNode, RealNode];
  const { keyValue } = n1;
  const put = (name: string, value: string, more = {}) =>
    untilAvailable(() => keyValue.put({ key: keyOf(name), value: { data: Buffer.from(value) }, ...more }));
  for (let i = 0; i < keys; i++) await put(`k${i}`, `v${i}`);
  const addSibling = { causality: { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } } as const;
  for (const value of ['one', 'two']) await put('siblings', value, addSibling);
  await put('deleted', 'old');
  await keyValue.delete({ key: keyOf('deleted') });
  await put('mortal', 'short', { expiry: { $case: 'ttl', value: { seconds: 3_600, nanos: 0 } } });
  const expireTimeOf = async (node: RealNode) =>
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
  const told = await kindred(n3, 'bucket', 'update', 'default', '--replication', '3', '--watch');
  expect(told).toMatch(/^map \d+: the change is done/);
  writing = false;
  await client;

  // Each key has a quorum without the node that had the only copy of a third of them.
  await n1.kill('SIGKILL');
  const isWhole = async (node: RealNode, options: typeof quorum | typeof all): Promise<void> => {
    for (let i = 0; i < written; i++) expect(await valuesOf(node, `k${i}`, options)).toBe(`v${i}`);
    expect(await valuesOf(node, 'siblings', options)).toBe('one,two');
    expect(await valuesOf(node, 'deleted', options)).toBe('');
  };
  await until(async () => (await valuesOf(n2, 'k0', quorum)) === 'v0');
  await isWhole(n2, quorum);
  n1.start();
  await cluster.ready();
  expect(await expireTimeOf(n3)).toEqual(expireTime);

  await kindred(n1, 'bucket', 'update', 'default', '--replication', '2', '--watch');
  await isWhole(n3, all);
  expect(await expireTimeOf(n1)).toEqual(expireTime);
  const buckets = JSON.parse(await kindred(n2, 'buckets', '--json'));
  expect(buckets).toMatchObject({ buckets: [{ name: 'default', replication: 2 }] });
  const exported = JSON.parse(await kindred(n2, 'cluster', 'export', '--json'));
  expect(exported).toMatchObject({ cluster: { replication: 2 } });
}, 180_000);
