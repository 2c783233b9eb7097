/** Damages the newer version of some keys, and checks which older versions a salvage copies. */

import { join } from 'node:path';
import { expect, test } from 'vitest';
import {
  configured,
  dataFiles,
  type Kind,
  openStore,
} from '../../../test/acceptance/engine/crashed-store.ts';
import { bytes, noise, pageBytes, text } from '../../../test/acceptance/engine/engine-entries.ts';
import { temporaryStore } from '../../../test/acceptance/engine/store-files.ts';
import { SeededRandom } from '../../../test/support/fakes/seeded-random.ts';
import { recordKeyOf } from '../../core/layout/record-key.ts';
import { crc32 } from '../../env/crc32.ts';
import { systemEnv } from '../../env/system-env.ts';
import { isOutdated } from '../../repair/core/store-fence.ts';
import { openEngine } from '../engines/open-engine.ts';
import { putEntry } from '../migration/raw-identity.ts';
import { sealValue } from '../value-envelope.ts';
import { salvageStore } from './salvage-store.ts';

type Part = 'table' | 'log' | 'page';

const keys = Array.from({ length: 600 }, (_, at) => {
  const name = `key-${1_000 + at}`;
  return { name, key: Uint8Array.of(1, 0, 0, ...recordKeyOf('default', bytes(name))) };
});
const mark = 1_000;

/** Writes each key twice, and zeroes a page of the second write. The first byte of a value is its version. */
async function damagedStore(part: Part, nodes: number, replicas: number): Promise<[Kind, string]> {
  const [kind, path, random] = [
    part === 'page' ? 'btree' : 'lsm',
    temporaryStore(),
    new SeededRandom(1),
  ] as const;
  const members = Array.from({ length: nodes }, (_, at) => ({ id: `n${at + 1}` }));
  const layout = putEntry('layout', JSON.stringify({ members, copies: { default: replicas, other: nodes } }));
  let [files, middle] = [dataFiles(path), Buffer.alloc(0)];
  for (const version of [1, 2]) {
    const { store, engine } = await openStore(kind, path);
    const puts = keys.map(({ key }) => {
      const value = sealValue(crc32, key, Uint8Array.of(version, ...noise(random, 200)));
      return { kind: 'put', key, value } as const;
    });
    await engine.write([layout, ...puts], { sync: true });
    await store.identity.saveHighWater(mark);
    files = dataFiles(path);
    await store.close();
    if (part !== 'log') files = dataFiles(path);
    middle = Buffer.from(puts[300]?.value.subarray(50, 70) ?? []);
  }
  for (const contents of files.values()) {
    const at = contents.indexOf(middle);
    if (at >= 0) contents.fill(0, at - (at % pageBytes), at - (at % pageBytes) + pageBytes);
  }
  return [kind, temporaryStore(files)];
}

async function salvaged([kind, path]: [Kind, string], keepsStale = false) {
  const [into, listed] = [join(temporaryStore(), 'copy'), [] as string[]];
  const { stale } = await salvageStore(
    { env: systemEnv(), openEngine },
    {
      path,
      into,
      configured,
      keepsStale,
      signal: new AbortController().signal,
      onDropped: () => undefined,
      onStale: ({ key }) => listed.push(text(key)),
    },
  );
  const { store, engine } = await openStore(kind, into);
  const withVersion = (version: number): string[] =>
    keys.filter(({ key }) => engine.get(key)?.[0] === version).map(({ name }) => name);
  const { replicaId, former } = store.identity;
  const process = { replicaId, generation: 1, openedAtMark: mark };
  const hello = { ...process, formerReplicaId: former?.replicaId ?? 0, formerMark: former?.mark ?? 0 };
  const isFenced = isOutdated(hello, (id) => (id === replicaId ? undefined : { process, mark }), undefined);
  const found = { stale, listed, older: withVersion(1), newer: withVersion(2), isFenced };
  await store.close();
  return found;
}

test.for(['table', 'page', 'log'] as const)(
  'after damage to a %s, a store with peers copies no older value',
  { tags: 'gate' },
  async (part) => {
    const store = await damagedStore(part, 3, 3);
    const { older, newer, stale, isFenced } = await salvaged(store);
    expect([older, stale.kept, isFenced]).toEqual([[], 0, false]);
    expect(newer.length).toBeGreaterThanOrEqual(part === 'log' ? 0 : 550);

    const forced = await salvaged(store, true);
    expect([forced.older.length > 0, forced.stale.kept, forced.isFenced]).toEqual([
      true,
      stale.dropped,
      true,
    ]);
  },
);

test.for([
  ['table', 1],
  ['page', 1],
  ['table', 3],
] as const)(
  'after damage to a %s, the only replica among %i nodes keeps the older values and lists them',
  { tags: 'gate' },
  async ([part, nodes]) => {
    const { older, listed, stale, isFenced } = await salvaged(await damagedStore(part, nodes, 1));
    expect([older.length > 0, stale, isFenced]).toEqual([
      true,
      { kept: listed.length, dropped: 0 },
      nodes === 1,
    ]);
    expect(listed).toEqual(expect.arrayContaining(older));
    // The damage may have taken a newer version of the first key after it.
    expect(listed.length).toBeLessThanOrEqual(older.length + 1);
  },
);

test('after damage to a log, any record may be stale', { tags: 'gate' }, async () => {
  const { listed, stale } = await salvaged(await damagedStore('log', 1, 1));
  expect([listed, stale]).toEqual([[], { kept: keys.length, dropped: 0 }]);
});
