import { expect, test } from 'vitest';
import { promptWords } from './dev-prompt.ts';

test.each([
  ['  put  a b ', ['put', 'a', 'b']],
  [`put "a b" 'c "d"'`, ['put', 'a b', 'c "d"']],
  ['put a ""', ['put', 'a', '']],
  [String.raw`put a "1\n\"2\" C:\x"`, ['put', 'a', '1\n"2" C:\\x']],
  [`put ann's {"name":"Ann"}`, ['put', "ann's", '{"name":"Ann"}']],
  ['npx kindred get kindred', ['get', 'kindred']],
  ['', []],
])('%s', (line, words) => {
  expect(promptWords(line)).toEqual(words);
});

test.each(['put a "b c', `put a 'b'c`])('an unclosed quote is rejected: %s', (line) => {
  expect(() => promptWords(line)).toThrow(/needs a closing/);
});
