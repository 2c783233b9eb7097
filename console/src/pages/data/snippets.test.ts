import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { bytesOf } from '../../text/bytes.ts';
import { snippet, type Tool } from './snippets.ts';

const connection = { origin: 'http://db:7600', endpoint: 'db:7400', needsToken: true, program: 'kindred' };
const binary = Uint8Array.of(0, 0xff);

function text(tool: Tool, key: Uint8Array, group?: Uint8Array): string | undefined {
  return snippet(tool, { bucket: 'b', key, group }, connection);
}

/** Returns the words that a shell would pass to the command, without running it. */
function words(command: string | undefined): string[] {
  const env = { PATH: process.env['PATH'], KINDRED_TOKEN: 'secret' };
  return execFileSync('sh', ['-c', `printf '%s\\n' ${command}`], { env, encoding: 'utf8' })
    .trimEnd()
    .split('\n');
}

test('a shell passes any key to the CLI unchanged', { tags: 'gate' }, () => {
  const key = '-it\'s "$HOME" `a` \\ *é';
  expect(words(text('CLI', bytesOf(key))).slice(-2)).toEqual(['--', key]);
  expect(words(text('CLI', binary, bytesOf('g'))).slice(-4)).toEqual(['--group', '67', '--hex', '00ff']);
});

test('curl gets a URL that it cannot normalize or expand', { tags: 'gate' }, () => {
  expect(words(text('curl', bytesOf('a//[b] +'), binary))).toEqual([
    'curl',
    '-H',
    'Authorization: Bearer secret',
    'http://db:7600/v1/buckets/b/keys/a//%5Bb%5D%20%2B?group=%00%FF',
  ]);
  expect(text('curl', bytesOf('..'), bytesOf('g'))).toContain('/keys/2e2e?encoding=hex&group=67');
});

test('grpcurl names a key in a group', { tags: 'gate' }, () => {
  expect(words(text('grpcurl', binary, bytesOf('g')))).toContain(
    '{"key":{"bucket":"b","group":"Zw==","groupKey":"AP8="}}',
  );
});

test.for([
  ['TypeScript', 'Buffer.from("00ff", "hex")'],
  ['Python', 'b"\\x00\\xff"'],
  ['Go', '"\\x00\\xff"'],
  ['Java', 'java.util.HexFormat.of().parseHex("00ff")'],
  ['Rust', 'b"\\x00\\xff"'],
] as const)('writes text keys, binary keys and groups in %s', ([tool, literal]) => {
  expect(text(tool, bytesOf('a"\\é'), bytesOf('g/1'))).toContain('"b/g/1", "a\\"\\\\é")');
  expect(text(tool, binary)).toContain(`"b", ${literal})`);
  expect(text(tool, binary, binary)).toBeUndefined();
});
