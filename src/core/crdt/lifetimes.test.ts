import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { CrdtReplica, type Held, mergeHeld, plainUpdate } from '../../../test/support/crdt-replica.ts';
import { contextOf, type VersionedRecord } from '../causality/record.ts';
import { encodeRecord } from '../causality/record-codec.ts';
import type { ClientIntent } from '../causality/write-intent.ts';
import { type Change, valuesOf } from './fields.ts';
import { stateAt } from './typed-state.ts';

const count = (change: bigint, ...names: string[]): Change => ({
  path: names.map((name) => Buffer.from(name)),
  type: 'count',
  change,
});

function update(expiresAt: number | undefined, ...changes: Change[]): ClientIntent {
  return { ...plainUpdate, changes, expiresAt, setsExpiry: changes.length === 0 };
}

/** Deletes what the replica has now. */
function deletion({ record }: CrdtReplica): ClientIntent {
  const causality = { kind: 'context', context: contextOf(record) } as const;
  return { kind: 'write', value: undefined, causality, expiry: { kind: 'never' }, requestId: undefined };
}

function read(record: Held, now: number): readonly unknown[] {
  return valuesOf(stateAt(record?.state, now)?.fields ?? []).map(({ value }) => value);
}

const pair = (): readonly [CrdtReplica, CrdtReplica] => [new CrdtReplica(1, 0), new CrdtReplica(2, 0)];

test('values that were created in isolation expire separately, until an update gives them the older expiry', () => {
  const [a, b] = pair();
  a.write(update(1_000, count(100n)), 100, undefined);
  b.write(update(1_400, count(10n)), 500, undefined);
  a.take(b.record);
  expect([600, 1_000, 1_400].map((now) => read(a.record, now))).toEqual([[110n], [10n], []]);
  a.write(update(9_000, count(1n)), 600, undefined);
  expect([999, 1_000].map((now) => read(mergeHeld(a.record, b.record), now))).toEqual([[111n], []]);
});

test('a replica whose clock is behind does not end a new lifetime with an expired one', () => {
  const [a, b] = [new CrdtReplica(1, -50), new CrdtReplica(2, 0)];
  a.write(update(1_000, count(100n)), 100, undefined);
  b.write(update(2_000, count(10n)), 1_010, undefined);
  a.write(update(2_000, count(1n)), 1_020, b);
  expect(read(a.record, 1_500)).toEqual([11n]);
});

test('a removal applies to every live lifetime', () => {
  const [a, b] = pair();
  const set = (add: number[], remove: number[]): Change => ({
    path: [],
    type: 'set',
    change: { add: add.map((one) => Uint8Array.of(one)), remove: remove.map((one) => Uint8Array.of(one)) },
  });
  const flag = (change: boolean): Change => ({ path: [], type: 'flag', change });
  for (const one of [a, b])
    one.write(update(undefined, set([0, one.number], []), flag(true)), 100, undefined);
  a.write(update(undefined, set([], [0]), flag(false)), 200, b);
  expect(read(b.record, 300)).toEqual([false, [Uint8Array.of(1), Uint8Array.of(2)]]);
});

test('an update keeps the expiry that a touch has given to the remainder of a deleted value', () => {
  const [a, b] = pair();
  a.write(update(1_000, count(100n)), 100, b);
  a.write(deletion(a), 200, undefined);
  b.write(update(1_000, count(10n)), 200, undefined);
  a.take(b.record);
  a.write(update(9_000), 300, b);
  b.write(update(1_000, count(1n)), 400, a);
  expect(read(a.record, 8_999)).toEqual([11n]);
});

test('a counter that keeps starting over does not grow', () => {
  const replicas = [1, 2, 3].map((number) => new CrdtReplica(number, 0));
  for (let round = 1; round <= 100; round++) {
    const [here, peer] = [round, round + 1].map((at) => replicas[at % 3]) as [CrdtReplica, CrdtReplica];
    if (round % 2 === 0) here.write(deletion(here), round * 100 - 60, peer);
    here.write(update(round * 100 + 50, count(1n)), round * 100, peer);
    expect(read(here.record, round * 100)).toEqual([1n]);
    expect(encodeRecord(here.record as VersionedRecord, crc32).length).toBeLessThan(150);
  }
});

test('a value gets a named lifetime only when it starts over in an upgraded cluster', () => {
  const [a, b] = pair();
  a.isUpgraded = false;
  a.write(update(1_000, count(100n)), 100, b);
  b.write(update(1_000, count(10n)), 200, a);
  const backup = a.record;
  expect([backup?.state?.lifetimes, read(backup, 200)]).toEqual([undefined, [110n]]);
  b.write(update(2_000, count(1n)), 1_100, a);
  a.write(update(3_000, count(1n)), 1_200, b);
  a.take(backup);
  expect([a.record?.state?.lifetimes?.length, read(a.record, 1_999)]).toEqual([2, [2n]]);
});

test('a deleted maximum does not return with concurrent lower numbers', () => {
  const [a, b] = pair();
  const atLeast = (change: bigint) => update(undefined, { path: [], type: 'atLeast', change });
  a.write(atLeast(100n), 100, b);
  a.write(deletion(a), 200, undefined);
  for (const number of [50n, 30n]) b.write(atLeast(number), 200, undefined);
  expect([b.record, mergeHeld(a.record, b.record)].map((record) => read(record, 300))).toEqual([
    [100n],
    [50n],
  ]);
});

test('a delete does not mistake a counter that it has read for a new one', () => {
  const [a, b] = pair();
  a.write(update(undefined, count(1n, 'kept'), count(100n, 'removed')), 100, b);
  b.write(update(undefined, { path: [Buffer.from('removed')], type: 'remove' }), 200, undefined);
  a.write(update(undefined, count(10n, 'removed')), 200, undefined);
  b.take(a.record);
  const stale = deletion(b);
  a.write(update(undefined, count(1n, 'removed')), 300, undefined);
  b.take(a.record);
  expect(() => b.write(stale, 400, a)).toThrow('conflict');
});
