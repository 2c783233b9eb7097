import { crc32 } from 'node:zlib';
import { expect, test, vi } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import { adoptMap, wiredNode } from '../../test/support/services/wired-node.ts';
import { MalformedError } from '../core/binary.ts';
import { stampOf } from '../core/cluster-map/stamp.ts';
import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import { partitionId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { absentSince } from '../core/linearizable/linearizable-record.ts';
import { encodeLinearizableRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { noPromise } from '../core/linearizable/partition-promise.ts';
import { LinearizableRecords } from './linearizable-records.ts';
import type { NewestRecord } from './pending-records.ts';

/** Opens an acceptor with an empty store. */
async function openAcceptor(): Promise<LinearizableRecords> {
  return (await wiredNode()).acceptor;
}

const keyOf = (name: string): AskedKey => ({
  ...{ recordKey: Buffer.from(`locks\0${name}`), ownerClass: stableOwnerClass(3), partition: partitionId(1) },
});

/** Builds a record written under the given ballot. */
function recordOf(round: number, counter = 1): Uint8Array {
  const stamp = stampOf(round, counter);
  return encodeLinearizableRecord(
    { ...absentSince(0), stamp, revision: stamp, value: Uint8Array.of(1) },
    crc32,
  );
}

test('an empty store accepts copies from any ballot, in any order', async () => {
  const acceptor = await openAcceptor();
  const rounds = [5, 3, 7, 1];
  for (const round of rounds) {
    const { outcome, stored } = acceptor.take(keyOf(`k${round}`), recordOf(round));
    expect(outcome).toBe('stored');
    await stored;
  }
  for (const round of rounds)
    expect(acceptor.own(keyOf(`k${round}`))).toMatchObject({ stamp: stampOf(round, 1) });
});

test.for([
  { stamp: stampOf(1, 1), revision: stampOf(1, 2) },
  { stamp: 0, revision: 0 },
])('never stores a record with version number $stamp and revision $revision', async (numbers) => {
  const acceptor = await openAcceptor();
  const record = encodeLinearizableRecord({ ...absentSince(0), ...numbers }, crc32);
  expect(() => acceptor.take(keyOf('k'), record)).toThrow(MalformedError);
  expect(acceptor.own(keyOf('k'))).toBeUndefined();
});

test('a copy must respect the promise', async () => {
  const acceptor = await openAcceptor();
  acceptor.promise(keyOf(''), { kind: 'promise', round: 5, leader: { store: 1, process: 1 } });
  expect(acceptor.take(keyOf('k'), recordOf(4)).outcome).toBe('rejected');
  expect(acceptor.take(keyOf('k'), recordOf(5)).outcome).toBe('stored');
  expect(acceptor.take(keyOf('k'), recordOf(5)).outcome).toBe('known');
});

test('a new store accepts older copies once all leaders that it has promised are gone', async () => {
  const { acceptor, layout } = await wiredNode();
  acceptor.promise(keyOf(''), { kind: 'promise', round: 5, leader: { store: 1, process: 1 } });
  expect(acceptor.take(keyOf('k'), recordOf(4)).outcome).toBe('rejected');
  // Most replicas then lose their disks.
  adoptMap({ layout }, { roundsFrom: 100 });
  expect(acceptor.take(keyOf('k'), recordOf(4)).outcome).toBe('stored');
});

test('a joint read stops loading records once they exceed 4 MiB', async () => {
  const acceptor = await openAcceptor();
  const stamp = stampOf(1, 1);
  const value = new Uint8Array(1_000_000);
  const record = encodeLinearizableRecord({ ...absentSince(0), stamp, revision: stamp, value }, crc32);
  const others = ['b', 'c', 'd', 'e', 'f'].map(keyOf);
  await Promise.all([keyOf('a'), ...others].map((key) => acceptor.take(key, record).stored));
  const countOthers = (isStampEnough: boolean): number | undefined => {
    const { outcome } = acceptor.response(keyOf('a'), { kind: 'show', round: 0, isStampEnough, others });
    return outcome.kind === 'done' ? outcome.others?.length : undefined;
  };
  expect([countOthers(false), countOthers(true)]).toEqual([3, 5]);
});

test('an absent key has a higher revision floor after a restore or a bucket deletion', async () => {
  const { acceptor, layout } = await wiredNode();
  const read = () => acceptor.response(keyOf('k'), { kind: 'show', round: 0, isStampEnough: true }).outcome;
  expect(read()).toMatchObject({ kind: 'done', floor: 0 });
  adoptMap({ layout }, { roundsFrom: 100 });
  expect(read()).toMatchObject({ kind: 'done', floor: stampOf(101, 0) });
});

test('rejects a write below the ballot of a copied record and reports that ballot to the leader', async () => {
  const acceptor = await openAcceptor();
  const key = keyOf('k');
  const leader = { store: 1, process: 1 };
  await acceptor.promise(key, { kind: 'promise', round: 4, leader }).stored;
  await acceptor.take(key, recordOf(5)).stored;
  const rejected = { kind: 'rejected', round: 5, leader: undefined };
  expect(acceptor.response(key, { kind: 'store', record: recordOf(4), mends: 0 }).outcome).toEqual(rejected);
  expect(acceptor.response(key, { kind: 'show', round: 4, isStampEnough: true }).outcome).toEqual(rejected);
  // The leader can still write other keys.
  expect(
    acceptor.response(keyOf('other'), { kind: 'store', record: recordOf(4), mends: 0 }).outcome.kind,
  ).toBe('done');
  const late = acceptor.response(key, { kind: 'store', record: recordOf(3), mends: 0 }).outcome;
  expect(late).toEqual(rejected);
  const other = acceptor.response(keyOf('other'), { kind: 'store', record: recordOf(3), mends: 0 }).outcome;
  expect(other).toEqual({ kind: 'rejected', round: 4, leader });
});

/** Creates an acceptor whose disk has transient read errors. */
function acceptorAfterReadErrors() {
  const held = new Map<string, NewestRecord>();
  let isFailing = false;
  const nameOf = ({ recordKey }: Pick<AskedKey, 'recordKey'>): string => Buffer.from(recordKey).toString();
  const acceptor = new LinearizableRecords({
    diskGuard: { checkAccept: () => {}, isFull: false, problem: '' },
    pending: {
      newest: (key) =>
        isFailing ? { kind: 'corrupt' } : (held.get(nameOf(key)) ?? { kind: 'absent', stored: undefined }),
      write: async (key, _before, bytes) =>
        void held.set(nameOf(key), { kind: 'found', bytes, stored: undefined }),
      take: async () => {},
    },
    promises: { get: () => noPromise, storing: () => undefined, put: async () => {} },
    journal: partial({ listingsOf: () => [] }),
    mapVersion: () => 1,
    requests: { has: () => false, lookUp: () => ({ found: undefined, gaps: [] }), add: () => {} },
    ...{ crc32, roundsFrom: () => 0, ageMs: () => 0, inheritAge: vi.fn(), startedAtMicros: 1 },
  });
  const store = (name: string, counter: number) =>
    acceptor.response(keyOf(name), { kind: 'store', record: recordOf(1, counter), mends: 0 }).outcome;
  const whileFailing = <Result>(act: () => Result): Result => {
    isFailing = true;
    const result = act();
    isFailing = false;
    return result;
  };
  return { acceptor, store, whileFailing };
}

test('a leader does not trust a copy after a transient read error', () => {
  const { acceptor, store, whileFailing } = acceptorAfterReadErrors();
  store('k', 1);
  const first = whileFailing(() => [store('k', 2), store('k', 3)]);
  expect(first).toEqual([2, 2].map((corruptionId) => ({ kind: 'corrupt', corruptionId })));
  // Another replica missed the last write and sends its stale record.
  expect(acceptor.take(keyOf('k'), recordOf(1, 2)).outcome).toBe('stored');
  expect(acceptor.own(keyOf('k'))).toBeUndefined();
  // A repair for the first corruption must not overwrite the copy.
  expect(whileFailing(() => store('k', 4))).toEqual({ kind: 'corrupt', corruptionId: 3 });
  store('k', 5);
  expect(acceptor.own(keyOf('k'))).toMatchObject({ stamp: stampOf(1, 5) });
});

test('a leader trusts none of its records after the corruption IDs overflow', () => {
  const { acceptor, store, whileFailing } = acceptorAfterReadErrors();
  store('0', 1);
  whileFailing(() => {
    for (let i = 0; i <= 10_000; i++) store(`${i}`, 2);
  });
  expect(acceptor.own(keyOf('0'))).toBeUndefined();
});
