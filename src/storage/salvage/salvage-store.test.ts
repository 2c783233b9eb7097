/** Tests how a salvage fails, and what it makes of a lost identity. test/acceptance/damaged-files.test.ts covers the damage itself. */

import { existsSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import {
  configured,
  crashedStore,
  dataFiles,
  differences,
  openStore,
} from '../../../test/acceptance/engine/crashed-store.ts';
import { readStoreFiles, temporaryStore } from '../../../test/acceptance/engine/store-files.ts';
import { SeededRandom } from '../../../test/support/fakes/seeded-random.ts';
import { systemEnv } from '../../env/system-env.ts';
import { EngineError, type OpenEngine } from '../engine.ts';
import { openEngine } from '../engines/open-engine.ts';
import { remove } from '../stores/identity-format.ts';
import { type Dropped, type SalvageOptions, salvageStore } from './salvage-store.ts';

function salvage(
  path: string,
  into: string,
  options: Partial<SalvageOptions> = {},
  open: OpenEngine = openEngine,
) {
  const { signal } = new AbortController();
  return salvageStore(
    { env: systemEnv(), openEngine: open },
    { path, into, configured, signal, onDropped: () => undefined, ...options },
  );
}

/** Calls `before` ahead of each write to the copy. */
function intercepting(before: () => void): OpenEngine {
  return async (options) => {
    const engine = await openEngine(options);
    const write = engine.write.bind(engine);
    engine.write = async (...all) => {
      before();
      await write(...all);
    };
    return engine;
  };
}

test.for(['lsm', 'btree'] as const)(
  '%s: an intact store is copied in full, and a failure leaves nothing',
  { tags: 'gate' },
  async (kind) => {
    const crashed = await crashedStore(kind, 'small batches', new SeededRandom(1));
    const [path, parent] = [temporaryStore(crashed.files), temporaryStore()];
    const into = join(parent, 'copy');
    const interrupt = new AbortController();
    const stop = { signal: interrupt.signal, onProgress: () => interrupt.abort(new Error('interrupted')) };
    await expect(salvage(path, into, stop)).rejects.toThrow('interrupted');
    expect(existsSync(into)).toBe(false);

    const killed: ReturnType<typeof readStoreFiles>[] = [];
    const fillDisk = (): void => {
      if (killed.push(readStoreFiles(parent)) === 3) throw new EngineError('disk-full', 'no space');
    };
    mkdirSync(join(parent, 'lost+found'));
    await expect(salvage(path, parent, {}, intercepting(fillDisk))).rejects.toMatchObject({
      code: 'disk-full',
    });
    expect(readdirSync(parent)).toEqual(['lost+found']);
    for (const files of killed.slice(1))
      await expect(openStore(kind, temporaryStore(files))).rejects.toMatchObject({ code: 'damaged' });

    const dropped: Dropped[] = [];
    await salvage(path, into, {
      configured: { ...configured, node: 'other' },
      onDropped: (each) => dropped.push(each),
    });
    const { store, engine } = await openStore(kind, into);
    const lost = differences(crashed, engine);
    await store.close();
    expect([dropped, lost.size, store.identity.formerReplicaId]).toEqual([[], 0, crashed.replicaId]);
    expect([...readStoreFiles(path).keys()]).toEqual([...crashed.files.keys()]);
  },
);

test('rejects paths that would change or replace data', async () => {
  const [path, other] = [temporaryStore(), temporaryStore()];
  await expect(salvage(path, other)).rejects.toThrow('has no store to salvage');
  mkdirSync(join(path, 'rocksdb'));
  symlinkSync(path, join(other, 'link'));
  writeFileSync(join(other, 'file'), '');
  for (const into of [path, join(path, 'a/b'), join(other, 'link/a')])
    await expect(salvage(path, into)).rejects.toThrow('must name a directory outside');
  for (const into of [other, join(other, 'file')])
    await expect(salvage(path, into)).rejects.toThrow('is not an empty directory');
  await expect(salvage(path, join(other, 'file/a'))).rejects.toMatchObject({ code: 'io-error' });
  expect([readdirSync(path), readdirSync(other)]).toEqual([['rocksdb'], ['file', 'link']]);
});

test('takes lost names from the configuration only if it fits the store', { tags: 'gate' }, async () => {
  const { path } = await crashedStore('btree', 'small batches', new SeededRandom(1));
  const engine = await openEngine({ kind: 'btree', path });
  await engine.write([remove('partitions'), remove('cluster'), remove('replica')], { sync: true });
  await engine.close();
  const into = join(temporaryStore(), 'copy');
  await expect(salvage(path, into, { configured: { ...configured, node: 'n2' } })).rejects.toThrow(
    'where the store says n1',
  );
  await expect(salvage(path, into, { configured: { ...configured, partitions: 64 } })).rejects.toThrow(
    "don't fit the configured 64",
  );
  expect(await salvage(path, into)).toMatchObject({ assumed: ['cluster', 'partitions'] });
  await (await openStore('btree', into)).store.close();
});

test('a live copy that lacks large values is corrupt, and a salvage names their keys', {
  tags: 'gate',
}, async () => {
  const crashed = await crashedStore('lsm', 'small batches', new SeededRandom(1));
  await (await openStore('lsm', temporaryStore(crashed.files))).store.close();
  const names = [...crashed.files.keys()].filter((name) => name.endsWith('.values'));
  for (const name of [names[0], names.at(-1)] as string[]) {
    const path = temporaryStore(crashed.files);
    if (name === names[0]) rmSync(join(path, name));
    else writeFileSync(join(path, name), crashed.files.get(name)?.subarray(0, 100) as Buffer);
    const before = [...dataFiles(path).keys()];
    await expect(openStore('lsm', path)).rejects.toThrow(/is corrupt: values.* is missing or too short/);
    expect([...dataFiles(path).keys()]).toEqual(before);
    const kinds = new Set<string>();
    await salvage(path, temporaryStore(), { onDropped: ({ kind }) => kinds.add(kind) });
    expect([...kinds]).toEqual(['record']);
  }
});
