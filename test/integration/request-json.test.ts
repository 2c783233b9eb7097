/** A JSON request is applied exactly as it is written, or rejected. These tests cover what `JSON.parse` would silently change. */

import { encodeEnvelope } from '@connectrpc/connect/protocol';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { call, type Reply, send } from '../support/http/http-client.ts';
import { bank } from '../support/transaction-parts.ts';

let cluster: LocalNodes;
let node: LocalNode;
let port: number;
let keys = 0;

beforeAll(async () => {
  cluster = await startLocalNodes(1, { buckets: [{ name: 'default' }, bank], http: { api: true } });
  node = cluster.nodes[0] as LocalNode;
  port = node.node.addresses.http as number;
});
afterAll(() => cluster.stop());

const newKey = (): string => `key${keys++}`;
const keyJson = (key: string): string => `{"bucket": "bank", "key": "${btoa(key)}"}`;
const read = (key: string) => send(port, `/v1/buckets/bank/keys/${key}`);
const patch = (key: string, body: string) =>
  send(port, `/v1/buckets/bank/keys/${key}`, { method: 'PATCH', body });
const post = (body: string) => send(port, '/v1/buckets/bank/transaction', { method: 'POST', body });
const command = (input: string) => runCommandLine(node.address, ['transact', '--bucket', 'bank'], { input });

function rpc(method: string, json: string, type = 'application/json'): Promise<Reply> {
  const body = type === 'application/json' ? json : encodeEnvelope(0, Buffer.from(json));
  const headers = { 'content-type': type };
  return send(port, `/kindred.v1.KeyValueService/${method}`, { method: 'POST', body, headers });
}

describe('duplicate members', () => {
  test.each([
    ['{"fields": {"eggs": {"count": 2}, "eggs": {"count": 1}}}', 'eggs'],
    ['{"fields": {"eggs": {"count": 1}, "eggs": {"count": 1}}}', 'eggs'],
    ['{"countUp": 1, "countUp": 1}', 'countUp'],
    [String.raw`{"count": 1, "\u0063ount" : 1}`, 'count'],
    ['{"set": {"add": ["a", "b"], "add": ["c"]}}', 'add'],
    ['{"assign": {"value": "", "metadata": {"__proto__": "1", "__proto__": "2"}}}', '__proto__'],
  ])('PATCH rejects %s', async (body, name) => {
    const key = newKey();
    expect((await patch(key, body)).json).toMatchObject({
      status: 400,
      outcome: 'not_applied',
      detail: expect.stringContaining(`"${name}" twice`),
    });
    expect((await read(key)).status).toBe(404);
  });

  test('PATCH accepts a repeated change that has no further effect', async () => {
    const body = '{"fields": {"count": {"flag": true}, "n": {"count": 1}, "count": {"flag": true} }}';
    expect((await patch(newKey(), body)).json).toEqual({
      fields: { count: { flag: true }, n: { count: '1' } },
    });
  });

  test('a stored value is never inspected', async () => {
    const value = '{"a": 9007199254740993, "a": 2}';
    const [put, written] = [newKey(), newKey()];
    const headers = { 'content-type': 'application/json' };
    await send(port, `/v1/buckets/bank/keys/${put}`, { method: 'PUT', body: value, headers });
    await post(JSON.stringify({ writes: [{ key: written, put: value }] }));
    expect([(await read(put)).text, (await read(written)).text]).toEqual([value, value]);
    expect((await patch(newKey(), JSON.stringify({ assign: value }))).json).toEqual({ assign: value });
  });

  describe.each(['application/json', 'application/grpc-web+json'])('%s', (type) => {
    test.each([
      ['{"count": 2, "count": 1}', 'twice'],
      [String.raw`{"count": 2, "\u0063ount": 1}`, 'twice'],
      ['{"countUp": 2, "count_up": 1}', 'multiple'],
    ])('rejects %s', async (change, problem) => {
      const key = newKey();
      expect((await rpc('Update', `{"key": ${keyJson(key)}, "changes": [${change}]}`, type)).text).toContain(
        problem,
      );
      expect((await read(key)).status).toBe(404);
    });
  });

  test('a streaming RPC rejects one', async () => {
    const json = '{"range": {"bucket": "bank", "prefix": "YQ==", "prefix": ""}}';
    expect((await rpc('Scan', json, 'application/connect+json')).text).toContain('twice');
  });
});

describe.each<[string, (key: string, amount: string) => Promise<unknown>]>([
  ['PATCH', (key, amount) => patch(key, `{"count": ${amount}}`)],
  ['POST', (key, amount) => post(`{"writes": [{"key": "${key}", "add": ${amount}}]}`)],
  ['the CLI', (key, amount) => command(`{"writes": [{"key": "${key}", "add": ${amount}}]}`)],
  ['Connect', (key, amount) => rpc('Update', `{"key": ${keyJson(key)}, "changes": [{"count": ${amount}}]}`)],
])('a 64-bit integer in %s', (_, add) => {
  test.each([
    ['9007199254740993', '9007199254740993'],
    ['"9007199254740993"', '9007199254740993'],
    ['9223372036854775807', '9223372036854775807'],
    ['-9223372036854775808', '-9223372036854775808'],
    ['9.007199254740993E+15', '9007199254740993'],
    ['1e18', '1000000000000000000'],
    ['30.0', '30'],
  ])('keeps every digit of %s', async (amount, count) => {
    const key = newKey();
    await add(key, amount);
    expect((await read(key)).json).toEqual({ count });
  });

  test.each(['9223372036854775808', '-9223372036854775809', '9007199254740990.4', '1e-400', '1e400', '""'])(
    'is never read from %s',
    async (amount) => {
      const key = newKey();
      await add(key, amount);
      expect((await read(key)).status).toBe(404);
    },
  );
});

describe('a revision', () => {
  test('can be copied from the JSON form of gRPC into a check and a lease', async () => {
    const key = newKey();
    await post(JSON.stringify({ writes: [{ key, put: 'me', ttl: '10m' }] }));
    const { revision } = (await call(port, 'KeyValueService/Get', { key: JSON.parse(keyJson(key)) })).json;
    expect(revision).toBeTypeOf('string');
    const guarded = (checked: string): string =>
      JSON.stringify({
        checks: [{ key, revision: checked }],
        lease: { key, revision },
        writes: [{ key: newKey(), put: 'x' }],
      });
    expect((await post(guarded(revision))).json).toMatchObject({ applied: true });
    expect(await command(guarded(revision))).toMatchObject({ code: 0, out: 'applied\n' });
    expect((await post(guarded(`${BigInt(revision) + 1n}`))).status).toBe(412);
  });

  test.each(['""', '"-1"', '-1', '"1.5"', '" 1"', '"9007199254740993"', '9007199254740993', 'null'])(
    'is never read from %s',
    async (revision) => {
      expect((await post(`{"checks": [{"key": "a", "revision": ${revision}}]}`)).json).toMatchObject({
        status: 400,
        field: 'checks[0].revision',
      });
    },
  );

  test('is never read from an empty string in Connect', async () => {
    const json = `{"key": ${keyJson(newKey())}, "value": {}, "condition": {"revision": ""}}`;
    expect((await rpc('Put', json)).json).toMatchObject({
      message: expect.stringContaining('Condition.revision'),
    });
  });
});
