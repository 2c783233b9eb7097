/** CRDTs on three nodes. */

import { expect, test } from 'vitest';
import {
  GetResponse_State as KeyState,
  GetWriteOutcomeResponse_Outcome as Outcome,
} from '../../../src/gen/kindred/v1/kv.ts';
import { at, increment, keyOf, names } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const key = keyOf('k');

test('concurrent increments through all nodes add up', async () => {
  const cluster = await SimulatedCluster.start();
  const update = { key, changes: increment(), ...at('one') };
  await Promise.all(cluster.nodes.flatMap(({ keyValue }) => names(20).map(() => keyValue.update(update))));

  for (const id of cluster.ids)
    await cluster.eventually(async () => expect(await cluster.get(id, 'k', at('one'))).toEqual(['60']));
  const { explanation } = await cluster.node('n1').diagnostic.inspectKey({ key });
  expect(explanation).toContain('All 3 replicas agree');
  expect(explanation).toContain('holds a CRDT value');
});

test('applies a retry through another node once, and a removal covers the state of a quorum', async () => {
  const cluster = await SimulatedCluster.start();
  const [n1, n2, n3] = [cluster.node('n1'), cluster.node('n2'), cluster.node('n3')];
  const requestId = Buffer.alloc(16, 7);
  const changes = increment('x');
  await n1.keyValue.update({ key, changes, options: { requestId } });
  const retry = await n2.keyValue.update({ key, changes, options: { requestId, retry: true } });
  expect(retry).toMatchObject({ report: { replayed: true }, value: { fields: { x: { count: '1' } } } });
  expect((await n2.keyValue.getWriteOutcome({ key, requestId })).outcome).toBe(Outcome.OUTCOME_APPLIED);

  const change = { $case: 'remove', value: true } as const;
  expect((await n3.keyValue.update({ key, changes: [{ path: ['x'], change }] })).value?.fields).toEqual({});
  expect((await n1.keyValue.get({ key })).state).toBe(KeyState.STATE_ABSENT);
});
