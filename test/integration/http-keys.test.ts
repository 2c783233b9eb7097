/** Uses the plain HTTP routes of a real node with fetch, curl and raw requests, and checks the results through gRPC. */

import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import type { Clients } from '../support/grpc/client-port.ts';
import { send as sendRaw } from '../support/http/http-client.ts';

let cluster: LocalNodes;
let grpc: Clients['keyValue'];
let origin: string;

beforeAll(async () => {
  const buckets = [
    { name: 'default' },
    { name: 'latest', conflict_policy: 'last-write-wins' },
    { name: 'strict', conflict_policy: 'linearizable' },
    { name: 'listed' },
    { name: '..' },
  ];
  cluster = await startLocalNodes(1, { buckets, http: { api: true } });
  const node = cluster.nodes[0] as LocalNode;
  grpc = node.clients.keyValue;
  origin = node.httpOrigin;
});
afterAll(() => cluster.stop());

const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');

/** `target` is `bucket/key?query`. */
function send(
  method: string,
  target: string,
  body?: string | Uint8Array<ArrayBuffer>,
  headers: Record<string, string> = {},
): Promise<Response> {
  return fetch(`${origin}/v1/buckets/${target.replace('/', '/keys/')}`, {
    method,
    headers,
    body: body ?? null,
  });
}
const get = (target: string, headers?: Record<string, string>) => send('GET', target, undefined, headers);
const patch = (target: string, changes: unknown, headers?: Record<string, string>) =>
  send('PATCH', target, JSON.stringify(changes), headers);
const header = (response: Response, name: string): string => response.headers.get(name) ?? 'missing';

async function curl(path: string, ...options: string[]): Promise<string> {
  const url = `${origin}/v1/buckets/default/keys/${path}`;
  return (await promisify(execFile)('curl', ['-sS', '--noproxy', '*', '--path-as-is', ...options, url]))
    .stdout;
}

async function stored(key: string, bucket = 'default'): Promise<string | undefined> {
  const body = (await grpc.get({ key: { bucket, key: bytes(key) } })).versions[0]?.body;
  return body?.$case === 'value' ? Buffer.from(body.value.data).toString() : undefined;
}

async function problemOf(pending: Promise<Response>): Promise<Record<string, unknown>> {
  const response = await pending;
  expect(header(response, 'content-type')).toBe('application/problem+json');
  const problem = (await response.json()) as Record<string, unknown>;
  expect(problem['status']).toBe(response.status);
  return problem;
}

describe.each(['default', 'latest', 'strict'])('the %s bucket', (bucket) => {
  test('stores, serves and deletes a value', async () => {
    const target = `${bucket}/plain`;
    const absent = await get(target);
    expect([absent.status, header(absent, 'kindred-context')]).toEqual([
      404,
      expect.stringMatching(/^[\w-]{8,}$/),
    ]);
    const data = new Uint8Array([0, 255, 10]);
    expect((await send('PUT', target, data, { 'Content-Type': 'image/png' })).status).toBe(204);

    const found = await get(target);
    expect(new Uint8Array(await found.arrayBuffer())).toEqual(data);
    const { context } = await grpc.get({ key: { bucket, key: bytes('plain') } });
    expect(Object.fromEntries(found.headers)).toMatchObject({
      'content-type': 'image/png',
      'kindred-context': Buffer.from(context).toString('base64url'),
      'x-content-type-options': 'nosniff',
      'content-security-policy': expect.stringContaining('sandbox'),
      'cache-control': 'no-store',
    });
    expect(found.headers.has('etag')).toBe(bucket === 'strict');
    const head = await send('HEAD', target);
    expect([head.status, header(head, 'content-length'), await head.text()]).toEqual([200, '3', '']);

    const seen = { 'Kindred-Context': header(found, 'kindred-context') };
    expect((await send('DELETE', target, undefined, seen)).status).toBe(204);
    expect((await get(target)).status).toBe(404);
  });

  test.each([randomUUID(), '"order-17"'])('applies a write with Idempotency-Key once (%#)', async (id) => {
    const target = `${bucket}/once-${id.length}`;
    for (let attempt = 0; attempt < 2; attempt++)
      await patch(target, { count: 5 }, { 'Idempotency-Key': id });
    expect(await (await get(target)).json()).toEqual({ count: '5' });
  });
});

test('a UUID in Idempotency-Key is the request ID', async () => {
  const id = randomUUID();
  await send('PUT', 'default/identified', 'x', { 'Idempotency-Key': id });
  const requestId = Buffer.from(id.replaceAll('-', ''), 'hex');
  expect((await grpc.getWriteOutcome({ key: { key: bytes('identified') }, requestId })).outcome).toBe(1);
});

describe('keys', () => {
  const paths = [
    ['a/../b', 'a/../b'],
    ['a//b', 'a//b'],
    ['a/', 'a/'],
    ['/a', '/a'],
    ['..', '..'],
    ['c%2Fd', 'c/d'],
    ['%252F', '%2F'],
    ['a+b', 'a+b'],
    ['%FF%00', '\xff\x00'],
    ['caf%C3%A9%3F', 'caf\xc3\xa9?'],
  ] as const;

  test.each(paths)('a raw path and base64 reach %s', async (path, key) => {
    const [port, target] = [Number(new URL(origin).port), `/v1/buckets/default/keys/${path}`];
    expect(await sendRaw(port, target, { method: 'PUT', body: path })).toMatchObject({ status: 204 });
    expect(await stored(key)).toBe(path);
    expect((await sendRaw(port, target)).text).toBe(path);
    expect(await (await get(`default/${bytes(key).toString('base64url')}?encoding=base64`)).text()).toBe(
      path,
    );
  });

  test.each(paths)('curl reaches %s', { tags: 'gate' }, async (path, key) => {
    const value = `curl ${path}`;
    expect(await curl(path, '-X', 'PUT', '-d', value)).toBe('');
    expect(await stored(key)).toBe(value);
    expect(await curl(path)).toBe(value);
  });

  test('encodeURIComponent protects dot segments from fetch', async () => {
    await send('PUT', `default/${encodeURIComponent('x/../y')}`, 'kept');
    expect([await stored('x/../y'), await stored('y')]).toEqual(['kept', undefined]);
  });
});

describe('values', () => {
  test("curl's default content type isn't stored, unless the parameter asks for it", {
    tags: 'gate',
  }, async () => {
    await curl('form', '-X', 'PUT', '-d', 'hello');
    expect(header(await get('default/form'), 'content-type')).toBe('application/octet-stream');
    await curl('form?content-type=application/x-www-form-urlencoded', '-X', 'PUT', '-d', 'a=1');
    expect(header(await get('default/form'), 'content-type')).toBe('application/x-www-form-urlencoded');
  });

  test('any content type and metadata survive a round trip', async () => {
    const value = { data: Buffer.alloc(0), contentType: 'é\r\nX: 1', metadata: { 'A b': 'c&d=é+', a: '' } };
    await grpc.put({ key: { key: bytes('odd') }, value });
    const found = await get('default/odd');
    expect([found.status, header(found, 'content-type'), await found.text()]).toEqual([
      200,
      'application/octet-stream',
      '',
    ]);
    const metadata = { 'Kindred-Metadata': header(found, 'kindred-metadata') };
    await send(
      'PUT',
      `default/copy?content-type=${header(found, 'kindred-content-type')}`,
      undefined,
      metadata,
    );
    const [copy] = (await grpc.get({ key: { key: bytes('copy') } })).versions;
    expect(copy?.body?.value).toMatchObject({ contentType: value.contentType, metadata: value.metadata });
  });

  test('a TTL is set, kept and replaced', async () => {
    const expires = async (query: string): Promise<string> => {
      await send('PUT', `default/brief${query}`, 'x');
      return header(await get('default/brief'), 'kindred-expires');
    };
    const first = await expires('?ttl=1d12h');
    expect(Math.round((Date.parse(first) - Date.now()) / 3_600_000)).toBe(36);
    expect([await expires('?keep-ttl=true'), await expires('')]).toEqual([first, 'missing']);
  });

  test('siblings include a deletion, and a write with their context resolves them', async () => {
    const first = await send('PUT', 'default/split', 'a');
    const seen = { 'Kindred-Context': header(first, 'kindred-context') };
    await send('DELETE', 'default/split', undefined, seen);
    expect(header(await send('PUT', 'default/split', new Uint8Array([255]), seen), 'kindred-versions')).toBe(
      '2',
    );
    const conflict = await get('default/split?on-conflict=all');
    const context = header(conflict, 'kindred-context');
    expect([conflict.status, await conflict.json()]).toMatchObject([
      300,
      { state: 'conflict', context, versions: [{ deleted: true }, { value: { base64: '/w==' } }] },
    ]);
    expect((await get('default/split?format=json')).status).toBe(300);
    expect(await (await get('default/split')).json()).toMatchObject({
      status: 409,
      context,
      versions: [{}, {}],
    });
    for (const query of ['', '?on-conflict=fail', '?format=json&on-conflict=fail']) {
      const failed = await get(`default/split${query}`);
      expect([failed.status, header(failed, 'kindred-context')]).toEqual([409, context]);
      expect(await failed.json()).toMatchObject({ reason: 'CONFLICT' });
    }
    await send('PUT', 'default/split', 'b', { 'Kindred-Context': context });
    expect(await (await get('default/split?format=json')).json()).toMatchObject({
      state: 'found',
      versions: [{ value: 'b' }],
    });
  });
});

test('fetch reaches the bucket "..", although it removes the name from the path', async () => {
  expect((await send('PUT', '../a', 'x')).status).toBe(204);
  expect(await stored('a', '..')).toBe('x');
});

describe('conditions', () => {
  test('a linearizable key is written only if the condition holds', async () => {
    const status = async (method: string, headers: Record<string, string>): Promise<number> =>
      (await send(method, 'strict/seat', method === 'PUT' ? 'x' : undefined, headers)).status;
    expect(await status('PUT', { 'If-Match': '*' })).toBe(412);
    const etag = header(await send('PUT', 'strict/seat', 'ann', { 'If-None-Match': '*' }), 'etag');
    expect(await problemOf(send('PUT', 'strict/seat', 'bob', { 'If-None-Match': '*' }))).toMatchObject({
      status: 412,
      outcome: 'not_applied',
    });
    expect([header(await get('strict/seat'), 'etag'), await stored('seat', 'strict')]).toEqual([etag, 'ann']);
    expect(await status('GET', { 'If-None-Match': `"1", W/${etag}` })).toBe(304);
    expect(await status('PUT', { 'If-Match': etag })).toBe(204);
    for (const method of ['GET', 'PUT', 'DELETE'])
      expect(await status(method, { 'If-Match': etag })).toBe(412);
    expect(await status('GET', { 'If-None-Match': etag })).toBe(200);
    expect(await status('DELETE', { 'If-Match': '*' })).toBe(204);
  });

  test.each(['PUT', 'DELETE'])(
    '%s accepts a list of ETags, in which weak ones never match',
    async (method) => {
      const target = `strict/list-${method}`;
      const write = (tags: string, id = randomUUID()): Promise<Response> =>
        send(method, target, undefined, { 'If-Match': tags, 'Idempotency-Key': id });
      const others = '"0", "a,b",, "8000000000000000"';
      expect((await write(others)).status).toBe(412);
      const etag = header(await send('PUT', target, 'ann'), 'etag');
      expect(await problemOf(write(`W/${etag}`))).toMatchObject({
        status: 412,
        detail: expect.stringContaining('weak'),
      });
      const [list, id] = [`${others}, ${etag}`, randomUUID()];
      expect((await write(list, id)).status).toBe(204);
      expect((await write(list)).status).toBe(412);
      // The condition is now false, but a retry must still report that the write was applied.
      expect((await write(list, id)).status).toBe(204);
    },
  );

  test.each([
    ['PUT', 'default', /^If-Match.*linearizable/],
    ['DELETE', 'latest', /^If-Match.*linearizable/],
    ['PATCH', 'strict', /^If-Match.*PATCH/],
  ])('%s in the %s bucket rejects a condition', async (method, bucket, detail) => {
    const problem = await problemOf(send(method, `${bucket}/guarded`, '{"count": 1}', { 'If-Match': '"1"' }));
    expect(problem).toMatchObject({
      status: 400,
      detail: expect.stringMatching(detail),
      outcome: 'not_applied',
    });
  });
});

describe('CRDTs', () => {
  test('every change has a JSON form, and 64-bit numbers are exact', async () => {
    const register = { value: '{}', contentType: 'application/json', metadata: { by: 'ann' } };
    const fields = {
      big: { count: '9007199254740993', countUp: 2, atLeast: -3, atMost: 4 },
      old: { flag: true },
      inner: { fields: { name: { assign: 'Ann' }, typed: { assign: register } } },
      tags: { set: { add: ['a', 'b', { base64: '/w==' }] }, onceSet: { add: ['c'] } },
    };
    await patch('default/map', { fields });
    const changed = await patch('default/map', {
      fields: { old: { remove: true }, tags: { set: { remove: ['a'] } } },
    });
    const expected = {
      fields: {
        big: { count: '9007199254740993', countUp: '2', atLeast: '-3', atMost: '4' },
        inner: fields.inner,
        tags: { set: ['b', { base64: '/w==' }], onceSet: ['c'] },
      },
    };
    expect(await changed.json()).toEqual(expected);
    const found = await get('default/map');
    expect([header(found, 'kindred-kind'), await found.json()]).toEqual(['crdt', expected]);
    expect(await problemOf(send('PUT', 'default/map', 'x'))).toMatchObject({
      status: 409,
      reason: 'TYPE_MISMATCH',
    });
  });

  test('a value that is too large for the response is still updated', async () => {
    expect((await patch('default/large', { assign: 'x'.repeat(70_000) })).status).toBe(204);
    expect(await (await get('default/large')).json()).toEqual({ assign: 'x'.repeat(70_000) });
  });

  test('a field can be named __proto__', async () => {
    const response = await send('PATCH', 'default/proto', '{"fields": {"__proto__": {"count": 1}}}');
    expect(await response.text()).toBe('{"fields":{"__proto__":{"count":"1"}}}\n');
  });

  const nested = (depth: number): string =>
    `${'{"fields":{"a":'.repeat(depth)}{"count":1}${'}}'.repeat(depth)}`;

  test('maps nest up to the limit', async () => {
    expect((await send('PATCH', 'default/deep', nested(8))).status).toBe(200);
  });

  const counters = (count: number): object => ({
    fields: Object.fromEntries(Array.from({ length: count }, (_, name) => [name, { count: 1 }])),
  });

  test('a PATCH can have 100 changes and names of 255 bytes', async () => {
    expect((await patch('default/wide', { fields: { ['n'.repeat(255)]: counters(100) } })).status).toBe(200);
  });

  test.each([
    [
      'a long name',
      { fields: { ['n'.repeat(100_000)]: counters(100) } },
      /^body\.fields\.n+: has 100,000 bytes/,
    ],
    ['many changes', { fields: { ['n'.repeat(255)]: counters(30_000) } }, /more than 100 items/],
  ])('PATCH rejects %s before it copies the path into each change', async (_, changes, detail) => {
    expect(await problemOf(patch('default/rejected', changes))).toMatchObject({
      status: 413,
      detail: expect.stringMatching(detail),
      outcome: 'not_applied',
    });
  });

  test.each([
    ['text', 'count=1', /JSON/],
    ['no change', '{}', /must contain a change/],
    ['a typo', '{"cuont": 1}', /did you mean "count"/],
    ['a number beyond 64 bits', '{"count": 9223372036854775808}', /body.count.*whole number/],
    ['an overflow', '{"count": "9223372036854775808"}', /body.count.*whole number/],
    ['a lone surrogate', '{"assign": "\\ud800"}', /body.assign/],
    ['one level too many', nested(9), /limit is 8/],
    ['very deep nesting', nested(50_000), /limit|nest/],
    ['many invalid members', `{"set": {"add": [${'1,'.repeat(150_000)}1]}}`, /body.set.add.0/],
  ])('PATCH rejects %s', async (_, body, detail) => {
    expect(await problemOf(send('PATCH', 'default/rejected', body))).toMatchObject({
      status: 400,
      detail: expect.stringMatching(detail),
      outcome: 'not_applied',
    });
  });
});

test('the JSON of a large value is complete, and HEAD and HTTP/1.0 report its length', async () => {
  const value = `a${'😀'.repeat(20_000)}${'\0"\\\né'.repeat(20_000)}`;
  for (const body of [value, 'small']) await send('PUT', 'default/escaped?blind=add-sibling', body);
  const text = await (await get('default/escaped')).text();
  const json = JSON.parse(text) as { versions: { value: string }[] };
  expect(json.versions.map((version) => version.value).sort()).toEqual([value, 'small']);
  expect(text).toBe(`${JSON.stringify(json)}\n`);
  expect(header(await send('HEAD', 'default/escaped'), 'content-length')).toBe(`${Buffer.byteLength(text)}`);
  const url = `${origin}/v1/buckets/default/keys/escaped`;
  const { stdout } = await promisify(execFile)('curl', ['--silent', '--include', '--http1.0', url]);
  expect(stdout).toContain(`Content-Length: ${Buffer.byteLength(text)}\r\n`);
});

describe('lists', () => {
  interface Page {
    readonly keys: readonly { readonly key: unknown }[];
    readonly resume?: string;
  }
  async function pages(query: string): Promise<Page['keys'][]> {
    const found: Page['keys'][] = [];
    for (let resume: string | undefined = ''; resume !== undefined; ) {
      const response = await fetch(
        `${origin}/v1/buckets/listed/keys?${query}${resume && `&resume=${resume}`}`,
      );
      const page = (await response.json()) as Page;
      found.push(page.keys);
      resume = page.resume;
    }
    return found;
  }

  test('pages contain every key once', async () => {
    const keys = Array.from({ length: 7 }, (_, index) => `p q${index}`);
    for (const key of [...keys, 'other']) await send('PUT', `listed/${key}`, 'x');
    const found = await pages('prefix=p+q&limit=3');
    expect(Math.max(...found.map((page) => page.length))).toBe(3);
    expect(found.flat().map(({ key }) => key)).toEqual(keys);
    const reversed = await pages('prefix=p+q&start=p+q1&end=p+q6&reverse=true&limit=2');
    expect(reversed.flat().map(({ key }) => key)).toEqual(keys.slice(1, 6).reverse());
  });

  test('a delimiter lists one level, and a listing of the whole bucket includes its groups', async () => {
    for (const key of ['tree/a/1', 'tree/a/2', 'tree/b', 'k?group=team'])
      await send('PUT', `listed/${key}`, 'x');
    expect((await pages('prefix=tree/&delimiter=/&limit=1')).flat()).toEqual([
      { key: 'tree/a/', folder: true },
      { key: 'tree/b' },
    ]);
    expect((await pages('delimiter=/')).flat()).toContainEqual({ key: '', group: 'team', folder: true });
    expect((await pages('')).flat()).toContainEqual({ key: 'k', group: 'team' });
  });

  test('binary groups, keys and prefixes are lossless', async () => {
    for (const key of ['%FE1', '%FE2', '%FD']) await send('PUT', `listed/${key}?group=%FF`, key);
    const group = { base64: '/w==' };
    expect((await pages('group=%FF&prefix=%FE&reverse=true&values=true')).flat()).toMatchObject([
      { group, key: { base64: '/jI=' }, versions: [{ value: '%FE2' }] },
      { group, key: { base64: '/jE=' }, versions: [{ value: '%FE1' }] },
    ]);
    expect((await pages('encoding=hex&group=ff&end=fe')).flat()).toEqual([
      { group, key: { base64: '/Q==' } },
    ]);
  });

  test('a search for conflicts returns an empty page only after a second', async () => {
    for (const value of ['a', 'b']) await send('PUT', 'listed/split?blind=add-sibling', value);
    const startMs = performance.now();
    const found = await pages('conflicts=true');
    expect(found.length).toBeLessThanOrEqual(1 + (performance.now() - startMs) / 1000);
    expect(found.flat()).toEqual([{ key: 'split' }]);
  });

  test('large values end a page early', async () => {
    for (let key = 0; key < 4; key++) await send('PUT', `listed/large${key}`, 'x'.repeat(600_000));
    const found = await pages('prefix=large&values=true');
    expect(found.flat()).toHaveLength(4);
    expect(Math.max(...found.map((page) => page.length))).toBeLessThan(4);
  });
});

describe('invalid requests', () => {
  test.each([
    ['GET', 'default/a%zz', 400, /^key.*percent-encoding/],
    ['GET', 'default/', 400, /^key.*empty/],
    ['GET', `default/${'k'.repeat(1025)}`, 413, /^key:.*1,024/],
    ['GET', 'default/a?levl=one', 400, /did you mean "level"/],
    ['GET', 'default/a?__proto__=1', 400, /unknown parameter/],
    ['GET', 'default/a?level=one&level=all', 400, /more than once/],
    ['GET', 'default/a?level=most', 400, /one of any, one, .*linearizable/],
    ['GET', 'default/a?level=any', 400, /^level/],
    ['GET', 'default/a?level=one&replicas=1', 400, /cannot be combined/],
    ['GET', 'default/a?min-context=AAAA', 400, /^min-context/],
    ['GET', 'default/zz?encoding=hex', 400, /not hex/],
    ['GET', 'missing/a', 404, /missing/],
    ['PUT', 'default/a?ttl=60', 400, /^ttl.*unit/],
    ['PUT', 'default/a?ttl=999999999999d', 400, /^ttl.*100 years/],
    ['PUT', 'default/a?ttl=1s&keep-ttl=true', 400, /cannot be combined/],
  ])('%s %s', async (method, target, status, detail) => {
    expect(await problemOf(send(method, target))).toMatchObject({
      status,
      detail: expect.stringMatching(detail),
    });
  });

  test.each([
    ['Kindred-Context', '', 400],
    ['Kindred-Metadata', 'a=%FF', 400],
    ['If-Match', '17', 400],
    ['Content-Range', 'bytes 0-0/2', 400],
    ['Content-Encoding', 'gzip', 400],
    ['Content-Encoding', 'br', 415],
  ])('a PUT with %s: %s writes nothing', async (name, value, status) => {
    const problem = await problemOf(send('PUT', 'strict/unwritten', 'x', { [name]: value }));
    expect(problem).toMatchObject({ status, outcome: 'not_applied' });
    expect(await stored('unwritten', 'strict')).toBeUndefined();
  });

  test('a repeated Kindred-Metadata header is rejected, but a comma in a value is not', async () => {
    const put = (...values: string[]): Promise<string> =>
      curl(
        'two-headers',
        ...['-X', 'PUT', '-d', 'x'],
        ...values.flatMap((value) => ['-H', `Kindred-Metadata: ${value}`]),
      );
    expect(await put('owner=ann', 'team=red')).toContain('is repeated');
    expect((await get('default/two-headers')).status).toBe(404);
    await put('owner=ann, bob');
    expect(header(await get('default/two-headers'), 'kindred-metadata')).toBe('owner=ann%2C+bob');
  });

  test('a value can have 1 MiB and no more', async () => {
    expect((await send('PUT', 'default/limit', 'x'.repeat(2 ** 20))).status).toBe(204);
    expect(await problemOf(send('PUT', 'default/limit', 'x'.repeat(2 ** 20 + 1)))).toMatchObject({
      status: 413,
      reason: 'TOO_LARGE',
    });
  });

  test('the metrics count a rejected request under its RPC', async () => {
    await send('DELETE', 'default/a?unknown=1');
    const metrics = await (await fetch(`${origin}/metrics`)).text();
    expect(metrics).toMatch(/^kindred_requests_total\{method="Delete",bucket="".*INVALID_ARGUMENT.* 1$/m);
  });

  test('another method gets the list of allowed ones', async () => {
    const response = await send('POST', 'default/a', 'x');
    expect([response.status, header(response, 'allow')]).toEqual([405, 'GET, HEAD, PUT, PATCH, DELETE']);
  });
});
