/** Uses the HTTP routes for the history of keys, and the writes that return what they found. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';

let cluster: LocalNodes;

beforeAll(async () => {
  const buckets = [{ name: 'default' }, { name: 'config', conflict_policy: 'linearizable', history: 9 }];
  cluster = await startLocalNodes(1, { buckets, http: { api: true } });
});
afterAll(() => cluster.stop());

/** `line` is a method and a path within the bucket `config`. */
function send(line: string, body?: string, headers: Record<string, string> = {}): Promise<Response> {
  const [method = '', path] = line.split(' ');
  return fetch(`${(cluster.nodes[0] as LocalNode).httpOrigin}/v1/buckets/config/${path}`, {
    method,
    headers,
    body: body ?? null,
  });
}
const text = async (line: string): Promise<string> => (await send(line)).text();
const json = async (...request: Parameters<typeof send>): Promise<unknown> => (await send(...request)).json();

async function entries(key: string): Promise<{ version: string; writtenAt: string }[]> {
  return ((await json(`GET history/${key}`)) as { entries: [] }).entries;
}

test('lists the writes of a key, reads an earlier one, and restores it once', async () => {
  await send('PUT keys/a/b', '{}', { 'Content-Type': 'application/json' });
  await send('PUT keys/a/b', 'bad');
  const listed = await entries('a/b');
  expect(listed).toMatchObject([
    { value: 'bad', current: true, author: '' },
    { value: '{}', current: false },
  ]);
  for (const point of [listed[1]?.version, listed[1]?.writtenAt]) {
    const response = await send(`GET keys/a/b?at=${point}`);
    expect([await response.text(), response.headers.get('content-type')]).toEqual(['{}', 'application/json']);
  }
  for (const replayed of [false, true])
    expect(await json('POST revert/a/b', undefined, { 'Idempotency-Key': 'undo' })).toMatchObject({
      outcome: 'restored',
      restored: [{ value: '{}' }],
      replayed,
    });
  expect(await text('GET keys/a/b')).toBe('{}');
  await send('DELETE keys/a/b?purge=true');
  expect(await json('GET history/a/b')).toMatchObject({ entries: [{ deleted: true }], cut: 'purge' });
});

test('reverts a prefix, and streams the progress', async () => {
  await send('PUT keys/p/1', 'good');
  const [{ writtenAt } = { writtenAt: '' }] = await entries('p/1');
  await send('DELETE keys/p/1');
  await send('PUT keys/p/2', 'new');
  const events = await text(`POST revert?prefix=p/&to=${writtenAt}`);
  expect(events).toMatch(/event: progress\ndata: \{"keys":\[\].*"resume":/);
  expect(events).toMatch(/\{"key":"p\/1","outcome":"restored"\}.*\{"key":"p\/2","outcome":"deleted"\}/s);
  expect(events).toMatch(/event: done\ndata: [^\n]*\n\n$/);
  expect(await text('GET keys/p/1')).toBe('good');
});

test.for([
  ['GET keys/k?at=yesterday', 'at'],
  ['GET keys/k?at=2999-01-01T00:00Z', 'at'],
  ['POST revert/k?to=17', 'to'],
  ['POST revert?prefix=p', 'to'],
  ['POST revert?to=2027-01-01T00:00Z', 'whole-bucket'],
  ['POST touch/k', 'ttl'],
])('rejects %s', async ([line = '', field]) => {
  expect(await json(line)).toMatchObject({ status: 400, field });
});

test('a revert rejects a condition instead of ignoring it', async () => {
  expect(await json('POST revert/k', undefined, { 'If-Match': '"1"' })).toMatchObject({
    status: 400,
    field: 'If-Match',
  });
});

test('writes return what they found', async () => {
  expect(await json('PUT keys/w?return-previous=true', '1')).toMatchObject({ state: 'absent' });
  expect(await json('PUT keys/w?return-previous=true', '2')).toMatchObject({ versions: [{ value: '1' }] });
  expect((await send('POST touch/w?never=true')).status).toBe(204);
  expect(await json('POST touch/w?ttl=1h&return-value=true')).toMatchObject({
    versions: [{ value: '2', expiresAt: expect.any(String) }],
  });
  const taken = await send('DELETE keys/w?return-previous=true');
  expect([taken.headers.get('kindred-existed'), await taken.json()]).toMatchObject([
    'true',
    { versions: [{ value: '2' }] },
  ]);
  expect((await send('DELETE keys/w')).headers.get('kindred-existed')).toBe('false');
  expect((await send('POST touch/w?ttl=1h')).status).toBe(404);
  const writes = [
    { key: 'x', put: '' },
    { key: 'n', add: 2 },
  ];
  expect(await json('POST transaction', JSON.stringify({ writes }))).toMatchObject({
    counts: [{ write: 1, path: [], count: '2' }],
  });
});
