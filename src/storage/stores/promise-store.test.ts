import { expect, test } from 'vitest';
import { wiredNode } from '../../../test/support/services/wired-node.ts';
import { partitionId } from '../../core/identity.ts';
import { stableOwnerClass } from '../../core/layout/owner-class.ts';
import type { StorageEngine } from '../engine.ts';
import { openMemoryEngine } from '../engines/memory.ts';

const open = async (engine: StorageEngine) => (await wiredNode({ engine })).store;

const place = { ownerClass: stableOwnerClass(3), partition: partitionId(7) };
const promise = { round: 5, leader: { store: 9, process: 1_700_000_000_000_000 }, floor: 3 };

/** The promise's engine key, which must not change. */
const engineKey = Uint8Array.of(8, 3, 0, 7);

test('a promise survives a restart and is removed when its partition moves away', async () => {
  const engine = openMemoryEngine();
  const store = await open(engine);
  expect(store.promises.get(place).round).toBe(0);
  const storing = store.promises.put(place, promise);
  expect(store.promises.get(place)).toEqual(promise);
  expect(store.promises.storing(place)).toBeDefined();
  await storing;
  expect(store.promises.storing(place)).toBeUndefined();
  const again = await open(engine);
  expect(again.promises.get(place)).toEqual(promise);
  expect([...again.promises.partitionsOf(stableOwnerClass(3))]).toEqual([7]);
  expect([...again.promises.partitionsOf(stableOwnerClass(2))]).toEqual([]);
  await again.promises.remove(place);
  expect(engine.get(engineKey)).toBeUndefined();
});

test('a store with a corrupt promise stops voting under its replica ID', async () => {
  const engine = openMemoryEngine();
  const store = await open(engine);
  await store.promises.put(place, promise);
  const value = new Uint8Array(engine.get(engineKey) ?? []);
  value[3] = (value[3] ?? 0) ^ 1;
  await engine.write([{ kind: 'put', key: engineKey, value }], { sync: true });
  const again = await open(engine);
  expect(again.identity.replicaId).not.toBe(store.identity.replicaId);
  expect(again.promises.get(place).round).toBe(0);
  expect((await open(engine)).identity.replicaId).toBe(again.identity.replicaId);
});
