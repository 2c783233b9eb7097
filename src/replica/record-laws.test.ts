/** A replica never stores a record that breaks the invariants in `core/causality/record.ts`. */

import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import {
  coordinate,
  keyOf,
  openReplica,
  set,
  stored,
  updateOf,
  written,
} from '../../test/support/services/single-replica.ts';
import { MalformedError } from '../core/binary.ts';
import { allWrites, type Dot } from '../core/causality/clocks.ts';
import type { Version, VersionedRecord } from '../core/causality/record.ts';
import { encodeRecord } from '../core/causality/record-codec.ts';
import { replicaId } from '../core/identity.ts';

const key = keyOf('k');
const how = { sync: true, restoreCorrupt: false };
const a = (counter: number): Dot => ({ replica: replicaId(1), epoch: 1, counter });
const b = (counter: number): Dot => ({ replica: replicaId(2), epoch: 1, counter });
const clock = [a(2), b(2)];

function version(dot: Dot, more: Partial<Version> = {}): Version {
  const value = Buffer.from('v');
  return { dot, clock: [], value, writtenAt: 1, expiresAt: undefined, requestId: undefined, ...more };
}

const legal: VersionedRecord = { clock, versions: [version(a(2))] };
const touch = { dot: b(3), writtenAt: 2, requestId: undefined };

const malformed: [string, VersionedRecord, RegExp][] = [
  ['a dot beyond its clock', { clock, versions: [version(a(3))] }, /dot \(I1\)/],
  ['a context beyond its clock', { clock, versions: [version(a(2), { clock: [b(3)] })] }, /clock \(I1\)/],
  ['a touch beyond its clock', { clock, versions: [version(a(2), { touch })] }, /touch \(I1\)/],
  ['two versions with one dot', { clock, versions: [version(a(2)), version(a(2))] }, /I2/],
  ['unsorted versions', { clock, versions: [version(b(2)), version(a(2))] }, /sorted by dot/],
  ['an unsorted clock', { ...legal, clock: [b(2), a(2)] }, /in order/],
  ['an unsorted context', { clock, versions: [version(a(2), { clock: [b(1), a(1)] })] }, /in order/],
];

test.for<(typeof malformed)[number]>([
  ...malformed,
  ['a clock that has forgotten a superseded write', { ...legal, clock: [a(2), b(1)] }, /I3/],
])('a bug cannot store a record with %s', async ([, record, law]) => {
  const store = await openReplica();
  const { replica } = store;
  await replica.merge(key, encodeRecord(legal, crc32), how);
  const before = stored(store, key);
  const current = replica.pending.current(key.partition, key.recordKey);
  expect(() => replica.store(key, current, record, encodeRecord(record, crc32), how)).toThrow(law);
  expect(replica.isPending(key.recordKey)).toBe(false);
  expect(stored(store, key)).toEqual(before);
});

test('a bug cannot encode a CRDT with a dot beyond its clock', async () => {
  const options = { sync: true, forgetCorrupt: false, peers: 'quorum' } as const;
  const store = await openReplica();
  const first = written(await coordinate(store, key, updateOf(1, set(['x'])), options));
  const second = written(await coordinate(store, key, updateOf(2, set(['y'])), options));
  expect(() => encodeRecord({ ...second.record, clock: first.record.clock }, crc32)).toThrow(/I1/);
});

test.for(malformed)("rejects a peer's record with %s as malformed", async ([, record]) => {
  const { replica } = await openReplica();
  const bytes = encodeRecord(record, crc32);
  expect(replica.queueNew(key, bytes)).toBeUndefined();
  await expect(replica.merge(key, bytes, how)).rejects.toThrow(MalformedError);
  expect(replica.read(key).kind).toBe('absent');
});

test.for<[string, VersionedRecord]>([
  ['a later write that reused the dot', { clock, versions: [version(a(2), { writtenAt: 2 })] }],
  [
    'a context that covers its own dot',
    { clock: [a(3), b(2)], versions: [version(a(3), { clock: [a(3)] })] },
  ],
  ['a compacted clock', { clock: [{ ...a(allWrites), epoch: 4 }, b(2)], versions: [version(a(2))] }],
  ['no versions', { clock: [a(3), b(2)], versions: [] }],
])("stores a peer's record with %s", async ([, record]) => {
  const store = await openReplica();
  const bytes = encodeRecord(record, crc32);
  await store.replica.merge(key, encodeRecord(legal, crc32), how);
  await store.replica.merge(key, bytes, how);
  expect(encodeRecord(stored(store, key), crc32)).toEqual(bytes);
});
