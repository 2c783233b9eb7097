// @module-tag gate

/** `kindred import` with CSV and JSON files, and the plain formats of `kindred export`, against real nodes. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { BlindWrite } from '../../src/gen/kindred/v1/types.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { until } from '../support/clusters/real-cluster.ts';
import { type CommandResult, runCommandLine } from '../support/fakes/scripted-node.ts';

const buckets = [
  ...['default', 'source', 'copy', 'table', 'failover'].map((name) => ({ name })),
  { name: 'last', conflict_policy: 'last-write-wins' },
  { name: 'exact', conflict_policy: 'linearizable' },
];
let cluster: LocalNodes;
let node: LocalNode;

beforeAll(async () => {
  cluster = await startLocalNodes(3, { buckets });
  node = cluster.nodes[0] as LocalNode;
});

afterAll(() => cluster?.stop());

function run(command: string, input = ''): Promise<CommandResult> {
  return runCommandLine(node.address, command.split(' '), { input });
}

async function exported(options: string): Promise<string[]> {
  return (await run(`export ${options}`)).out.trimEnd().split('\n').sort();
}

test.each(['default', 'last', 'exact'])(
  'the last row for a key wins in bucket %s, including on a second run',
  async (bucket) => {
    const repeats = Array.from({ length: 20 }, (_, n) => `a,${n}\n`).join('');
    for (let round = 0; round < 2; round++) {
      const result = await run(`import -b ${bucket} --json`, `key,value\n${repeats}b,x\n`);
      expect([result.code, result.json()]).toMatchObject([0, { imported: 21, duplicates: 19, done: 21 }]);
      expect(await exported(`-b ${bucket} --format csv`)).toEqual(['a,19', 'b,x', 'key,value']);
    }
    const kept = await run(`import -b ${bucket} --existing keep --json`, '{"a":"new","c":"new"}');
    expect(kept.json()).toMatchObject({ imported: 1, kept: 1 });
    expect(await exported(`-b ${bucket} --format csv`)).toEqual(['a,19', 'b,x', 'c,new', 'key,value']);
  },
);

test.each(['default', 'last', 'exact'])(
  'following the advice makes the rows of bucket %s expire, and an expired row erases nothing',
  async (bucket) => {
    const end = Math.round(Date.now() / 1000) + 3600;
    const input = `key,value,ttl\ns/live,1,${end}\ns/ended,2,${end - 86_400}\ns/permanent,3,\ns/kept,5,${end - 86_400}\n`;
    await run(`put -b ${bucket} s/kept 6`);
    const [option] = /--expiry-field \w+/.exec((await run(`import -b ${bucket}`, input)).err) ?? [];
    expect((await run(`import -b ${bucket} ${option}`, input)).code).toBe(0);
    await run(
      `import -b ${bucket} --ttl-field ttl --expiry-format seconds --ttl 1h`,
      'key,value,ttl\ns/week,4,604800\n',
    );
    expect((await run(`get -b ${bucket} s/ended`)).code).toBe(4);
    const rows = (await exported(`-b ${bucket} --prefix s/ --format jsonl`)).map((line) => JSON.parse(line));
    expect(rows.map(({ key, expireTime }) => [key, expireTime && Date.parse(expireTime) / 1000])).toEqual([
      ['s/kept', undefined],
      ['s/live', end],
      ['s/permanent', undefined],
      ['s/week', expect.closeTo(end + 604_800, -5)],
    ]);
  },
);

test('a dry run writes nothing, and a row that the node rejects is reported with its line', async () => {
  const input = 'key,value\nfine,1\nvisits,2\n';
  expect(await run('import --dry-run', input)).toMatchObject({
    code: 0,
    out: '"fine" = "1"\n"visits" = "2"\n',
  });
  expect((await run('get fine')).code).toBe(4);
  const changes = [{ path: [], change: { $case: 'count', value: '7' } } as const];
  await node.clients.keyValue.update({ key: { key: Buffer.from('visits') }, changes: changes as never });
  const { code, err } = await run('import --ttl 1h', input);
  expect([code, err]).toEqual([1, expect.stringContaining('standard input, line 3: ')]);
  expect(await exported('--prefix fine --format jsonl')).toEqual([
    expect.stringContaining('"value":"1","expireTime":'),
  ]);
  expect((await run('export --prefix visits --format jsonl')).err).toContain(
    '1 key was written as a JSON snapshot',
  );
});

test('a plain export can be imported again, and reports the keys that it omits', async () => {
  const put = (key: object, data: string | Buffer, more: object = {}, value: object = {}): Promise<unknown> =>
    node.clients.keyValue.put({
      key: { bucket: 'source', ...key },
      value: { data: Buffer.from(data), ...value },
      ...more,
    });
  await put({ key: Buffer.from('text') }, '\ufeff"a",\r\n\u001b\u009b\r');
  await put({ key: Buffer.of(255) }, Buffer.of(0, 255));
  const expiry = { $case: 'expireTime', value: { seconds: Math.round(Date.now() / 1000) + 3600, nanos: 0 } };
  const attributes = { contentType: 'text/plain', metadata: { by: 'ann' } };
  await put({ group: Buffer.from('g'), groupKey: Buffer.from('k') }, '', { expiry }, attributes);
  const causality = { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING };
  for (const color of ['red', 'blue']) await put({ key: Buffer.from('raced') }, color, { causality });

  const partial = await run('export source --format jsonl');
  expect([partial.code, partial.err]).toEqual([5, expect.stringContaining('skipped "raced" (siblings)')]);
  const whole = await run('export source --format jsonl --on-conflict latest');
  expect([whole.code, whole.out]).toEqual([0, expect.stringContaining('{"key":"raced","value":"blue"}')]);
  expect((await run('import -b copy', whole.out)).err).toContain('imported 4 rows');
  expect(await exported('copy --format jsonl')).toEqual(whole.out.trimEnd().split('\n').sort());

  const csv = await run('export copy --format csv');
  expect([csv.code, csv.err]).toEqual([1, expect.stringContaining('skipped 0xff (binary)')]);
  const withoutGroup = (await exported('copy --format jsonl')).filter((line) => !line.includes('"keyGroup"'));
  await run('import -b table', csv.out);
  expect(await exported('table --format jsonl')).toEqual(
    withoutGroup.filter((line) => !line.includes('Base64')),
  );
  await run('import -b table', (await run('export copy --format csv --base64')).out);
  expect(await exported('table --format jsonl')).toEqual(withoutGroup);
});

test('a CSV export makes no expiring key permanent without --ignore-expiry', async () => {
  await run('put ttl/lasting 1');
  await run('put ttl/session 2 --ttl 1h');
  await run('update ttl/visits --count 3 --ttl 1h');
  expect(await run('export --prefix ttl/ --format csv')).toMatchObject({
    code: 1,
    out: 'key,value\nttl/lasting,1\n',
    err: expect.stringMatching(/2 keys were left out .*--format jsonl.*--ignore-expiry/),
  });
  expect(await run('export --prefix ttl/s --format csv --ignore-expiry')).toMatchObject({
    code: 0,
    out: 'key,value\nttl/session,2\n',
  });
  expect((await run('export --format jsonl --ignore-expiry')).code).toBe(2);
});

test('a CSV export escapes formulas unless it is raw', async () => {
  const raw = 'key,value\n=a,@b\n';
  await run('import', raw);
  expect(await run('export --prefix = --format csv')).toMatchObject({
    code: 0,
    out: "key,value\n'=a,'@b,kindred:escaped\n",
    err: expect.stringContaining('--raw'),
  });
  expect((await run('export --prefix = --format csv --raw')).out).toBe(raw);
  expect((await run('export --format jsonl --raw')).code).toBe(2);
});

test('when a node stops during an import, the next endpoint takes over and no siblings remain', async () => {
  const victim = cluster.nodes[2] as LocalNode;
  const rows = Array.from({ length: 300 }, (_, n) => `k${n},${n}`);
  // The node sends the writes to its peers but never stores or acknowledges them.
  await run(`put k1 1 -b failover --level all -e ${victim.address}`);
  const release = victim.engine.hold();
  const importing = run(
    `import -b failover -e ${victim.address},${node.address}`,
    `key,value\n${rows.join('\n')}`,
  );
  await until(async () => (await run('get k0 -b failover --level one')).code === 0);
  const stopping = victim.node.stop({ deadlineMs: 0 });
  const { code, err } = await importing;
  release();
  await stopping;
  expect([code, err]).toEqual([0, expect.stringContaining('imported 300 rows')]);
  expect(await exported('failover --format csv')).toEqual([...rows, 'key,value'].sort());
});
