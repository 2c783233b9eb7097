/**
 * Runs the JSON form of transactions through the HTTP API and the CLI.
 *
 * @module-tag slow
 */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { bank } from '../support/transaction-parts.ts';

let cluster: LocalNodes;
let node: LocalNode;

beforeAll(async () => {
  cluster = await startLocalNodes(1, { buckets: [{ name: 'default' }, bank], http: { api: true } });
  node = cluster.nodes[0] as LocalNode;
});
afterAll(() => cluster.stop());

const textOf = (json: unknown) => (typeof json === 'string' ? json : JSON.stringify(json));

async function post(json: unknown, headers: Record<string, string> = {}, bucket = 'bank') {
  const url = `${node.httpOrigin}/v1/buckets/${bucket}/transaction`;
  const response = await fetch(url, { method: 'POST', headers, body: textOf(json) });
  return { ...((await response.json()) as { revisions?: number[] }), status: response.status };
}

const command = (input: string, ...flags: string[]) =>
  runCommandLine(node.address, ['transact', '--bucket', 'bank', ...flags], { input });

test('a retry counts once across HTTP and the CLI, and a failed check writes nothing', async () => {
  const id = '00112233445566778899aabbccddeeff';
  const writes = [{ key: 'ann', add: '9007199254740993', path: ['usd'] }];
  expect(await post({ writes }, { 'Idempotency-Key': id })).toMatchObject({ status: 200, replayed: false });
  expect((await command(JSON.stringify({ writes }), '--request-id', id, '--json')).json()).toMatchObject({
    applied: true,
    replayed: true,
  });
  const bounds = [0, -1].map((atMost) => ({ key: 'missing', atMost }));
  expect(await post({ checks: bounds })).toMatchObject({ status: 412, field: 'checks[1]' });
  const checks = [
    { key: 'ann', atLeast: 1, path: ['usd'] },
    { key: 'ann', absent: true },
  ];
  expect(await post({ checks, writes })).toMatchObject({
    status: 412,
    field: 'checks[1]',
    outcome: 'not_applied',
  });
  expect(await command(JSON.stringify({ checks, writes }))).toMatchObject({
    code: 1,
    err: 'checks[1] failed, so nothing was written\n',
  });
  expect((await command('\ufeff{"get": ["ann", "eve"]}\r\n')).out).toBe(
    '"ann": usd count 9007199254740993\n"eve": (absent)\n',
  );
});

test('a grouped binary key vanishes with its lease', async () => {
  const { revisions = [] } = await post({ writes: [{ key: 'lease', put: 'me', ttl: '10m' }] });
  const lease = { key: 'lease', revision: revisions[0] };
  const name = { key: { base64: '/w==' }, group: 'g' };
  const attach = { lease, writes: [{ ...name, put: 'x', contentType: 'text/plain' }] };
  await post(attach);
  expect(await post({ get: [name] })).toMatchObject({
    results: [{ ...name, versions: [{ value: 'x', contentType: 'text/plain' }] }],
  });
  await post({
    checks: [lease, { key: 'lease', value: 'me' }, { ...name, present: true }],
    writes: [{ key: 'lease', delete: true }],
  });
  expect(await post({ get: [name] })).toMatchObject({ results: [{ state: 'absent' }] });
  expect(await post(attach)).toMatchObject({ status: 412, field: 'lease' });
});

const one = { key: 'a', add: 1 };

test.each([
  [{}, 'transaction: is empty'],
  [{ check: [], writes: [one] }, 'did you mean "checks"?'],
  [{ checks: [{ key: 'a' }] }, 'checks[0]: must have one of'],
  [{ writes: [{ ...one, put: 'x' }] }, 'writes[0].add: cannot be combined with put'],
  [{ writes: [{ key: 'a', add: 1.5 }] }, 'writes[0].add: must be a whole number'],
  [{ writes: [one, one] }, 'writes[1].key: is written twice'],
  [{ writes: [one], get: ['a'] }, 'get: cannot be combined'],
  [{ get: Array(101).fill('a') }, 'the limit is 100'],
  [{ get: [''] }, 'get[0]'],
  [{ checks: [{ key: 'a', absent: false }] }, 'checks[0].absent: must be true'],
  [{ writes: [{ ...one, ttl: 30 }] }, 'such as "30s"'],
  [
    '{"checks": [{"key": "a", "atLeast": 9}], "checks": [], "writes": [{"key": "a", "add": 1}]}',
    '"checks" twice',
  ],
  [String.raw`{"writes": [{"key": "}\":", "add": 1, "\u0061dd" : 2}]}`, '"add" twice'],
])('rejects invalid transaction %#', async (json, problem) => {
  expect(await post(json)).toMatchObject({
    outcome: 'not_applied',
    detail: expect.stringContaining(problem),
  });
  expect((await command(textOf(json))).err).toContain(problem);
});

test('a bucket that is not linearizable is named as the cause', async () => {
  expect(await post({ writes: [one] }, {}, 'default')).toMatchObject({ status: 400, field: 'bucket' });
});

test('a write that its key rejects is named as in the JSON', async () => {
  await post({ writes: [{ key: 'text', put: 'x' }] });
  expect(await post({ writes: [one, { key: 'text', add: 1 }] })).toMatchObject({
    detail: expect.stringContaining('writes[1]: the key holds a plain value'),
  });
});

test.each(['If-Match', 'If-None-Match'])('%s is rejected instead of ignored', async (field) => {
  expect(await post({ writes: [one] }, { [field]: '*' })).toMatchObject({
    status: 400,
    field,
    outcome: 'not_applied',
  });
});
