/** Provokes google/leveldb#320 with manual compactions, so that the result doesn't depend on timing. */

import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { nodeId, partitionId } from '../../../core/identity.ts';
import { PartitionTree } from '../../../core/merkle-tree.ts';
import { systemEnv } from '../../../env/system-env.ts';
import { openDataStore } from '../../data-store.ts';
import type { StorageEngine } from '../../engine.ts';
import { openLevelDbEngine } from './leveldb.ts';

type Level = ClassicLevel<Uint8Array, Uint8Array>;

const tableBytes = 8 * 2 ** 20;
const first = Buffer.from('a');
const filler = Buffer.from('b');
/** The key is long enough that its newest version fills a table, even if that version is a deletion. */
const key = Buffer.concat([Buffer.from('c'), randomBytes(100_000)]);
const last = Buffer.from('d');
const everything = { from: first, to: Buffer.from('z') };
const text = (value: Uint8Array | undefined) => value && Buffer.from(value).toString();

let path: string;
beforeEach(() => {
  path = mkdtempSync(join(tmpdir(), 'kindred-leveldb-'));
  return () => rmSync(path, { recursive: true, force: true });
});

/** Opens the database without any workaround. */
async function asEarlierRelease<Result>(use: (level: Level) => Promise<Result>): Promise<Result> {
  const options = { keyEncoding: 'view', valueEncoding: 'view', maxFileSize: tableBytes };
  await using level: Level = new ClassicLevel(join(path, 'lsm'), {
    ...options,
    writeBufferSize: 2 * tableBytes,
  });
  await level.open();
  return await use(level);
}

/** If a snapshot is open, this leaves the key's new version at the end of a level-1 table, and its old version in the next table. */
async function overwrite(level: Level, value: string | undefined): Promise<void> {
  // The first two flushes go to level 2, and the third to level 1. Each half of the split then overlaps a different table.
  for (const flushed of [first, last, first]) {
    await level.put(flushed, flushed);
    await level.compactRange(everything.to, everything.to);
  }
  const batch = level
    .batch()
    .put(first, first)
    .put(filler, randomBytes(tableBytes - 50_000));
  batch.put(key, Buffer.from('old')).put(last, last);
  await (value === undefined ? batch.del(key) : batch.put(key, Buffer.from(value))).write();
  await level.compactRange(filler, filler);
}

const moveFirstTableDown = (level: Level) => level.compactRange(first, first);

async function misorder(level: Level, value: string | undefined): Promise<void> {
  await using _iterator = level.iterator();
  await overwrite(level, value);
  await moveFirstTableDown(level);
  expect(text(level.getSync(key))).toBe('old');
}

async function openAndRead() {
  const engine = await openLevelDbEngine({ path });
  const found = { repaired: engine.staleReadRepair?.keys, value: text(engine.get(key)) };
  await engine.close();
  return found;
}

describe.each([
  ['an overwritten', 'new'],
  ['a deleted', undefined],
])('%s value', { tags: 'gate' }, (_, value) => {
  test.each([
    ['entries', (engine: StorageEngine) => engine.entries(everything)],
    ['blocks', (engine: StorageEngine) => engine.blocks?.([everything], 1)],
  ])('does not return after compactions during an iteration over %s', async (_, iterate) => {
    using opened = vi.spyOn(ClassicLevel.prototype, 'open');
    const engine = await openLevelDbEngine({ path });
    const level = (opened.mock.contexts as Level[]).find(
      ({ location }) => location === join(path, 'lsm'),
    ) as Level;
    // Move the engine's sentinel key to a table of its own, or it would change which tables overlap.
    await level.compactRange(everything.to, everything.to);
    await level.put(first, first);
    const iterator = iterate(engine)?.[Symbol.asyncIterator]();
    expect(await iterator?.next()).toMatchObject({ done: false });
    await overwrite(level, value);
    await moveFirstTableDown(level);
    expect(text(engine.get(key))).toBe(value);
    await iterator?.return?.();
    await engine.close();
  });

  test('that returned under an earlier release is gone after the upgrade', async () => {
    await asEarlierRelease((level) => misorder(level, value));
    expect(await openAndRead()).toEqual({ repaired: 1, value });
  });

  test('does not return if an earlier release had only split its versions across two tables', async () => {
    await asEarlierRelease(async (level) => {
      await using _iterator = level.iterator();
      await overwrite(level, value);
    });
    expect(await openAndRead()).toEqual({ repaired: 1, value });
    await asEarlierRelease(moveFirstTableDown);
    expect((await openAndRead()).value).toBe(value);
  });
});

test('the repair keeps a later write that is only in the log', async () => {
  await asEarlierRelease(async (level) => {
    await misorder(level, 'new');
    await level.batch().del(filler).put(first, first).put(key, Buffer.from('newest')).write();
  });
  expect(await openAndRead()).toEqual({ repaired: 0, value: 'newest' });
});

test('a store discards its trees and leaves its epochs once after each run of an earlier release', async () => {
  let usedEpoch = 0;
  const run = async () => {
    const store = await openDataStore(
      { env: systemEnv(), openEngine: openLevelDbEngine, onCommit: () => {} },
      {
        kind: 'lsm',
        path,
        integrityCheck: 'quick',
        clusterId: 'shop',
        nodeId: nodeId('n1'),
        partitionCount: 64,
        hintBytesMax: 0,
      },
    );
    const { epochs } = store.identity;
    let trees = 0;
    for await (const _ of store.trees.entries()) trees++;
    const found = { trees, continuesEpoch: usedEpoch >= epochs.epochFloor };
    usedEpoch = epochs.nextEpoch();
    await store.trees.put(partitionId(1), [new PartitionTree()], []);
    await store.close();
    return found;
  };
  await run();
  for (let rollback = 0; rollback < 2; rollback++) {
    expect(await run()).toEqual({ trees: 1, continuesEpoch: true });
    await asEarlierRelease(async () => {});
    // A start that ends before the store is open doesn't count.
    await openAndRead();
    expect(await run()).toEqual({ trees: 0, continuesEpoch: false });
  }
});
