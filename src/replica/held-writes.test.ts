import { crc32 } from 'node:zlib';
import { expect, test, vi } from 'vitest';
import {
  coordinate,
  intentOf,
  keyOf,
  openReplica,
  type Store,
  stored,
  written,
} from '../../test/support/services/single-replica.ts';
import { replace } from '../../test/support/services/wired-node.ts';
import { closeEpochs } from '../core/causality/closed-epochs.ts';
import { encodeRecord } from '../core/causality/record-codec.ts';
import type { WrittenVersion } from './core/write-outcome.ts';

const key = keyOf('k');
const buffered = { sync: false, forgetCorrupt: false };

async function put(store: Store, value: string | undefined): Promise<WrittenVersion> {
  return written(await coordinate(store, key, intentOf(value), buffered));
}

/** Crashes a replica until its key is in a durable epoch. */
async function crowded(): Promise<{ store: Store; last: WrittenVersion }> {
  let store = await openReplica();
  let last = await put(store, 'v');
  for (let crashes = 0; crashes < 32; crashes++) {
    expect(last.isHeld).toBe(false);
    store = await openReplica(store.engine);
    last = await put(store, 'v');
  }
  return { store, last };
}

test('a crowded key keeps its epoch across a crash, and syncs even a buffered write', async () => {
  const { store: before, last } = await crowded();
  const store = await openReplica(before.engine);
  const write = vi.spyOn(store.engine, 'write');
  expect(await put(store, 'next')).toMatchObject({ dot: { ...last.dot, counter: 2 }, isHeld: true });
  expect(write.mock.calls.map(([, options]) => options)).toEqual([{ sync: true, isRecorded: true }]);
});

test('after compaction, writes are held only until the first one in an ordinary epoch is stored', async () => {
  const { store, last } = await crowded();
  const compacted = closeEpochs(stored(store, key), () => last.dot.epoch);
  await store.replica.merge(key, encodeRecord(compacted, crc32), { sync: true, restoreCorrupt: false });
  const together = await Promise.all([put(store, 'first'), put(store, 'second')]);
  expect([...together, await put(store, 'third')].map(({ isHeld }) => isHeld)).toEqual([true, true, false]);
});

test('a replica leaves a durable epoch if a peer has writes of it that the replica has lost', async () => {
  const { store: before, last } = await crowded();
  const store = await openReplica(before.engine);
  store.replica.discard(key);
  await store.replica.merge(key, last.bytes, { sync: true, restoreCorrupt: false });
  expect((await put(store, 'next')).dot.epoch).toBeGreaterThan(last.dot.epoch);
});

test('a tombstone that may have been collected does not keep its epoch across a crash', async () => {
  const { store: before } = await crowded();
  const deleted = await put(before, undefined);
  const store = await openReplica(before.engine);
  replace(store.tombstones, { isAged: () => true });
  expect((await put(store, 'next')).dot.epoch).toBeGreaterThan(deleted.dot.epoch);
});
