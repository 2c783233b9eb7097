import { execFileSync } from 'node:child_process';
import { Status } from 'nice-grpc';
import { expect, test } from 'vitest';
import {
  bytes,
  failureOf,
  found,
  useScriptedNode,
  versionOf,
} from '../../../test/support/fakes/scripted-node.ts';
import { shellWord } from '../../core/shell-words.ts';
import { lineFormatter } from '../../dev/merged-log.ts';
import { GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import { Version } from '../../gen/kindred/v1/types.ts';
import { createLogger } from '../../observe/log.ts';
import { colorsOf } from './colors.ts';

const { node, run } = useScriptedNode();

const controls = 'a\u001b[31m\r\u009b2J\u202e';
const escaped = 'a\\u001b[31m\\u000d\\u009b2J\\u202e';
const long = `https://example.com/${'x'.repeat(2000)}/end`;

test.each([true, false])('errors escape control characters (terminal: %s)', async (terminal) => {
  node.failure = failureOf(Status.FAILED_PRECONDITION, `held by ${controls}`, {});
  expect((await run(['get', 'k'], { terminal })).err).toContain(`held by ${escaped}`);
  expect((await run([controls], { terminal })).err).toContain(escaped);
});

test('a pipe receives the exact value, and JSON output parses to the same text', async () => {
  node.responses.get = () => found(controls);
  expect((await run(['get', 'k'])).out).toBe(controls);
  const result = await run(['get', 'k', '--json']);
  expect(result.out).toContain('\\u009b2J\\u202e');
  expect(result.json()).toMatchObject({ versions: [{ value: { text: controls } }] });
});

test.each(['pretty', 'json'] as const)('%s logs escape control characters', (format) => {
  let text = '';
  const target = { write: (line: string) => (text += line) };
  const log = createLogger({ level: 'info', format }, { node: 'n1', target });
  log.warn({ name: controls, error: new Error(controls) }, controls);
  const colors = colorsOf({ outIsTerminal: false, environment: {} });
  for (const shown of [text, lineFormatter('n1', { index: 0, width: 2, colors })(text)]) {
    expect(shown).toContain('u009b');
    for (const character of '\u001b\r\u009b\u202e') expect(shown).not.toContain(character);
  }
});

test('a suggested command passes control characters to the shell without printing them', {
  tags: 'gate',
}, () => {
  const word = `${controls}'\\ü`;
  expect(shellWord(word)).toMatch(/^[ -~]+$/);
  expect(execFileSync('bash', ['-c', `printf %s ${shellWord(word)}`], { encoding: 'utf8' })).toBe(word);
});

const plain = versionOf(long, { replica: 1, counter: 1 });
const merged = (value: object): Version => Version.create({ body: { $case: 'merged', value } });

test.each([
  ['a set member', [merged({ set: { members: [bytes(long)] } })]],
  ['an assigned value', [merged({ fields: { url: { assign: { data: bytes(long) } } } })]],
  ['a plain value', [plain]],
  ['a sibling', [plain, versionOf('short', { replica: 2, counter: 1 })]],
])('%s is not truncated in a pipe', async (_, versions) => {
  const state = versions.length > 1 ? GetResponse_State.STATE_CONFLICT : GetResponse_State.STATE_FOUND;
  const key = { bucket: 'default', key: bytes('k') };
  node.responses.get = () => ({ state, versions });
  node.responses.scan = () => [{ rows: [{ key, result: { state, versions } }], done: true }];
  for (const args of [
    ['get', 'k'],
    ['scan', '--values'],
  ])
    expect((await run(args)).out, args[0]).toContain(long);
  expect((await run(['scan', '--values'], { terminal: true })).out).toContain('… (2024 bytes)');
});

test('scan prints JSON values as JSON, on one line', async () => {
  const values = ['{\r\n  "name": "Ann",\n  "id": 9007199254740993\n}\n', '{"broken"', '"quoted"'];
  const versions = values.map((text, counter) => versionOf(text, { replica: 1, counter }));
  node.responses.scan = () => [{ rows: [{ key: { key: bytes('k') }, result: { versions } }], done: true }];
  expect((await run(['scan', '--values'])).out).toBe(
    '"k": { "name": "Ann", "id": 9007199254740993 } | "{\\"broken\\"" | "\\"quoted\\""\n',
  );
});

test('get --verbose starts on a new line, and prints the content type and metadata', async () => {
  const value = { data: bytes('v'), contentType: 'text/plain', metadata: { owner: 'ann' } };
  node.responses.get = () => ({ ...found('v'), versions: [{ ...plain, body: { $case: 'value', value } }] });
  const { out, err } = await run(['get', 'k', '--verbose']);
  expect(out).toBe('v');
  expect(err).toMatch(/^\ntype {5}text\/plain\nmetadata owner="ann"\ndot /);
});

test("get --verbose doesn't let a content type or a metadata name pass for another field", async () => {
  const value = {
    data: bytes('v'),
    contentType: 'text/plain\nrevision 7',
    metadata: { 'a\nexpires  never': 'x', 'owner="ann" b': 'y' },
  };
  node.responses.get = () => ({ ...found('v'), versions: [{ ...plain, body: { $case: 'value', value } }] });
  const { err } = await run(['get', 'k', '--verbose']);
  expect(err.split('\n').slice(1, 4)).toEqual([
    'type     "text/plain\\nrevision 7"',
    'metadata "a\\nexpires  never"="x"',
    'metadata "owner=\\"ann\\" b"="y"',
  ]);
});
