import { expect, test } from 'vitest';
import { stampOf } from '../../src/core/cluster-map/stamp.ts';
import { type LockRejection, type LockTenure, lockOrder, oneLockHolder } from './one-lock-holder.ts';

const first = { client: 'a', token: 5, fromMs: 0, untilMs: 100, freeByMs: 110 };
const second = { client: 'b', token: 6, fromMs: 100, untilMs: 200, freeByMs: 210 };

const check = (tenures: LockTenure[], rejections: LockRejection[] = []) =>
  oneLockHolder({ bucket: 'locks', key: 'k', tenures, rejections }, 50).map(({ message }) => message);

test('holders that follow each other pass, even if one learns of its lock too late to use it', () => {
  const late = { ...first, client: 'c', token: 4, fromMs: 150 };
  expect(check([second, first, late], [{ token: 5, atMs: 160 }])).toEqual([]);
});

test('overlapping holders, a repeated token and a lock that never expires are reported', () => {
  expect(check([first, { ...second, fromMs: 99 }])).toEqual(['b got the lock, but a holds it until 100 ms']);
  expect(check([first, { ...second, token: 5 }])).toEqual(['b got token 5 after a had token 5']);
  expect(check([first], [{ token: 5, atMs: 161 }])).toEqual([
    'the lock of a should have expired by 110 ms, but is still held',
  ]);
});

test.each([
  ['a later waiter', 20, 7, ['b got the lock before c, which had asked earlier']],
  ['an earlier waiter', 5, 7, []],
  ['a poller', undefined, 7, []],
  ['a later waiter while the leader changes', 20, stampOf(2, 1), []],
])('a waiter is passed by %s', (_, askedMs, token, expected) => {
  const passed = { client: 'c', token, fromMs: 200, untilMs: 300, freeByMs: 310, askedMs: 9, queuedMs: 10 };
  const tenures = [first, { ...second, askedMs }, passed];
  expect(
    lockOrder({ bucket: 'locks', key: 'k', tenures, rejections: [] }).map(({ message }) => message),
  ).toEqual(expected);
});
