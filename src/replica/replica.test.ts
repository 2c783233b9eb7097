import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { brokenDisk, ControlledEngine } from '../../test/support/fakes/controlled-engine.ts';
import {
  addSibling,
  coordinate,
  intentOf,
  keyOf,
  openReplica,
  set,
  stored,
  updateOf,
  written,
} from '../../test/support/services/single-replica.ts';
import { descends } from '../core/causality/clocks.ts';
import { contextOf, emptyContext, mergeRecords, type VersionedRecord } from '../core/causality/record.ts';
import { encodeRecord } from '../core/causality/record-codec.ts';
import type { Causality } from '../core/causality/write-intent.ts';
import { sealValue } from '../storage/value-envelope.ts';

const records = { from: Uint8Array.of(1), to: Uint8Array.of(2) };
const synced = { sync: true, forgetCorrupt: false };
const caughtUp = { ...synced, peers: 'asked' } as const;
const repair = { sync: true, restoreCorrupt: true };
const write = { sync: true, restoreCorrupt: false };

function valuesOf(record: VersionedRecord): readonly string[] {
  return record.versions.map(({ value }) => Buffer.from(value ?? []).toString()).sort();
}

test('concurrent writes to one key get distinct dots, and none is lost', async () => {
  const store = await openReplica();
  const key = keyOf('hot');
  store.engine.hold();
  const all = Array.from({ length: 50 }, (_, i) =>
    coordinate(store, key, intentOf(`v${i}`, addSibling), synced),
  );
  await new Promise((resolve) => setImmediate(resolve));
  store.engine.release();
  const dots = (await Promise.all(all)).map((outcome) => JSON.stringify(written(outcome).dot));
  expect(new Set(dots).size).toBe(50);
  expect(stored(store, key).versions.length).toBe(50);
});

test('interleaved merges and writes of one key lose nothing', async () => {
  const [store, peer] = await Promise.all([openReplica(), openReplica()]);
  const key = keyOf('k');
  const theirs = written(await coordinate(peer, key, intentOf('theirs', addSibling), synced));
  await Promise.all([
    coordinate(store, key, intentOf('a', addSibling), synced),
    store.replica.merge(key, theirs.bytes, write),
    coordinate(store, key, intentOf('b', addSibling), synced),
  ]);
  expect(valuesOf(stored(store, key))).toEqual(['a', 'b', 'theirs']);
});

test('returns its own record if a repair contains a write that it knows was replaced', async () => {
  const [first, second] = await Promise.all([openReplica(), openReplica()]);
  const key = keyOf('k');
  const anew: Causality = { kind: 'context', context: emptyContext };
  const v1 = intentOf('v1', anew, 1);
  const unanswered = written(await coordinate(first, key, v1, synced));
  const { context } = written(await coordinate(second, key, v1, synced));
  const next = intentOf('v2', { kind: 'context', context }, 2);
  const replacing = written(await coordinate(second, key, next, synced));
  const read = encodeRecord(mergeRecords(unanswered.record, replacing.record, 'siblings'), crc32);
  const [unaware, aware] = await Promise.all([
    first.replica.merge(key, read, write),
    second.replica.merge(key, read, write),
  ]);
  expect(valuesOf(stored(first, key))).toEqual(['v1', 'v2']);
  expect(unaware).toEqual({ kind: 'merged', changed: true, synced: true });
  const held = second.replica.read(key);
  expect(valuesOf(stored(second, key))).toEqual(['v2']);
  expect(aware).toMatchObject({ withoutReplaced: held.kind === 'found' ? held.record : undefined });
  // This doesn't apply if one side has missed a write.
  const later = written(await coordinate(second, key, intentOf('v3'), synced));
  expect(await first.replica.merge(key, later.bytes, write)).not.toHaveProperty('withoutReplaced');
  expect(await second.replica.merge(key, read, write)).not.toHaveProperty('withoutReplaced');
});

test('stores the first record of a key byte for byte', async () => {
  const [store, peer] = await Promise.all([openReplica(), openReplica()]);
  const key = keyOf('k');
  const { bytes } = written(await coordinate(peer, key, intentOf('v'), synced));
  expect(await store.replica.merge(key, bytes, write)).toEqual({
    kind: 'merged',
    changed: true,
    synced: true,
  });
  const read = store.replica.read(key);
  expect(read.kind === 'found' && Buffer.compare(read.record, bytes)).toBe(0);
});

test('rewrites an unchanged record only if an fsync is requested', async () => {
  const [store, peer] = await Promise.all([openReplica(), openReplica()]);
  const key = keyOf('k');
  const { bytes } = written(await coordinate(peer, key, intentOf('v'), synced));
  await store.replica.merge(key, bytes, { sync: false, restoreCorrupt: false });
  const before = store.engine.writes;
  expect(await store.replica.merge(key, bytes, { sync: false, restoreCorrupt: false })).toEqual({
    kind: 'merged',
    changed: false,
    synced: false,
  });
  expect(store.engine.writes).toBe(before);
  expect(await store.replica.merge(key, bytes, write)).toEqual({
    kind: 'merged',
    changed: false,
    synced: true,
  });
  expect(store.engine.writes).toBe(before + 1);
});

test('reports an invalid record as a rejected promise instead of throwing', async () => {
  const { replica } = await openReplica();
  const merged = replica.merge(keyOf('k'), Buffer.from('no record'), write);
  await expect(merged).rejects.toThrow(/format/);
});

for (const [what, change] of [
  ['fails its checksum', (value: Uint8Array) => value.with(0, (value[0] as number) ^ 1)],
  [
    'passes its checksum but cannot be decoded',
    (_: Uint8Array, key: Uint8Array) => sealValue(crc32, key, Buffer.from('something else')),
  ],
] as const) {
  test(`every operation treats a stored record that ${what} as corrupt`, async () => {
    const [store, peer] = await Promise.all([openReplica(), openReplica()]);
    const key = keyOf('k');
    written(await coordinate(store, key, intentOf('mine', addSibling, 7), synced));
    const theirs = written(await coordinate(peer, key, intentOf('theirs'), synced));
    expect(await store.engine.replace(records, change)).toBe(1);

    const before = store.replica.corruptionOf(key.recordKey);
    expect(await coordinate(store, key, intentOf('v'), synced)).toEqual({ kind: 'corrupt' });
    expect(store.replica.corruptionOf(key.recordKey)).not.toBe(before);
    expect(store.replica.findWrite(key, new Uint8Array(16).fill(7))).toEqual({ kind: 'corrupt' });
    // One coordinator's record may not cover everything that this replica acknowledged.
    expect(await store.replica.merge(key, theirs.bytes, write)).toEqual({ kind: 'corrupt' });
    expect(await store.replica.merge(key, theirs.bytes, repair)).toMatchObject({
      kind: 'merged',
      changed: true,
    });
    expect(valuesOf(stored(store, key))).toEqual(['theirs']);
  });
}

test('does not continue the counters of a discarded corrupt record', async () => {
  const store = await openReplica();
  const key = keyOf('k');
  const before = written(await coordinate(store, key, intentOf('v', addSibling, 7), synced));
  await store.engine.replace(records, (value) => value.with(0, 0xff));
  const after = written(
    await coordinate(store, key, intentOf('w', addSibling), { ...synced, forgetCorrupt: true }),
  );
  expect(after.dot.epoch).toBeGreaterThan(before.dot.epoch);
  // The first write is gone, so its retry must not be treated as a replay.
  const retried = written(await coordinate(store, key, intentOf('v', addSibling, 7), synced));
  expect(retried.replayed).toBe(false);
  expect(valuesOf(retried.record)).toEqual(['v', 'w']);
});

test('rewrites a cached record that was corrupted on disk before acknowledging it again', async () => {
  const [store, peer] = await Promise.all([openReplica(undefined, 2 ** 20), openReplica()]);
  const buffered = { sync: false, forgetCorrupt: false };
  const rot = (): Promise<number> => store.engine.replace(records, (value) => value.with(0, 0xff));
  const retried = keyOf('retried');
  const first = written(await coordinate(store, retried, intentOf('v', addSibling, 7), buffered));
  expect(await rot()).toBe(1);
  const second = written(await coordinate(store, retried, intentOf('v', addSibling, 7), buffered));
  expect([second.replayed, second.dot]).toEqual([true, first.dot]);
  expect(store.replica.isCorrupt(retried)).toBe(false);

  const sent = keyOf('sent');
  const { bytes } = written(await coordinate(peer, sent, intentOf('w'), synced));
  await store.replica.merge(sent, bytes, { sync: false, restoreCorrupt: false });
  expect(await rot()).toBe(2);
  const merged = await store.replica.merge(sent, bytes, { sync: false, restoreCorrupt: false });
  expect(merged).toEqual({ kind: 'merged', changed: false, synced: false });
  expect(store.replica.isCorrupt(sent)).toBe(false);
  expect(valuesOf(stored(store, sent))).toEqual(['w']);
});

test('a synced retry of a buffered write makes it durable', async () => {
  const store = await openReplica();
  const key = keyOf('k');
  const first = written(
    await coordinate(store, key, intentOf('v', addSibling, 7), { ...synced, sync: false }),
  );
  const before = store.engine.syncedWrites;
  const second = written(await coordinate(store, key, intentOf('v', addSibling, 7), synced));
  expect([second.replayed, second.dot]).toEqual([true, first.dot]);
  expect(store.engine.syncedWrites).toBe(before + 1);
});

test('does not reapply the retry of a superseded write', async () => {
  const store = await openReplica();
  const key = keyOf('k');
  const first = written(await coordinate(store, key, intentOf('v', addSibling, 7), synced));
  const context = { kind: 'context', context: contextOf(first.record) } as const;
  await coordinate(store, key, intentOf('w', context), synced);
  const retried = written(await coordinate(store, key, intentOf('v', addSibling, 7), synced));
  expect([retried.replayed, retried.dot, valuesOf(retried.record)]).toEqual([true, first.dot, ['w']]);
  // A later last-write-wins write with this context must come after the write that it saw.
  expect(retried.context.writtenAt).toBe(first.context.writtenAt);
  const other = await coordinate(store, key, intentOf('other', addSibling, 7), synced);
  expect(other).toMatchObject({ kind: 'rejected', why: 'request-id-reused' });
});

test('finds a pending write by its request ID and waits until it is stored', async () => {
  const store = await openReplica();
  const key = keyOf('k');
  const requestId = new Uint8Array(16).fill(7);
  store.engine.hold();
  const writing = coordinate(store, key, intentOf('v', addSibling, 7), synced);
  await new Promise((resolve) => setImmediate(resolve));
  const found = store.replica.findWrite(key, requestId);
  expect(found).toMatchObject({ kind: 'found', stored: expect.any(Promise) });
  store.engine.release();
  const { dot } = written(await writing);
  expect(store.replica.findWrite(key, requestId)).toMatchObject({ kind: 'found', dot });
});

test('reports disk failures before and during a write', async () => {
  const before = await openReplica();
  before.engine.failure = brokenDisk();
  expect(await coordinate(before, keyOf('k'), intentOf('v'), synced)).toMatchObject({
    kind: 'storage-failed',
    begun: false,
  });

  const during = await openReplica();
  during.engine.hold();
  const writing = coordinate(during, keyOf('k'), intentOf('v'), synced);
  await new Promise((resolve) => setImmediate(resolve));
  during.engine.failure = brokenDisk();
  during.engine.release();
  await expect(writing).rejects.toThrow(/disk is broken/);
  await expect(during.replica.merge(keyOf('k'), new Uint8Array(), write)).rejects.toThrow();
  expect(() => during.replica.findWrite(keyOf('k'), new Uint8Array(16))).toThrow(/disk is broken/);
});

test('a tombstone keeps a stale replica from resurrecting a deleted value', async () => {
  const store = await openReplica();
  const key = keyOf('k');
  const old = written(await coordinate(store, key, intentOf('old'), synced));
  const gone = written(await coordinate(store, key, intentOf(undefined), synced));
  expect(stored(store, key)).toEqual(gone.record);
  expect(gone.record.versions).toMatchObject([{ dot: gone.dot, value: undefined }]);
  // This record comes from a replica that missed the deletion.
  expect(await store.replica.merge(key, old.bytes, repair)).toMatchObject({ changed: false });
  expect(stored(store, key)).toEqual(gone.record);
  // The same holds if the deletion came from another replica.
  const other = await openReplica();
  await other.replica.merge(key, gone.bytes, write);
  await other.replica.merge(key, old.bytes, repair);
  expect(stored(other, key)).toEqual(gone.record);
});

test('does not reuse dots that an unclean shutdown may have lost', async () => {
  const key = keyOf('k');
  for (const sync of [true, false]) {
    const engine = new ControlledEngine();
    const first = await openReplica(engine);
    const { dot } = written(await coordinate(first, key, intentOf('x'), { ...synced, sync }));
    // Reopen without a clean shutdown, as after a crash or a power failure.
    const second = await openReplica(engine);
    const next = written(await coordinate(second, key, intentOf('y'), synced));
    expect(next.dot.replica).toBe(dot.replica);
    expect(next.dot.epoch).toBeGreaterThan(dot.epoch);
  }
});

test('a burst of new keys that exceeds the lease still gets an epoch for each key', async () => {
  const store = await openReplica();
  // Stall the next lease so that the burst exhausts the current one.
  store.engine.hold();
  const burst = store.identity.epochsLeft + 100;
  const all = Array.from({ length: burst }, (_, i) =>
    coordinate(store, keyOf(`k${i}`), intentOf('v'), synced),
  );
  await new Promise((resolve) => setImmediate(resolve));
  store.engine.release();
  const epochs = (await Promise.all(all)).map((outcome) => written(outcome).dot.epoch);
  expect(new Set(epochs).size).toBe(burst);
});

test('a replica opens a new epoch when it receives its own lost writes', async () => {
  const [store, peer] = await Promise.all([openReplica(), openReplica()]);
  const key = keyOf('k');
  const first = written(await coordinate(store, key, intentOf('v'), synced));
  await peer.replica.merge(key, first.bytes, write);
  await store.engine.replace(records, (value) => value.with(0, 0xff));
  const theirs = peer.replica.read(key);
  if (theirs.kind !== 'found') throw new Error('expected the peer to have the record');
  await store.replica.merge(key, theirs.record, repair);
  const restored = stored(store, key);
  expect(descends(restored.clock, first.record.clock)).toBe(true);
  const next = written(await coordinate(store, key, intentOf('w'), synced));
  expect(next.dot.epoch).toBeGreaterThan(first.dot.epoch);
  expect(encodeRecord(next.record, crc32)).toEqual(next.bytes);
});

/** An update that almost fills the record's size limit. */
const filling = updateOf(1, { path: [], type: 'assign', change: new Uint8Array(65_418) }, set(['a', 'b']));

test('a value at the size limit can still shrink', async () => {
  const store = await openReplica();
  const key = keyOf('full');
  await coordinate(store, key, filling, caughtUp);
  const hasQuorum = { ...synced, peers: 'quorum' } as const;
  const add = updateOf(2, set(['c']));
  expect(await coordinate(store, key, add, synced)).toMatchObject({ why: 'record-too-large' });
  const remove = updateOf(3, set([], ['a']));
  expect(await coordinate(store, key, remove, hasQuorum)).toMatchObject({ kind: 'written' });
});

test('applies only the first update if a combined batch is too large', async () => {
  const store = await openReplica();
  const key = keyOf('full');
  await coordinate(store, key, filling, caughtUp);
  const small = { ...updateOf(1, { path: [], type: 'atLeast', change: 1n }), requestId: undefined };
  const large = updateOf(5, { path: [], type: 'assign', change: new Uint8Array(70_000) });
  const outcome = await coordinate(store, key, { ...small, others: [large] }, synced);
  expect(outcome).toMatchObject({ kind: 'written' });
  expect(outcome).not.toHaveProperty('made');
  const both = { ...small, others: [small, updateOf(6, set(['a']))] };
  expect(await coordinate(store, keyOf('other'), both, caughtUp)).toMatchObject({ made: [{}, {}, {}] });
  expect(store.replica.findWrite(keyOf('other'), new Uint8Array(16).fill(6)).kind).toBe('found');
});
