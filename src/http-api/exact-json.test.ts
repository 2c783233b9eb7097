import { expect, test } from 'vitest';
import { duplicatesIn, parseExactly } from './exact-json.ts';

test.for([
  ['[8999999999999999]', [8999999999999999]],
  ['[9007199254740993]', [2n ** 53n + 1n]],
  ['[10000000000000001]', [10n ** 16n + 1n]],
  ['[1000000000000001E3]', [10n ** 18n + 1000n]],
  ['[1000000000000000.01]', [Number.NaN]],
] as const)('%s is parsed without rounding', ([text, expected]) => {
  expect(parseExactly(text)).toEqual(expected);
});

test('a duplicate member is found however it is escaped', () => {
  const json = Buffer.from('{"é": "\\\\", "b": [{"é": 1}, {"é": 1}], "\\u00e9" : 2}');
  expect(duplicatesIn(json)).toEqual([{ name: 'é', earlier: '"\\\\"', later: '2' }]);
});
