import fc from 'fast-check';
import { expect, test } from 'vitest';
import { roundOf, stampOf } from '../../core/cluster-map/stamp.ts';
import { noPromise, type PartitionPromise } from '../../core/linearizable/partition-promise.ts';
import { type AcceptorCall, type HeldRecord, handleCall } from './acceptor.ts';

const promise: PartitionPromise = { round: 5, leader: { store: 1, process: 1 }, floor: 10 };
const held: HeldRecord = { kind: 'found', stamp: stampOf(4, 7) };
const absent: HeldRecord = { kind: 'absent' };
const corrupt: HeldRecord = { kind: 'corrupt', corruptionId: 3 };
const write = (round: number, counter: number, mends = 0): AcceptorCall => ({
  kind: 'write',
  stamp: stampOf(round, counter),
  mends,
});

test('rejects a call with a ballot below the promise and changes nothing', () => {
  const calls: AcceptorCall[] = [
    { kind: 'read', round: 4 },
    write(4, 9),
    { kind: 'remove', round: 4, stamp: stampOf(4, 7), revision: stampOf(4, 7) },
    { kind: 'raise-floor', round: 4, floor: 99 },
  ];
  for (const call of calls) {
    const decision = handleCall(promise, held, call);
    expect(decision).toEqual({ response: { kind: 'rejected', round: 5 }, promise, change: undefined });
  }
});

test('serves a leaderless read without making a promise', () => {
  const decision = handleCall(promise, held, { kind: 'read', round: 0 });
  expect(decision).toEqual({ response: { kind: 'shown' }, promise, change: undefined });
});

test('treats a call with a higher ballot as a promise', () => {
  for (const call of [write(6, 1), { kind: 'read', round: 6 } as const]) {
    expect(handleCall(promise, held, call).promise).toEqual({ round: 6, leader: undefined, floor: 10 });
  }
});

test('keeps the record with the higher version number', () => {
  expect(handleCall(noPromise, absent, write(4, 7)).change).toBe('store');
  expect(handleCall(noPromise, held, write(4, 8)).change).toBe('store');
  expect(handleCall(noPromise, held, write(4, 7)).change).toBeUndefined();
  expect(handleCall(noPromise, held, write(4, 6)).response.kind).toBe('done');
  expect(handleCall(noPromise, held, write(4, 6)).change).toBeUndefined();
});

test('a copy respects the promise but does not raise it', () => {
  const copy = (round: number, roundsFrom = 0): AcceptorCall => ({
    ...{ kind: 'copy', stamp: stampOf(round, 1), roundsFrom },
  });
  expect(handleCall(promise, absent, copy(4)).response).toEqual({ kind: 'rejected', round: 5 });
  expect(handleCall(promise, absent, copy(8))).toEqual({
    response: { kind: 'done' },
    promise,
    change: 'store',
  });
  expect(handleCall(promise, corrupt, copy(8)).response).toEqual(corrupt);
  // No leader with a ballot up to 5 is left.
  expect(handleCall(promise, absent, copy(4, 5))).toEqual({
    response: { kind: 'done' },
    promise,
    change: 'store',
  });
  expect(handleCall(promise, absent, copy(4, 4)).response.kind).toBe('rejected');
  const later: HeldRecord = { kind: 'found', stamp: stampOf(8, 1) };
  expect(handleCall(promise, later, copy(7)).change).toBeUndefined();
  // The record's leader has superseded all earlier ballots.
  for (const call of [write(7, 2), { kind: 'read', round: 7 } as const])
    expect(handleCall(promise, later, call)).toEqual({
      ...{ response: { kind: 'rejected', round: 8 }, promise, change: undefined },
    });
});

test('replaces a corrupt record only with a write that names the corruption', () => {
  for (const call of [write(5, 1), write(5, 1, 2), { kind: 'read', round: 5 } as const]) {
    expect(handleCall(promise, corrupt, call)).toEqual({ response: corrupt, promise, change: undefined });
  }
  expect(handleCall(promise, corrupt, write(5, 1, 3)).change).toBe('store');
});

test('removing a tombstone raises the revision floor', () => {
  const call = { kind: 'remove', round: 5, stamp: stampOf(4, 7), revision: 42 } as const;
  const decision = handleCall(promise, held, call);
  expect(decision.change).toBe('remove');
  expect(decision.promise.floor).toBe(42);
  // The tombstone has been rewritten since.
  const later = handleCall(promise, { kind: 'found', stamp: stampOf(5, 1) }, call);
  expect(later).toEqual({ response: { kind: 'done' }, promise, change: undefined });
});

test('ballots, floors and version numbers never decrease, in any order of calls', () => {
  const stamps = fc.record({
    round: fc.integer({ min: 1, max: 4 }),
    counter: fc.integer({ min: 1, max: 4 }),
  });
  const calls = fc.oneof(
    fc.record({ kind: fc.constant('read' as const), round: fc.nat(4) }),
    stamps.map(({ round, counter }) => write(round, counter)),
    fc.record({ kind: fc.constant('raise-floor' as const), round: fc.nat(4), floor: fc.nat(50) }),
  );
  fc.assert(
    fc.property(fc.array(calls), (arriving) => {
      let state = noPromise;
      let stamp = 0;
      for (const call of arriving) {
        const before: HeldRecord = stamp === 0 ? absent : { kind: 'found', stamp };
        const decision = handleCall(state, before, call);
        expect(decision.promise.round).toBeGreaterThanOrEqual(state.round);
        expect(decision.promise.floor).toBeGreaterThanOrEqual(state.floor);
        state = decision.promise;
        if (decision.change !== 'store' || call.kind !== 'write') continue;
        expect(call.stamp).toBeGreaterThan(stamp);
        expect(roundOf(call.stamp)).toBe(state.round);
        ({ stamp } = call);
      }
    }),
  );
});
