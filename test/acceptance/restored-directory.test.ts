// @module-tag gate

/** Tests that both engines detect a copied data directory on the local file system. */

import { cp, link, mkdtemp, readdir, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { nodeId } from '../../src/core/identity.ts';
import { systemEnv } from '../../src/env/system-env.ts';
import { openDataStore } from '../../src/storage/data-store.ts';
import { openEngine } from '../../src/storage/engines/open-engine.ts';

/** The state that a store reports when it is opened. */
interface Run {
  readonly replica: number;
  readonly former: number | undefined;
  readonly epoch: number;
}

describe.each(['lsm', 'btree'] as const)('%s', (kind) => {
  // Each start of the LSM engine starts a thread, so most of its tests take over a second.
  const tags: 'gate'[] = kind === 'lsm' ? ['gate'] : [];
  let folder: string;
  let data: string;
  let backup: string;

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'kindred-restored-'));
    data = join(folder, 'data');
    backup = join(folder, 'backup');
  });
  afterEach(() => rm(folder, { recursive: true, force: true }));

  async function run(path = data): Promise<Run> {
    const store = await openDataStore(
      { env: systemEnv(), openEngine, onCommit: () => undefined },
      {
        kind,
        path,
        integrityCheck: 'full',
        clusterId: 'test',
        nodeId: nodeId('n1'),
        partitionCount: 64,
        hintBytesMax: 1024,
      },
    );
    const { replicaId, formerReplicaId } = store.identity;
    const epoch = store.identity.epochs.nextEpoch();
    await store.close();
    return { replica: replicaId, former: formerReplicaId, epoch };
  }

  const copy = (from: string, to: string): Promise<void> =>
    cp(from, to, { recursive: true, preserveTimestamps: true, force: true });

  test('a directory keeps its replica ID when it is reopened or moved', { tags }, async () => {
    const first = await run();
    expect(await run()).toMatchObject({ replica: first.replica, former: undefined });
    await rename(data, backup);
    expect(await run(backup)).toMatchObject({ replica: first.replica, former: undefined });
    expect(await readdir(join(backup, 'mark'))).toHaveLength(1);
  });

  test('a copy gets a new, stable replica ID, and the original keeps its ID', { tags }, async () => {
    const first = await run();
    await copy(data, backup);
    const restored = await run(backup);
    expect(restored).toMatchObject({ former: first.replica });
    expect(restored.replica).not.toBe(first.replica);
    expect(await run(backup)).toMatchObject({ replica: restored.replica, former: undefined });
    expect(await run()).toMatchObject({ replica: first.replica, former: undefined });
  });

  test('a directory that was deleted and restored gets a new replica ID', { tags }, async () => {
    const first = await run();
    await copy(data, backup);
    await run();
    await rm(data, { recursive: true });
    await copy(backup, data);
    expect(await run()).toMatchObject({ former: first.replica });
  });

  test('a directory overwritten by an older copy gets a new replica ID', { tags }, async () => {
    const first = await run();
    await copy(data, backup);
    const second = await run();
    expect(second.replica).toBe(first.replica);
    for (const name of ['lsm', 'rocksdb', 'btree'])
      await rm(join(data, name), { recursive: true, force: true });
    await copy(backup, data);
    expect(await run()).toMatchObject({ former: first.replica });
  });

  test('an older copy made with hard links gets a new replica ID', { tags }, async () => {
    const first = await run();
    await copy(data, backup);
    const marker = join('mark', '1');
    await rm(join(backup, marker));
    await link(join(data, marker), join(backup, marker));
    expect(await run()).toMatchObject({ replica: first.replica, former: undefined });
    expect(await run(backup)).toMatchObject({ former: first.replica });
  });

  test('a store without its marker file gets a new replica ID', async () => {
    const first = await run();
    await rm(join(data, 'mark'), { recursive: true });
    expect(await run()).toMatchObject({ former: first.replica });
  });
});
