import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { useScriptedNode } from '../../test/support/fakes/scripted-node.ts';
import { ConsistencyLevel } from '../gen/kindred/v1/types.ts';
import { corruptArgument } from '../toolkit/output/argument-text.ts';

const { node, run } = useScriptedNode();

const wrongUsage: [string[], RegExp][] = [
  [['get'], /missing required argument 'key'/],
  [['get', ''], /KEY is empty/],
  [['got', 'k'], /unknown command 'got'/],
  [['get', 'k', '--level', 'any'], /argument 'any' is invalid/],
  [['get', 'k', '--level', 'one', '--replicas', '1'], /cannot be used with/],
  [['get', 'k', '--replicas', '0'], /whole number of at least 1/],
  [['get', 'k', '--timeout', '5'], /must be a number with a unit/],
  [['get', 'k', '-e', 'host'], /endpoint "host" must be host:port/],
  [['get', 'k', '-e', 'host:70000'], /must be host:port/],
  [['get', 'k', '--min-context', '!'], /--min-context is not base64/],
  [['put', 'k', 'v', '-f', '/dev/null'], /VALUE and --file cannot be used together/],
  [['put', 'k', '-f', '/nowhere/x'], /--file: ENOENT/],
  [['put', 'k', 'v', '-c', ''], /--context is empty/],
  [['touch', 'k', '--never', '-c', ''], /--context is empty/],
  [['get', 'k', '--min-context', ''], /--min-context is empty/],
  [['put', 'k', 'v', '--request-id', 'abc'], /must be 32 hex digits/],
  [['put', 'k', 'v', '--metadata', 'x'], /must be name=value/],
  [['put', 'k', 'v', '--ttl', '1s', '--keep-ttl'], /cannot be used together/],
  [['touch', 'k'], /exactly one of --ttl and --never/],
  [['lock', 'a', '--attach', 'a=1', '--', 'true'], /--attach "a" is the lock itself/],
  [['lock', 'a', '--attach', 'x=1', '--attach', 'x=2', '--', 'true'], /--attach has the key "x" twice/],
  [['bench', '--level', 'any'], /--level any is for writes only/],
  [['dev', '--nodes', '51'], /at most 50/],
  [['get', 'k', '--timeout', '30d'], /at most 1h/],
  [['put', 'k', 'v', '--timeout', '400d'], /at most 1h/],
  [['bench', '--duration', '30d'], /--duration must be at most 1h/],
  [['status', '--watch', '30d'], /at most 24d/],
  [['keys', 'cart-*'], /kindred scan --prefix PREFIX/],
  [['get', '--prefix', 'prod/'], /kindred scan --prefix PREFIX --values/],
  [['get', 'k', '--rev', '3'], /use --at/],
  [['put', 'k', 'v', '--prev-kv'], /use --return-previous/],
  [['history', '--prefix', 'prod/'], /belongs to one key/],
  [['put', 'k', 'v', '-b', 'config/'], /must be BUCKET or BUCKET\/GROUP/],
  [['put', 'k', 'v', '-b', 'config/a', '--group', 'b'], /already names the group "a"/],
  [['ls', 'a/', '--prefix', 'b/'], /omit --prefix/],
  [['set', 'k', 'two', 'words'], /Put quotes around/],
  [['constructor'], /unknown command/],
  [['put', 'k'], /VALUE is missing: pass it as an argument, with --file PATH, or as -/],
];

test.each(wrongUsage)('a usage error exits with code 2 and sends nothing: %j', async (args, message) => {
  const result = await run(args);
  expect(result.code).toBe(2);
  expect(result.err).toMatch(message);
  expect([node.asked.gets, node.asked.puts].flat()).toEqual([]);
});

test('reports a parse error as JSON with --json', async () => {
  const result = await run(['get', 'k', '--json', '--nonsense']);
  expect(result.code).toBe(2);
  expect(result.json()).toEqual({
    error: { message: "unknown option '--nonsense'", code: 'USAGE', outcome: 'not-applied' },
  });
  expect((await run(['get', '--nonsense', '--', '--json'])).out).toBe('');
});

test('aliases run the commands that they stand for', async () => {
  node.responses.scan = () => [{ done: true }];
  for (const args of [['set', 'k', 'v'], ['del', 'k'], ['ls'], ['keys']])
    expect((await run(args)).code).toBe(0);
  expect([node.asked.puts, node.asked.deletes, node.asked.scans].map(({ length }) => length)).toEqual([
    1, 1, 2,
  ]);
  expect((await run(['bucket', 'list'])).out).toContain('carts');
  expect((await run(['version'])).out).toBe('1.2.3\n');
});

test('version, help and completion', async () => {
  expect(await run(['--version'])).toMatchObject({ code: 0, out: '1.2.3\n' });
  const help = await run(['--help']);
  expect(help.code).toBe(0);
  for (const name of [
    'server',
    'dev',
    'get',
    'put',
    'delete',
    'touch',
    'resolve',
    'inspect',
    'locate',
    'status',
    'bench',
    'completion',
  ]) {
    expect(help.out).toContain(`\n  ${name} `);
  }
  expect(help.out).toContain('3  the outcome of the write is unknown');
  expect((await run([])).code).toBe(2);
});

test('rejects an argument that is not valid UTF-8', async () => {
  const cafe = 'caf\ufffd';
  for (const args of [
    ['get', cafe],
    ['put', cafe, 'v'],
    ['put', 'k', cafe],
    ['put', 'k', '--file', cafe],
    ['delete', 'k', '--bucket', cafe],
    ['server', '--data', cafe],
  ]) {
    const { code, err } = await run(args);
    expect([args, code, err]).toEqual([args, 2, expect.stringContaining(`"${cafe}" is not valid UTF-8`)]);
  }
  expect((await run(['get', cafe, '--json'])).json()).toMatchObject({ error: { code: 'USAGE' } });
  expect([node.asked.gets, node.asked.puts, node.asked.deletes].flat()).toEqual([]);
  // A literal U+FFFD is valid text.
  const commandLine = (bytes: Uint8Array) => corruptArgument(['put', cafe], () => bytes);
  expect(commandLine(Buffer.from(`node\0main.ts\0put\0${cafe}\0`))).toBeUndefined();
  expect(commandLine(Buffer.from('node\0main.ts\0put\0caf\xe9\0', 'latin1'))).toBe(cafe);
});

test('explains how to pass a value that starts with a dash', async () => {
  const certificate = `-----BEGIN CERTIFICATE-----\n${'A'.repeat(2000)}`;
  const { code, err } = await run(['put', 'k', certificate]);
  expect(code).toBe(2);
  expect(err).toContain(
    'that starts with -: kindred put [options] -- KEY VALUE, or pass the value with --file',
  );
  expect(err.length).toBeLessThan(400);
  expect((await run(['put', '--', 'k', certificate])).code).toBe(0);
  expect((await run(['get', '-key'])).err).toContain('kindred get [options] -- KEY\n');
  for (const args of [
    ['get', 'k', '--lvel', 'one'],
    ['put', 'k', 'v', '--ttl'],
  ])
    expect((await run(args)).err).not.toContain('starts with -');
});

test.each(['bash', 'zsh', 'fish', 'powershell'])(
  'the completion of %s can be loaded again',
  async (shell) => {
    const { code, out } = await run(['completion', shell]);
    expect([code, out]).toEqual([0, expect.stringMatching(/kindred\W+complete\W+--/)]);
    expect(out).not.toMatch(/^(readonly|typeset -r|declare -r) /m);
  },
);

test('bash loads its completion twice', { tags: 'gate' }, async () => {
  const { out } = await run(['completion', 'bash']);
  const twice = spawnSync('bash', ['-c', 'eval "$0"; eval "$0"', out], { encoding: 'utf8' });
  expect([twice.status, twice.stdout, twice.stderr]).toEqual([0, '', '']);
});

test('accepts levels in the spelling of the API', async () => {
  await run(['get', 'k', '--level', 'LOCAL_QUORUM']);
  expect(node.asked.gets[0]?.options?.strength).toEqual({
    $case: 'consistency',
    value: ConsistencyLevel.CONSISTENCY_LEVEL_LOCAL_QUORUM,
  });
  expect((await run(['get', 'k', '--level', 'quroum'])).err).toContain('Allowed choices are one, two');
});
