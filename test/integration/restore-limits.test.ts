/**
 * A backup restores in full, including data that clients can't see or that exceeds their limits and quotas.
 *
 * @module-tag slow
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { Change } from '../../src/gen/kindred/v1/kv.ts';
import { BlindWrite } from '../../src/gen/kindred/v1/types.ts';
import { type LocalNode, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';

const addSibling = { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } as const;

async function start(count: number, settings: Record<string, unknown>): Promise<LocalNode> {
  const cluster = await startLocalNodes(count, settings);
  onTestFinished(() => cluster.stop());
  return cluster.nodes[0] as LocalNode;
}

async function run({ address }: LocalNode, ...args: string[]): Promise<string> {
  const { code, out, err } = await runCommandLine(address, args);
  expect(code, err).toBe(0);
  return out;
}

async function backUp(node: LocalNode): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), 'kindred-limits-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  await run(node, 'backup', directory);
  return directory;
}

/** Returns the values and expiration times of every key. Revisions and write times may change in a restore. */
async function contents({ clients }: LocalNode, bucket: string): Promise<Map<string, unknown>> {
  const found = new Map<string, unknown>();
  for await (const { records } of clients.exports.export({ range: { bucket } }))
    for (const { key, versions } of records)
      found.set(
        String(key?.key),
        versions.map(({ version }) => [version?.body, version?.expireTime]),
      );
  return found;
}

test('lowered limits reject no stored data', async () => {
  const buckets = [{ name: 'default' }, { name: 'exact', conflict_policy: 'linearizable' }];
  const lowered = {
    value_bytes_max: 10,
    siblings_warn: 2,
    siblings_max: 2,
    blind_write: 'reject',
    ttl_ms: 1,
  };
  const from = await start(1, { buckets });
  const to = await start(2, {
    buckets: buckets.map((bucket) => ({ ...bucket, ...lowered })),
    limits: { key_bytes_max: 4, metadata_bytes_max: 4 },
    data_types: { members_max: 5 },
  });
  const { keyValue } = from.clients;
  const value = { data: Buffer.alloc(100), contentType: 'text/plain', metadata: { owner: 'ann' } };
  const fields = (prefix: string): Change[] =>
    Array.from({ length: 60 }, (_, n) => ({ path: [prefix + n], change: { $case: 'assign', value } }));
  // With this many keys, some have their leader on the node that doesn't receive the import.
  for (let n = 0; n < 8; n++) {
    await keyValue.put({ key: { key: Buffer.from('raced') }, value, causality: addSibling });
    for (const { name: bucket } of buckets) {
      await keyValue.put({ key: { bucket, key: Buffer.from(`plain-${n}`) }, value });
      for (const prefix of ['a', 'b'])
        await keyValue.update({ key: { bucket, key: Buffer.from(`fields-${n}`) }, changes: fields(prefix) });
    }
  }
  await run(from, 'access', 'quota', 'exact', '--stored-bytes', '1');
  const directory = await backUp(from);
  await run(to, 'restore', directory);
  for (const { name } of buckets) expect(await contents(to, name)).toEqual(await contents(from, name));
  expect(await run(to, 'restore', directory, '--merge')).toContain('exact: 16 records, 16 already present');

  // A client can't lift the limits by using the operation ID with which nodes forward an import.
  async function* requests() {
    const put = { key: { bucket: 'exact', key: Buffer.from('a') }, value };
    yield { operations: [{ id: 1, op: { $case: 'put', value: put } as const }] };
  }
  const messages: unknown[] = [];
  for await (const { results } of to.clients.keyValue.pipeline(requests()))
    messages.push(results[0]?.status?.message);
  expect(messages).toEqual([expect.stringContaining('the limit is 10 bytes')]);
});

test('a field named __proto__ is restored', async () => {
  const buckets = [{ name: 'default' }, { name: 'exact', conflict_policy: 'linearizable' }];
  const [from, to] = [await start(1, { buckets }), await start(1, {})];
  const changes: Change[] = [{ path: ['__proto__'], change: { $case: 'count', value: '7' } }];
  for (const { name: bucket } of buckets)
    await from.clients.keyValue.update({ key: { bucket, key: Buffer.from('a') }, changes });
  await run(to, 'restore', await backUp(from));
  for (const { name } of buckets)
    expect(await run(to, 'export', name, '--format', 'csv')).toContain('""__proto__"":{""count"":""7""}');
});

test('a record of 18 MB restores into a bucket with one replica', async () => {
  const from = await start(1, { limits: { record_bytes_max: 19_000_000 } });
  const to = await start(1, { limits: { record_bytes_max: 4_000_000 } });
  const key = { key: Buffer.from('document') };
  for (let n = 0; n < 18; n++)
    await from.clients.keyValue.put({ key, value: { data: Buffer.alloc(1e6, n) }, causality: addSibling });
  await run(to, 'restore', await backUp(from));
  expect((await to.clients.keyValue.get({ key, options: { omitData: true } })).versions).toHaveLength(18);
});

test('removed members of a linearizable once-set stay removed', async () => {
  const buckets = [{ name: 'default' }, { name: 'exact', conflict_policy: 'linearizable' }];
  const [from, to] = [await start(1, { buckets }), await start(1, {})];
  const [used, unused] = [Buffer.from('used'), Buffer.from('unused')];
  const vouchers = (add: Buffer[], remove: Buffer[]): Change => ({
    path: ['vouchers'],
    change: { $case: 'onceSet', value: { add, remove } },
  });
  const count: Change = { path: [], change: { $case: 'count', value: '-7' } };
  const key = { bucket: 'exact', key: Buffer.from('a') };
  await from.clients.keyValue.update({ key, changes: [vouchers([used, unused], [used]), count] });
  const directory = await backUp(from);
  await run(to, 'restore', directory);
  expect(await run(to, 'restore', directory, '--merge')).toContain('exact: 1 record, 1 already present');
  const { value } = await to.clients.keyValue.update({ key, changes: [vouchers([used], [])] });
  expect([value?.count, value?.fields['vouchers']?.onceSet?.members.map(String)]).toEqual(['-7', ['unused']]);
});

test('the advice for a default bucket with another policy works in a smaller cluster', async () => {
  const from = await start(2, { buckets: [{ name: 'default', conflict_policy: 'linearizable' }] });
  await run(from, 'put', 'a', '1');
  const directory = await backUp(from);
  const { err } = await runCommandLine((await start(1, {})).address, ['restore', directory]);
  const to = await start(1, JSON.parse(`{${/"buckets": \[.*\]/.exec(err)?.[0]}}`));
  expect(await runCommandLine(to.address, ['restore', directory])).toMatchObject({
    code: 0,
    err: expect.not.stringContaining('exact counters'),
  });
  expect(await run(to, 'get', 'a')).toBe('1');
});
