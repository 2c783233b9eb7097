import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { nodeId } from '../../core/identity.ts';
import { stableOwnerClass } from '../../core/layout/owner-class.ts';
import { systemEnv } from '../../env/system-env.ts';
import type { PeerExchanges } from '../core/stored-exchanges.ts';
import { GroupCommit } from '../engines/group-commit.ts';
import { openMemoryEngine } from '../engines/memory.ts';
import { ExchangeStore } from './exchange-store.ts';

const process = { replicaId: 7, generation: 1, openedAtMark: 50 };
const maturing = { startedAtMs: 1, endedAtMs: 2, process, peerMark: 3, ownMark: 4, ownMarkAtMs: 5 };
const kept: PeerExchanges = { maturing: [maturing], relied: [{ ...maturing, reliedAtMs: 6 }] };

test('reads back what it has stored', async () => {
  const engine = openMemoryEngine();
  const store = new ExchangeStore({
    engine,
    crc32,
    commit: new GroupCommit({ engine, env: systemEnv() }),
  });
  const exchanges = { peer: nodeId('n2'), ownerClass: stableOwnerClass(3), kept };
  await store.putExchanges(exchanges, { sync: true });
  await store.putFence(7, { process, mark: 3 });
  await store.putStores(nodeId('n2'), [6, 7]);
  await store.putCoverage('the coverage');
  await store.putHistory('the history');
  const all = {
    comparisons: [exchanges],
    fences: new Map([[7, { process, mark: 3 }]]),
    stores: new Map([[nodeId('n2'), [6, 7]]]),
  };
  expect(await store.read()).toEqual(all);
  expect([store.coverage(), store.history()]).toEqual(['the coverage', 'the history']);
  await store.putHistory(undefined);
  expect(store.history()).toBeUndefined();
});

test('a corrupt fence does not mark any store as outdated', async () => {
  const engine = openMemoryEngine();
  const commit = new GroupCommit({ engine, env: systemEnv() });
  const store = new ExchangeStore({ engine, crc32, commit });
  await store.putFence(7, { process, mark: 3 });
  await store.putFence(8, { process: { ...process, replicaId: 8 }, mark: 4 });
  for await (const [key, value] of engine.entries({ from: Uint8Array.of(7, 2), to: Uint8Array.of(7, 3) })) {
    if (key.at(-1) !== 7) continue;
    value[5] = (value[5] as number) ^ 1;
    await engine.write([{ kind: 'put', key, value }], { sync: true });
  }
  expect([...(await store.read()).fences.keys()]).toEqual([8]);
});
