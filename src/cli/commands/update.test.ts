import { expect, test } from 'vitest';
import { bytes, CONTEXT, CONTEXT_TEXT, useScriptedNode } from '../../../test/support/fakes/scripted-node.ts';

const { node, run } = useScriptedNode();

test('update sends all changes together, and prints the new value', async () => {
  const flags = [
    '--count',
    '-2',
    '--at-least',
    '+7',
    '--flag',
    'off',
    '--assign',
    'x',
    '--add',
    'a',
    '--add',
    'b',
  ];
  const more = ['--drop', 'c', '--once-add', 'd', '--field', 'pages', '--field', 'home', '--ttl', '1h'];
  const result = await run(['update', 'k', ...flags, ...more, '-c', CONTEXT_TEXT]);
  expect([result.code, result.out]).toEqual([0, 'count 3\ntags set "red"\n']);
  const [request] = node.asked.updates;
  expect(request).toMatchObject({ context: CONTEXT, ttl: { seconds: 3600 }, options: { retry: false } });
  expect(request?.changes.every(({ path }) => path.join('/') === 'pages/home')).toBe(true);
  expect(request?.changes.map(({ change }) => change)).toMatchObject([
    { $case: 'count', value: '-2' },
    { $case: 'atLeast', value: '7' },
    { $case: 'flag', value: false },
    { $case: 'assign', value: { data: bytes('x') } },
    { $case: 'set', value: { add: [bytes('a'), bytes('b')], remove: [bytes('c')] } },
    { $case: 'onceSet', value: { add: [bytes('d')], remove: [] } },
  ]);
});

test('update removes a field before it applies the other changes', async () => {
  await run(['update', 'k', '--field', 'tags', '--remove', '--add', 'a']);
  expect(node.asked.updates[0]?.changes.map(({ change }) => change?.$case)).toEqual(['remove', 'set']);
});

test('an update with --request-id is marked as a retry, and --json prints all fields', async () => {
  const id = '00112233445566778899aabbccddeeff';
  const result = await run(['update', 'k', '--count', '1', '--request-id', id, '--json']);
  expect(result.json()).toMatchObject({
    value: { count: '3', fields: { tags: { set: [{ text: 'red' }] } } },
    context: CONTEXT_TEXT,
    requestId: id,
  });
  expect(node.asked.updates[0]?.options?.retry).toBe(true);
});

test.each([
  [[], 'specify a change'],
  [['--count', '1.5'], '--count is "1.5"'],
  [['--count-up', 'x'], '--count-up is "x"'],
  [['--count', '9223372036854775808'], 'to 9223372036854775807'],
  [['--at-least', '-9223372036854775809'], 'from -9223372036854775808'],
  [['--at-most', '1'.repeat(30)], '--at-most is'],
  [['--count-up', '-1'], 'from 0 to 18446744073709551615'],
  [['--count-up', '18446744073709551616'], 'from 0 to 18446744073709551615'],
  [['--flag', 'true'], 'on or off'],
])('update rejects %j', async (flags, problem) => {
  const result = await run(['update', 'k', ...flags]);
  expect([result.code, result.err]).toEqual([2, expect.stringContaining(problem)]);
  expect(node.asked.updates).toEqual([]);
});
