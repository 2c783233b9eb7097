import { expect, test } from 'vitest';
import { ControlledEngine } from '../../../test/support/fakes/controlled-engine.ts';
import { nodeId, partitionId } from '../../core/identity.ts';
import { stableOwnerClass } from '../../core/layout/owner-class.ts';
import { systemEnv } from '../../env/system-env.ts';
import { type DataStore, openDataStore } from '../data-store.ts';

/** Keeps its contents after closing, so that tests can inspect them. */
class KeptEngine extends ControlledEngine {
  override close(): Promise<void> {
    return Promise.resolve();
  }
}

function open(engine: KeptEngine): Promise<DataStore> {
  return openDataStore(
    { env: systemEnv(), openEngine: async () => engine, onCommit: () => {} },
    {
      kind: 'memory',
      path: '/data/n1',
      integrityCheck: 'full',
      clusterId: 'blue',
      nodeId: nodeId('n1'),
      partitionCount: 64,
      hintBytesMax: 1_000,
    },
  );
}

const place = { ownerClass: stableOwnerClass(3), partition: partitionId(7) };
const promise = { round: 5, leader: { store: 9, process: 1_700_000_000_000_000 }, floor: 3 };

/** The promise's engine key, which must not change. */
const engineKey = Uint8Array.of(8, 3, 0, 7);

test('a promise survives a restart and is removed when its partition moves away', async () => {
  const engine = new KeptEngine();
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
  const engine = new KeptEngine();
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
