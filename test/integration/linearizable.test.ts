/** Linearizable buckets on a three-node cluster. */

import { afterEach, expect, test } from 'vitest';
import type { Change, KeyValueServiceClient, PutRequest } from '../../src/gen/kindred/v1/kv.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { failureOf } from '../support/grpc/client-port.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';

let cluster: LocalNodes | undefined;

afterEach(async () => {
  await cluster?.stop();
  cluster = undefined;
});

const buckets = [{ name: 'locks', conflict_policy: 'linearizable' }];
const key = { bucket: 'locks', key: Buffer.from('k') };
const absent = { test: { $case: 'absent', value: true } } as const;

async function start(): Promise<readonly KeyValueServiceClient[]> {
  cluster = await startLocalNodes(3, { buckets, http: { api: true } });
  return cluster.nodes.map(({ clients }) => retryingClient(clients));
}

function value(text: string): PutRequest['value'] {
  return { data: Buffer.from(text), contentType: '', metadata: {} };
}

function since(revision: number | undefined): PutRequest['condition'] {
  return { test: { $case: 'revision', value: revision ?? 0 } };
}

test('exactly one of many conditional puts wins, and all nodes return its value', async () => {
  const nodes = await start();
  const puts = await Promise.all(
    Array.from({ length: 30 }, (_, index) =>
      (nodes[index % 3] as KeyValueServiceClient).put({ key, value: value(`${index}`), condition: absent }),
    ),
  );
  const winners = puts.flatMap(({ applied }, index) => (applied === true ? [index] : []));
  expect(winners).toHaveLength(1);
  for (const node of nodes) {
    const { versions, revision } = await node.get({ key });
    expect(versions[0]?.body).toMatchObject({ value: { data: Buffer.from(`${winners[0]}`) } });
    expect(revision).toBe(puts[winners[0] ?? 0]?.revision);
  }
});

test('revisions increase across deletions, and a failed condition returns the current state', async () => {
  const [a, b, c] = (await start()) as [KeyValueServiceClient, KeyValueServiceClient, KeyValueServiceClient];
  expect(await a.get({ key })).toMatchObject({ state: 3, revision: 0 });
  const first = await a.put({ key, value: value('1'), condition: since(0) });
  const second = await b.put({ key, value: value('2'), condition: since(first.revision) });
  expect(second.revision).toBeGreaterThan(first.revision as number);
  const late = await c.put({ key, value: value('3'), condition: since(first.revision), returnCurrent: true });
  expect(late).toMatchObject({ applied: false, revision: second.revision, current: { state: 1 } });
  const same = { test: { $case: 'data', value: Buffer.from('2') } } as const;
  const deleted = await c.delete({ key, condition: same });
  expect(deleted.applied).toBe(true);
  expect(await a.get({ key })).toMatchObject({ state: 3, revision: deleted.revision });
  expect(deleted.revision).toBeGreaterThan(second.revision as number);
});

test('a context acts as a condition, and a stale context is an error', async () => {
  const [a, b] = (await start()) as [KeyValueServiceClient, KeyValueServiceClient];
  const { context } = await a.put({ key, value: value('1') });
  const causality = { $case: 'context', value: context } as const;
  await b.put({ key, value: value('2'), causality });
  const failure = await failureOf((call) => a.put({ key, value: value('3'), causality }, call));
  expect(failure).toMatchObject({ code: 9, detail: { reason: 6, writeOutcome: 1 } });
  const resolved = { $case: 'context', value: failure.detail?.context ?? new Uint8Array() } as const;
  expect(await a.put({ key, value: value('3'), causality: resolved })).toMatchObject({ applied: true });
});

test('applies a retry once, even through another node', async () => {
  const [a, b] = (await start()) as [KeyValueServiceClient, KeyValueServiceClient];
  const options = { requestId: Buffer.alloc(16, 1) };
  const first = await a.put({ key, value: value('1'), condition: absent, options });
  const again = { key, value: value('1'), condition: absent, options: { ...options, retry: true } };
  expect(await b.put(again)).toMatchObject({
    applied: true,
    revision: first.revision,
    report: { replayed: true },
  });
  expect(await b.getWriteOutcome({ key, requestId: options.requestId })).toMatchObject({ outcome: 1 });
});

test('a counter is exact', async () => {
  const nodes = await start();
  const changes: Change[] = [{ path: [], change: { $case: 'count', value: '1' } }];
  // A key remembers 32 request IDs, so a retry is safe only if fewer writes are in flight.
  for (let wave = 0; wave < 2; wave++) {
    await Promise.all(
      Array.from({ length: 30 }, (_, index) =>
        (nodes[index % 3] as KeyValueServiceClient).update({ key, changes }),
      ),
    );
  }
  const { versions } = await (nodes[0] as KeyValueServiceClient).get({ key });
  expect(versions[0]?.body).toMatchObject({ $case: 'merged', value: { count: '60' } });
});

test('an increment without a request ID is applied at most once', async () => {
  const [reader] = (await start()) as [KeyValueServiceClient];
  const changes: Change[] = [{ path: [], change: { $case: 'count', value: '1' } }];
  const increments = await Promise.allSettled(
    (cluster as LocalNodes).nodes.flatMap(({ clients }) =>
      Array.from({ length: 20 }, () => clients.keyValue.update({ key, changes })),
    ),
  );
  const acknowledged = increments.filter(({ status }) => status === 'fulfilled').length;
  const { value: counter } = await reader.update({ key, changes });
  const applied = Number(counter?.count) - 1;
  expect(applied).toBeGreaterThanOrEqual(acknowledged);
  expect(applied).toBeLessThanOrEqual(increments.length);
});

test('applies a running total once, even if it is sent repeatedly through different nodes', async () => {
  const [a, b, c] = (await start()) as [KeyValueServiceClient, KeyValueServiceClient, KeyValueServiceClient];
  const send = (node: KeyValueServiceClient, writerId: Uint8Array, sequence: number, total: string) =>
    node.update({
      key,
      changes: [{ path: [], change: { $case: 'runningTotal', value: { writerId, sequence, total } } }],
    });
  const { writerId = Buffer.alloc(0), value: before } = await send(a, Buffer.alloc(0), 0, '0');
  expect(before).toMatchObject({ count: '0' });
  const responses = await Promise.all([a, b, c, a, b, c].map((node) => send(node, writerId, 1, '5')));
  expect(responses.map((response) => response.value?.count)).toEqual(Array.from({ length: 6 }, () => '5'));
  // If the attempt that was applied times out, its retry is a replay too.
  expect(responses.filter(({ report }) => report?.replayed !== true).length).toBeLessThanOrEqual(1);
  // The client's third total undoes what its second one added.
  await send(b, writerId, 2, '9');
  expect(await send(c, writerId, 3, '6')).toMatchObject({ value: { count: '6' } });
  expect(await send(a, writerId, 2, '9')).toMatchObject({
    value: { count: '6' },
    report: { replayed: true },
  });
});

test('batches support conditions, and leave the replicas identical', async () => {
  const [a] = (await start()) as [KeyValueServiceClient];
  const keys = Array.from({ length: 50 }, (_, index) => ({ ...key, key: Buffer.from(`b${index}`) }));
  const write = async (text: string): Promise<readonly unknown[]> => {
    const options = { requestId: Buffer.from(text.padEnd(16)) };
    const mutations = keys.map((each) => ({
      op: { $case: 'put', value: { key: each, value: value(text), condition: absent, options } } as const,
    }));
    const applied: unknown[] = [];
    for await (const { result } of a.batchWrite({ mutations }))
      applied.push(result?.$case === 'put' ? result.value.applied : result);
    return applied;
  };
  // If the machine stalls during the first elections, a leader steps down and some items fail. The request ID makes a retry safe.
  const first = await write('first');
  expect(first).not.toContain(false);
  expect(first).toHaveLength(50);
  await expect.poll(async () => new Set(await write('first'))).toEqual(new Set([true]));
  expect(await write('second')).not.toContain(true);
  await expect.poll(async () => new Set(await write('second'))).toEqual(new Set([false]));
  for await (const { result } of a.batchGet({ keys }))
    expect(result?.versions[0]?.body).toMatchObject({ value: { data: Buffer.from('first') } });
  const { diagnostic } = ((cluster as LocalNodes).nodes[1] as LocalNode).clients;
  await expect
    .poll(() => diagnostic.measureDivergence({ bucket: 'locks' }))
    .toMatchObject({ sampled: 50, divergent: 0, unknown: 0 });
  const { merged } = await diagnostic.inspectKey({ key: keys[0], includeData: true });
  expect(merged).toMatchObject([{ body: { value: { data: Buffer.from('first') } } }]);
});

test('over HTTP, a new Idempotency-Key is applied to a long-lived key, and an old one is not', async () => {
  const [client] = (await start()) as [KeyValueServiceClient];
  const url = `${cluster?.nodes[0]?.httpOrigin}/v1/buckets/locks/keys/k`;
  const put = (body: string): Promise<void> =>
    expect
      .poll(async () => (await fetch(url, { method: 'PUT', body, headers: { 'Idempotency-Key': body } })).ok)
      .toBe(true);
  await put('old');
  await Promise.all(Array.from({ length: 40 }, () => client.put({ key, value: value('other') })));
  await put('new');
  await put('old');
  expect((await client.get({ key })).versions[0]?.body).toMatchObject({
    value: { data: Buffer.from('new') },
  });
});
