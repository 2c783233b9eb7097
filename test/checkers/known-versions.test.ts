import { expect, test } from 'vitest';
import { checkRun } from './all-checkers.ts';
import { done, HandMadeHistory, seen } from './hand-made-history.ts';

const checkersOf = (history: HandMadeHistory) => checkRun(history.run()).map(({ checker }) => checker);
const final = { final: true, level: 'all' } as const;

test.each([
  ['ended before the put', 5, done(undefined, seen('')), ['acknowledged-not-lost']],
  ['overlapped the put', 12, done(undefined, seen('')), []],
  ['has an unknown outcome', 5, undefined, []],
])('a value reads as absent after a touch with a TTL that %s', (_, returnedMs, outcome, expected) => {
  const history = new HandMadeHistory()
    .touch(0, returnedMs, undefined, { ttlMs: 50, ...(outcome && { outcome }) })
    .put('v1', 10, 15, 'a1')
    .witness({ dot: 'a1', value: 'v1' }, 12)
    .read(1_100, 1_105, 'a1', [], final);
  expect(checkersOf(history)).toEqual(expected);
});

/** A touch of `v1` gets the dot `a2`. */
function touched(): HandMadeHistory {
  return new HandMadeHistory().put('v1', 0, 5, 'a1').touch(10, 15, 'a2', { context: seen('a1') });
}

test('a touch without a TTL does not explain a missing value', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .touch(10, 15, undefined, { outcome: done(undefined, seen('a2')) })
    .read(1_100, 1_105, 'a2', [], final);
  expect(checkersOf(history)).toContain('acknowledged-not-lost');
});

test('a touch must not create a version', () => {
  const copied = touched().read(20, 25, 'a2', [{ dot: 'a2', clock: 'a1', value: 'v1' }]);
  expect(checkersOf(copied)).toEqual(['dot-names-one-value']);
});

test('a quorum read must reflect an earlier touch', () => {
  const read = (context: string) => touched().read(20, 25, context, [{ dot: 'a1', value: 'v1' }]);
  expect(checkersOf(read('a2'))).toEqual([]);
  expect(checkersOf(read('a1'))).toEqual(['quorum-reads-never-go-back']);
});
