import { expect, test } from 'vitest';
import { differences } from './matching.ts';
import type { Json } from './template.ts';

test.for<[string, Json, Json | undefined, boolean]>([
  ['equal fields', { a: 1 }, { a: 1, b: 2 }, true],
  ['another', { a: 1 }, { a: 2 }, false],
  ['a default that is not sent', { a: '', b: 0, c: false, d: [] }, {}, true],
  ['an object is not a default', { ok: {} }, { error: {} }, false],
  ['a list of another length', [1, 2], [1, 2, 3], false],
  ['any', { $any: true }, 0, true],
  ['any, with a missing value', { $any: true }, undefined, false],
  ['absent', { $absent: true }, undefined, true],
  ['absent as empty', { $absent: true }, {}, true],
  ['absent, with a value', { $absent: true }, 'x', false],
  ['one of', { $oneOf: ['a', 'b'] }, 'b', true],
  ['none of', { $oneOf: ['a', 'b'] }, 'c', false],
  ['not', { $not: { a: 1 } }, { a: 2 }, true],
  ['not, with a match', { $not: { a: 1 } }, { a: 1 }, false],
  ['at least', { $atLeast: 2 }, 2, true],
  ['at least, with a smaller number', { $atLeast: 2 }, 1, false],
  ['at most', { $atMost: 2 }, 3, false],
  ['length', { $length: 2 }, [1, 2], true],
  ['pattern', { $pattern: '^a+$' }, 'aaa', true],
  ['pattern, with no match', { $pattern: '^a+$' }, 'aab', false],
  ['in any order', { $unordered: [{ a: 1 }, { a: 2 }] }, [{ a: 2 }, { a: 1 }], true],
  ['in any order, with a duplicate', { $unordered: [{ a: 1 }, { a: 1 }] }, [{ a: 2 }, { a: 1 }], false],
  ['each', { $each: { a: 1 } }, [{ a: 1 }, { a: 2 }], false],
  ['at', { $at: { 1: 'b' } }, ['a', 'b'], true],
  ['at, with the item elsewhere', { $at: { 1: 'b' } }, ['b', 'a'], false],
  ['count', { $count: 1, of: { a: 1 } }, [{ a: 1 }, { a: 2 }], true],
  ['count, with too many matches', { $count: 1, of: { a: 1 } }, [{ a: 1 }, { a: 1 }], false],
])('%s', ([, expected, found, isMatch]) => {
  expect(differences(expected, found).length === 0).toBe(isMatch);
});

test('a difference reports its path and both values', () => {
  expect(differences({ ok: { versions: [{ data: 'x' }] } }, { ok: { versions: [{ data: 'y' }] } })).toEqual([
    'answer.ok.versions[0].data is "y", expected "x"',
  ]);
});

test('rejects an unknown matcher', () => {
  expect(() => differences({ $atleast: 1 }, 1)).toThrow('unknown matcher');
});
