import { expect, test } from 'vitest';
import { toHex } from '../../../test/support/hex.ts';
import { MalformedError } from '../binary.ts';
import { noPromise, promiseRound, withFloor, withRound } from './partition-promise.ts';
import { decodePromise, encodePromise } from './partition-promise-codec.ts';

const leader = { store: 7, process: 1_700_000_000_000_000 };

test('promises a ballot to only one process of one store', () => {
  const promise = promiseRound(noPromise, 3, leader);
  expect(promise).toEqual({ round: 3, leader, floor: 0 });
  if (promise === undefined) return;
  expect(promiseRound(promise, 3, { ...leader })).toBe(promise);
  expect(promiseRound(promise, 3, { ...leader, process: leader.process + 1 })).toBeUndefined();
  expect(promiseRound(promise, 3, { ...leader, store: 8 })).toBeUndefined();
  expect(promiseRound(promise, 2, leader)).toBeUndefined();
});

test('does not promise a ballot that it has already seen in a call', () => {
  const met = withRound(noPromise, 4);
  expect(met).toEqual({ round: 4, leader: undefined, floor: 0 });
  expect(promiseRound(met, 4, leader)).toBeUndefined();
  expect(withRound(met, 4)).toBe(met);
  expect(withRound(met, 1)).toBe(met);
});

test('the revision floor never decreases', () => {
  const raised = withFloor(noPromise, 100);
  expect(raised.floor).toBe(100);
  expect(withFloor(raised, 99)).toBe(raised);
  expect(promiseRound(raised, 1, leader)?.floor).toBe(100);
});

test('the encoding of a promise is stable', () => {
  const promise = { round: 3, leader, floor: 2 ** 32 };
  const bytes = encodePromise(promise);
  expect(toHex(bytes)).toBe('010300000000000000070000000000000000401e18240a06000000000001000000');
  expect(decodePromise(bytes)).toEqual(promise);
  expect(decodePromise(encodePromise(noPromise))).toEqual(noPromise);
  expect(() => decodePromise(bytes.subarray(1))).toThrow(MalformedError);
  expect(() => decodePromise(Uint8Array.of(...bytes, 0))).toThrow(MalformedError);
});
