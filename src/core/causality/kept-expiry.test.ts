import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { CrdtReplica, mergeHeld } from '../../../test/support/crdt-replica.ts';
import { replicaId } from '../identity.ts';
import type { ConflictPolicy } from '../layout/bucket.ts';
import { allWrites } from './clocks.ts';
import { isStoredAsCopied } from './copied-record.ts';
import { contextOf, isLive, type VersionedRecord } from './record.ts';
import { decodeRecord, encodeRecord } from './record-codec.ts';
import { deathOf, deathOfEncoded } from './record-death.ts';
import type { Expiry, TouchIntent, WriteIntent } from './write-intent.ts';

const keep = { kind: 'keep' } as const;

function put(reader: CrdtReplica, expiry: Expiry, more?: Partial<WriteIntent>): WriteIntent {
  const causality = { kind: 'context', context: contextOf(reader.record) } as const;
  return { kind: 'write', value: Uint8Array.of(1), causality, expiry, requestId: undefined, ...more };
}

function touch({ record }: CrdtReplica, expiresAt: number): TouchIntent {
  const context = contextOf(record);
  return { kind: 'touch', context, condition: undefined, expiresAt, expirySum: 0, requestId: undefined };
}

/** Returns two replicas of a value that was written at 100 and expires at 1,000. */
function replicas(policy: ConflictPolicy = 'siblings'): readonly [CrdtReplica, CrdtReplica] {
  const [a, b] = [new CrdtReplica(1, 0, policy), new CrdtReplica(2, 0, policy)];
  a.write(put(a, { kind: 'at', micros: 1_000 }), 100, b);
  return [a, b];
}

function expiriesOf(record: VersionedRecord | undefined): readonly (number | undefined)[] {
  return record?.versions.filter((version) => isLive(version, 0)).map(({ expiresAt }) => expiresAt) ?? [];
}

test.for(['siblings', 'last-write-wins'] as const)(
  'a touch commutes with kept expiries under %s',
  (policy) => {
    for (const touchedTo of [500, 9_000]) {
      const [a, b] = replicas(policy);
      a.write(touch(a, touchedTo), 200, undefined);
      for (const now of [210, 220]) b.write(put(b, keep), now, undefined);
      const merged = mergeHeld(a.record, b.record, policy);
      expect(expiriesOf(merged)).toEqual([touchedTo]);
      expect(mergeHeld(b.record, a.record, policy)).toEqual(merged);
    }
  },
);

test('a put with its own expiry ends the lifetime, so a concurrent touch does not apply to it', () => {
  const [a, b] = replicas();
  a.write(touch(a, 9_000), 200, undefined);
  b.write(put(b, { kind: 'at', micros: 2_000 }), 210, undefined);
  b.write(put(b, keep), 220, undefined);
  expect(expiriesOf(mergeHeld(a.record, b.record))).toEqual([2_000]);
});

test('the encoding has a lifetime only once the cluster is upgraded', () => {
  const [a, b] = replicas();
  a.isUpgraded = false;
  for (const replica of [a, b]) replica.write(put(replica, keep), 200, undefined);
  expect([a, b].map(({ record }) => record?.versions[0]?.keptSince)).toEqual([undefined, 100]);
  const kept = b.record as VersionedRecord;
  const known = { replica: replicaId(9), ignoresRequests: true };
  expect(isStoredAsCopied(encodeRecord(kept, crc32), crc32, known)).toBe(true);
  b.write(touch(b, 9_000), 300, undefined);
  b.write(put(b, keep), 400, undefined);
  for (const record of [kept, b.record as VersionedRecord]) {
    const bytes = encodeRecord(record, crc32);
    expect(decodeRecord(bytes, crc32)).toEqual(record);
    expect(deathOfEncoded(bytes)).toEqual(deathOf(record));
  }
});

test('a put keeps the expiry of a value that has replaced the one that it read', () => {
  const [a, b] = replicas();
  a.write(put(a, { kind: 'at', micros: 2_000 }), 200, undefined);
  a.write(put(b, keep), 300, undefined);
  expect(expiriesOf(a.record)).toEqual([2_000, 2_000]);
});

test('a put renews the TTL of a value that has expired', () => {
  const [a] = replicas();
  a.write(put(a, keep), 999, undefined);
  a.write(put(a, keep), 5_000, undefined);
  expect(expiriesOf(a.record)).toEqual([5_900]);
});

test('a put fails if its value has been deleted since, and gets the default TTL if it has read the deletion', () => {
  const [a, b] = replicas();
  a.write(put(a, { kind: 'never' }, { value: undefined }), 200, undefined);
  expect(() => a.write(put(b, keep), 300, undefined)).toThrow('conflict');
  a.write(put(a, { kind: 'keep', micros: 7_000 }), 300, undefined);
  expect(expiriesOf(a.record)).toEqual([7_000]);
});

/** Merges the records in every order. */
function mergedInAnyOrder(
  records: readonly (VersionedRecord | undefined)[],
  policy: ConflictPolicy,
): readonly (VersionedRecord | undefined)[] {
  if (records.length === 1) return records;
  return records.flatMap((last, at) =>
    mergedInAnyOrder(records.toSpliced(at, 1), policy).map((held) => mergeHeld(held, last, policy)),
  );
}

test.for([
  ['siblings', 'delete', [9_000]],
  ['siblings', 'put', [9_000, 2_000]],
  ['siblings', 'touched put', [7_000, 7_000]],
  ['last-write-wins', 'delete', [9_000]],
  ['last-write-wins', 'put', [9_000]],
  ['last-write-wins', 'touched put', [7_000]],
] as const)('under %s, a kept expiry gets a touch although a %s races both', ([policy, rival, expected]) => {
  const [a, b] = replicas(policy);
  const c = new CrdtReplica(3, 0, policy);
  c.record = a.record;
  a.write(touch(a, 9_000), 200, undefined);
  if (rival === 'delete') c.write(put(c, { kind: 'never' }, { value: undefined }), 210, undefined);
  else c.write(put(c, { kind: 'at', micros: 2_000 }), 210, undefined);
  if (rival === 'touched put') c.write(touch(c, 7_000), 215, undefined);
  b.write(put(b, keep), 220, undefined);
  const [first, ...others] = mergedInAnyOrder([a.record, b.record, c.record], policy);
  for (const other of others) expect(other).toEqual(first);
  expect(expiriesOf(first)).toEqual(expected);
});

test('a delete that follows a touch leaves that touch for a kept expiry that was in flight', () => {
  const [a, b] = replicas();
  b.write(put(b, keep), 190, undefined);
  a.write(touch(a, 9_000), 200, undefined);
  a.write(put(a, { kind: 'never' }, { value: undefined }), 210, undefined);
  expect(expiriesOf(mergeHeld(a.record, b.record))).toEqual([9_000]);
});

test('a put that keeps the expiry fails if a touch has ended its value at a time in the past', () => {
  const [a, b] = replicas();
  a.write(touch(a, 150), 200, undefined);
  expect(() => a.write(put(b, keep), 300, undefined)).toThrow('conflict');
});

test('a put that keeps the expiry fails if its value is gone, and its context has only compacted epochs', () => {
  const [a, b] = replicas();
  const read = contextOf(b.record);
  const context = { ...read, clock: read.clock.map((entry) => ({ ...entry, counter: allWrites })) };
  a.record = undefined;
  expect(() => a.write(put(b, keep, { causality: { kind: 'context', context } }), 5_000, undefined)).toThrow(
    'conflict',
  );
});
