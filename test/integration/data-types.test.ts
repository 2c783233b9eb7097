/** CRDTs on a three-node cluster. */

import { Metadata } from 'nice-grpc';
import { afterEach, expect, test } from 'vitest';
import type { Change } from '../../src/gen/kindred/v1/kv.ts';
import { type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { until } from '../support/clusters/real-cluster.ts';
import { failureOf } from '../support/grpc/client-port.ts';
import { key } from '../support/services/key-value.ts';

let cluster: LocalNodes | undefined;

afterEach(async () => {
  await cluster?.stop();
  cluster = undefined;
});

const count = (value: string, ...path: string[]): Change => ({ path, change: { $case: 'count', value } });
const one = { strength: { $case: 'consistency', value: 2 } } as const;

test('the first update enables the CRDT storage format, and concurrent increments through all nodes add up', async () => {
  cluster = await startLocalNodes(3);
  const { nodes } = cluster;
  const keyValue = nodes.map(({ clients }) => clients.keyValue);
  await Promise.all(
    Array.from({ length: 60 }, (_, index) =>
      keyValue[index % 3]?.update({ key, changes: [count('1')], options: one }),
    ),
  );
  await until(async () => {
    const values = await Promise.all(
      keyValue.map(async (client) => (await client.get({ key, options: one })).versions[0]?.body),
    );
    return values.every((body) => body?.$case === 'merged' && body.value.count === '60');
  });
  const inspected = await nodes[0]?.clients.diagnostic.inspectKey({ key });
  expect(inspected?.explanation).toContain('All 3 replicas agree');
  expect(inspected?.explanation).toContain('holds a CRDT value');
});

test('applies a retry through another node once, and a removal covers the state of a quorum', async () => {
  cluster = await startLocalNodes(3);
  const [a, b, c] = cluster.nodes.map(({ clients }) => clients.keyValue);
  // Changing permissions publishes a cluster map that enables a storage format newer than the CRDT format.
  const identity = { name: 'ops', roles: ['admin'], certificates: [] };
  await cluster.nodes[0]?.clients.access.changeAccess({
    changes: [{ change: { $case: 'identity', value: identity } }],
  });
  const options = { requestId: Buffer.alloc(16, 7) };
  await a?.update({ key, changes: [count('1', 'x')], options });
  const again = await b?.update({ key, changes: [count('1', 'x')], options: { ...options, retry: true } });
  expect(again).toMatchObject({ report: { replayed: true }, value: { fields: { x: { count: '1' } } } });
  expect(await b?.getWriteOutcome({ key, requestId: options.requestId })).toMatchObject({ outcome: 1 });
  const removed = await c?.update({
    key,
    changes: [{ path: ['x'], change: { $case: 'remove', value: true } }],
  });
  expect(removed?.value?.fields).toEqual({});
  expect(await a?.get({ key })).toMatchObject({ state: 3 });
});

test('the first update fails with an explanation while a member is down', async () => {
  cluster = await startLocalNodes(3);
  const { nodes } = cluster;
  await nodes[2]?.node.stop({ deadlineMs: 0 });
  await until(async () => {
    const { topology } = (await nodes[0]?.clients.topology.getTopology({})) ?? {};
    return topology?.nodes.some(({ state }) => state !== 2) ?? false;
  });
  // The node waits for the missing member until the deadline.
  const metadata = Metadata({ 'grpc-timeout': '1S' });
  const failure = await failureOf(
    (call) =>
      nodes[0]?.clients.keyValue.update(
        { key, changes: [count('1')] },
        { ...call, metadata },
      ) as Promise<unknown>,
  );
  expect(failure).toMatchObject({ code: 9, detail: { writeOutcome: 1 } });
  expect(failure.details).toContain('n3 is not up');
});
