import { expect, test } from 'vitest';
import { bytes, found, useScriptedNode } from '../../../test/support/fakes/scripted-node.ts';
import { ScanRequest_Content as Content } from '../../gen/kindred/v1/kv.ts';

const { node, run } = useScriptedNode();

const row = (key: string, result?: object): object => ({
  key: { bucket: 'default', key: bytes(key) },
  result,
});

test('scan prints one key per line, and resumes after the last message if a node ends the stream', async () => {
  node.responses.scan = ({ resumeToken }) =>
    resumeToken.length === 0
      ? [{ rows: [row('a'), row('b\n')], resumeToken: bytes('first') }]
      : [{ rows: [row('c')], resumeToken: bytes('end'), done: true }];
  const result = await run(['scan', '--prefix', 'x/', '--start', 'x/1', '--end', 'x/9', '-b', 'shop']);
  expect([result.code, result.out]).toEqual([0, 'a\n"b\\n"\nc\n']);
  expect(result.err).toContain('1 key is quoted');
  expect(node.asked.scans.map(({ resumeToken }) => Buffer.from(resumeToken).toString())).toEqual([
    '',
    'first',
  ]);
  expect(node.asked.scans[0]).toMatchObject({
    range: { bucket: 'shop', prefix: bytes('x/'), start: bytes('x/1'), end: bytes('x/9') },
    content: Content.CONTENT_KEYS,
  });
});

test('scan prints the group before each key, except with --group', async () => {
  const key = { bucket: 'default', group: bytes('g'), groupKey: bytes('k') };
  const rows = [{ key }, row('k'), row('g k')];
  node.responses.scan = () => [{ rows, resumeToken: bytes('end'), done: true }];
  expect((await run(['scan'])).out).toBe('g\tk\nk\ng k\n');
  expect((await run(['scan', '--hex'])).out).toBe('67\t6b\n6b\n67206b\n');
  node.responses.scan = () => [
    { rows: [{ key, result: found('red') }], resumeToken: bytes('end'), done: true },
  ];
  expect((await run(['scan', '--values'])).out).toBe('"g" "k": "red"\n');
  expect((await run(['scan', '--values', '--group', 'g'])).out).toBe('"k": "red"\n');
});

test('scan --limit stops at the limit, and prints how to resume', async () => {
  node.responses.scan = () => [{ rows: [row('a'), row('b')], resumeToken: bytes('xxx') }];
  const result = await run(['scan', '--limit', '2', '--values', '--hex', '--prefix', '61']);
  expect(result.code).toBe(0);
  expect(result.err).toMatch(
    /To resume: kindred scan --prefix 61 --limit 2 --values --hex .*--resume eHh4\n/,
  );
  expect(node.asked.scans).toMatchObject([{ limit: 2, content: Content.CONTENT_VERSIONS }]);
});

test('scan --reverse requests reverse order, and so does the command that resumes it', async () => {
  node.responses.scan = () => [{ rows: [row('b')], resumeToken: bytes('xxx') }];
  const result = await run(['scan', '--group', 'g', '--reverse', '--limit', '1']);
  expect(result.err).toMatch(/kindred scan --group g --limit 1 --reverse .*--resume eHh4\n/);
  expect(node.asked.scans).toMatchObject([{ reverse: true, range: { group: bytes('g') } }]);
  await run(['scan', '--reverse', '--limit', '1']);
  expect(node.asked.scans[1]).toMatchObject({ reverse: true, range: { group: undefined } });
});

test('ls lists one level of a folder, and the command that resumes it does too', async () => {
  const rows = [{ ...row('prod/api/'), folder: true }, row('prod/name', found('red'))];
  node.responses.scan = () => [{ rows, resumeToken: bytes('xxx') }];
  const { out, err } = await run(['ls', 'prod/', '--limit', '2', '--values']);
  expect(out).toBe('prod/api/\n"prod/name": "red"\n');
  expect(err).toMatch(/kindred scan --prefix prod\/ --limit 2 --values --delimiter \/ /);
  expect(node.asked.scans).toMatchObject([{ delimiter: bytes('/'), range: { prefix: bytes('prod/') } }]);
  expect((await run(['ls', 'prod/', '--limit', '2', '--json'])).out).toMatch(/^.*"folder":true}\n/);
});

test('ls says which lines are key groups, and fails if the node ignores the delimiter', async () => {
  const group = { key: { bucket: 'default', group: bytes('g') }, folder: true };
  node.responses.scan = () => [{ rows: [row('a'), group], done: true }];
  expect(await run(['ls', ''])).toMatchObject({ out: 'a\ng\t\n', err: expect.stringContaining('--group') });
  node.responses.scan = () => [{ rows: [row('a/b')], done: true }];
  expect(await run(['ls', ''])).toMatchObject({ code: 1, out: '' });
  expect(await run(['ls'])).toMatchObject({ code: 0, out: 'a/b\n' });
});

test.each([[[]], [['--hex']]])('--bucket takes a group, which is always text: %j', async (options) => {
  node.responses.scan = () => [{ done: true }];
  await run(['scan', '-b', 'config/tree/eu', ...options]);
  expect(node.asked.scans).toMatchObject([{ range: { bucket: 'config', group: bytes('tree/eu') } }]);
});

test('scan --groups prints each group on a line', async () => {
  const rows = ['g1', 'g2'].map((group) => ({ key: { bucket: 'default', group: bytes(group) } }));
  node.responses.scan = () => [{ rows, resumeToken: bytes('end'), done: true }];
  expect((await run(['scan', '--groups'])).out).toBe('g1\ng2\n');
  expect(node.asked.scans).toMatchObject([{ content: Content.CONTENT_GROUPS }]);
  expect((await run(['scan', '--groups', '--prefix', 'a'])).code).toBe(2);
});

test('scan --json has a line for each key, and one for the end', async () => {
  node.responses.scan = () => [{ rows: [row('a', found('red'))], resumeToken: bytes('t'), done: true }];
  const { out } = await run(['scan', '--json', '--values', '--resume', 'eHh4']);
  const [first, last] = out
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  expect(first).toMatchObject({ key: { text: 'a' }, state: 'found', versions: [{ value: { text: 'red' } }] });
  expect(last).toEqual({ done: true, keys: 1, resumeToken: 'dA' });
  expect(node.asked.scans).toMatchObject([{ resumeToken: bytes('xxx') }]);
});

test('count prints a number, and its progress on a terminal', async () => {
  const progress = { fraction: 0.5, rows: 1_234_567, bytes: 5 };
  node.responses.scan = () => [
    { progress, resumeToken: bytes('t') },
    { progress, done: true },
  ];
  const result = await run(['count'], { terminal: true });
  expect(result.out).toBe('1234567\n');
  expect(result.err).toContain(' 50%  1,234,567 keys');
  expect(node.asked.scans[0]?.content).toBe(Content.CONTENT_COUNT);
  expect((await run(['count', '--json'])).json()).toMatchObject({ done: true, keys: 1_234_567 });
});

test('a scan fails immediately if no node accepts it', async () => {
  expect((await run(['scan', '-e', '127.0.0.1:1'])).code).toBe(1);
});

test.each(['scan', 'count'])(
  '%s --conflicts sets the filter, and keeps it in the resume command',
  async (name) => {
    node.responses.scan = () => [{ rows: [row('a')], resumeToken: bytes('xxx'), done: name === 'count' }];
    const result = await run([name, '--conflicts', ...(name === 'scan' ? ['--limit', '1'] : [])]);
    expect(node.asked.scans).toMatchObject([{ conflictsOnly: true }]);
    expect(result.err.includes('--limit 1 --conflicts')).toBe(name === 'scan');
  },
);
