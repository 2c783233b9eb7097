import { expect, test } from 'vitest';
import { stampOf } from '../../src/core/cluster-map/stamp.ts';
import { type LockRejection, type LockTenure, lockOrder, oneLockHolder } from './one-lock-holder.ts';

const first = { client: 'a', token: 5, fromMs: 0, untilMs: 100, freeByMs: 110 };
const second = { client: 'b', token: 6, fromMs: 100, untilMs: 200, freeByMs: 210 };

const check = (tenures: LockTenure[], rejections: LockRejection[] = [], mayBeLate = false) =>
  oneLockHolder({ bucket: 'locks', key: 'k', tenures, rejections }, () => mayBeLate).map(
    ({ message }) => message,
  );

test('holders that follow each other pass, even if one learns of its lock too late to use it', () => {
  const late = { ...first, client: 'c', token: 4, fromMs: 150 };
  expect(check([second, first, late], [{ token: 5, atMs: 1_110 }])).toEqual([]);
});

test('overlapping holders, a repeated token and a lock that never expires are reported', () => {
  expect(check([first, { ...second, fromMs: 99 }])).toEqual(['b got the lock, but a holds it until 100 ms']);
  expect(check([first, { ...second, token: 5 }])).toEqual(['b got token 5 after a had token 5']);
  expect(check([first], [{ token: 5, atMs: 1_111 }], true)).toEqual([]);
  expect(check([first], [{ token: 5, atMs: 1_111 }])).toEqual([
    'the lock of a should have expired by 110 ms, but is still held',
  ]);
});

const overtaken = ['b got the lock before c, which had asked earlier'];

test.each<[string, Partial<LockTenure>, Partial<LockTenure>, string[]]>([
  ['a later waiter', {}, {}, overtaken],
  ['an earlier waiter', { askedMs: 5 }, {}, []],
  ['a poller', { askedMs: undefined }, {}, []],
  ['a later waiter under a new leader', { token: stampOf(2, 1) }, { token: stampOf(2, 2) }, []],
  ['a later waiter before the leader changes', {}, { token: stampOf(2, 1) }, overtaken],
  ['a later waiter while it is cut off', {}, { waits: [{ node: 'cut', fromMs: 10 }] }, []],
  ['a later waiter while another node is cut off', {}, { waits: [{ node: 'n1', fromMs: 10 }] }, overtaken],
  ['a later waiter just after it is cut off', {}, { waits: [{ node: 'cut', fromMs: 2_900 }] }, overtaken],
])('a waiter is passed by %s', (_, passing, passed, expected) => {
  const tenures = [
    first,
    { ...second, fromMs: 3_000, askedMs: 20, ...passing },
    { ...second, client: 'c', token: 7, fromMs: 4_000, askedMs: 9, queuedMs: 10, ...passed },
  ];
  expect(
    lockOrder({ bucket: 'locks', key: 'k', tenures, rejections: [] }, ({ node }) => node === 'cut').map(
      ({ message }) => message,
    ),
  ).toEqual(expected);
});
