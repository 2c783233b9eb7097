import fc from 'fast-check';
import { expect, test } from 'vitest';
import { draftMerge, lossesOf, mergeProblem, type TextSibling, textToStore } from './sibling-merge.ts';

function siblingsOf(texts: readonly string[], contentType = ''): TextSibling[] {
  return texts.map((text, index) => ({ number: index + 1, text, contentType }));
}

test.for([
  ['{"items":["eggs"]}', '{"items":["bread"]}', '{"items":["eggs","bread"]}'],
  ['{"a":{"x":1},"e":[]}', '{"a":{"y":null},"o":{}}', '{"a":{"x":1,"y":null},"e":[],"o":{}}'],
  ['[9007199254740993]', '[9007199254740992,1e999]', '[9007199254740993,9007199254740992,1e999]'],
  ['[0,0,1]', '[0,10]', '[0,0,1,10]'],
  ['[{"a":1.0,"b":"\\u00e9"}]', '[{"b":"é","a":1}]', '[{"b":"é","a":1}]'],
  ['{"__proto__":1}', '{"2":"],\\"","1":0}', '{"__proto__":1,"2":"],\\"","1":0}'],
  ['[\n1]', '[2]', '[\n  1,\n  2\n]\n'],
  ['1', '2', '1\n2'],
  ['a:\n on\n\nb:\n on\n', 'a:\n on\n\nb:\n on\n\nc:\n on\n', 'a:\n on\n\nb:\n on\n\nc:\n on\n'],
  ['a\r\nb', 'a\r\nb\r\nc', 'a\r\nb\r\nc'],
  ['', 'a\n', 'a\n'],
] as const)('merges %j and %j without a loss', ([first, second, expected]) => {
  const siblings = siblingsOf([first, second]);
  expect(textToStore(draftMerge(siblings).text, siblings)).toBe(expected);
  expect([lossesOf(first, expected), lossesOf(second, expected)]).toEqual([[], []]);
});

test('marks a field that has different values, and accepts the draft only when one is left', () => {
  const siblings = siblingsOf(['{"n":1,"z":0}', '{"n":2}', '{"n":2}']);
  const { text } = draftMerge(siblings);
  expect(text).toBe('{\n<<<<<<< [1] n\n  "n": 1,\n<<<<<<< [3] n\n  "n": 2,\n>>>>>>>\n  "z": 0\n}\n');
  expect(mergeProblem(text, siblings)).toContain('conflict markers');
  expect(mergeProblem(text.replace(/^[<>].*\n/gm, ''), siblings)).toContain('the field "n" appears twice');
  expect(mergeProblem('{"n":2,}', siblings)).toContain('not valid JSON');
  expect(mergeProblem('{"n":2}', siblings)).toBeUndefined();
});

test.for([
  ['another type', '[]'],
  ['plain text', 'milk'],
  ['a repeated name', '{"a":1,"a":2}'],
  ['deep nesting', `${'{"a":'.repeat(20_000)}1${'}'.repeat(20_000)}`],
] as const)('the whole value conflicts if a sibling has %s', ([, text]) => {
  expect(draftMerge(siblingsOf(['{}', text])).conflicts).toMatchObject([{ name: 'the whole value' }]);
});

test('the content type decides whether numbers and single lines are JSON', () => {
  expect(draftMerge(siblingsOf(['1', '2'], 'application/json')).conflicts).toHaveLength(1);
  expect(draftMerge(siblingsOf(['[1]\n', '[2]\n'], 'application/x-ndjson')).text).toBe('[1]\n[2]\n');
});

test.for(['{"n":NaN}', '\ufeff{"n":0}'])('malformed JSON such as %j is not merged by line', (text) => {
  const siblings = siblingsOf([text, text.replace('n', 'm')], 'application/json');
  expect(draftMerge(siblings).conflicts).toMatchObject([{ name: 'the whole value' }]);
});

test('lists the fields, items and lines that a result lacks', () => {
  expect(lossesOf('{"a":{"b c":1,"d":[1,2,2]},"e":{}}', '{"a":{"b c":3,"d":[2,1]}}')).toEqual([
    'a."b c": 1',
    'a.d: 2',
    'e: {}',
  ]);
  expect(lossesOf('milk\r\neggs\r\n', 'milk\ntea')).toEqual(['eggs']);
});

test('a sibling that wins every conflict loses nothing, and the other loses exactly those fields', () => {
  const document = fc
    .dictionary(fc.constantFrom('a', 'b', ''), fc.jsonValue({ maxDepth: 3 }))
    .map((json) => JSON.stringify(json));
  fc.assert(
    fc.property(document, document, (first, second) => {
      const { text, conflicts } = draftMerge(siblingsOf([first, second]));
      const result = conflicts.reduce(
        (draft, { marked, choices }) => draft.replace(marked, () => choices[0]?.text ?? ''),
        text,
      );
      expect(lossesOf(first, result)).toEqual([]);
      expect(lossesOf(second, result)).toHaveLength(conflicts.length);
    }),
  );
});
