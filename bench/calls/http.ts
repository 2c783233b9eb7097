/** Makes the calls in `call.ts` through the HTTP API, with `fetch`. The target is a node's origin. */

import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import type { Implementations, Work } from './call.ts';
import { transactionOf, valueBytesIn, writesOf } from './json.ts';

/** The members of all the responses that the calls read. */
interface Body {
  readonly keys: readonly { readonly outcome?: string }[];
  readonly resume?: string;
  readonly count: string;
  readonly fields: readonly [{ readonly count: string }];
  readonly set: readonly string[];
  readonly revisions: readonly string[];
  readonly outcome: string;
}

interface ScanOptions {
  readonly limit?: number;
  readonly figureOf?: (page: Body) => number;
}

const pageKeys = 1_000;

async function send(
  origin: string,
  work: Work,
  method: string,
  path: string,
  init: RequestInit = {},
): Promise<Response> {
  const response = await fetch(`${origin}/v1/buckets/${work.bucket}/${path}`, { method, ...init });
  if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`);
  return response;
}

async function json(...request: Parameters<typeof send>): Promise<Body> {
  return (await (await send(...request)).json()) as Body;
}

async function sizeOf(...request: Parameters<typeof send>): Promise<number> {
  return (await (await send(...request)).arrayBuffer()).byteLength;
}

/** Returns 1 if the request succeeds. */
async function succeeds(...request: Parameters<typeof send>): Promise<number> {
  await sizeOf(...request);
  return 1;
}

export function put(work: Work, origin: string, headers: Record<string, string> = {}): Promise<number> {
  return succeeds(origin, work, 'PUT', `keys/${work.key}`, { body: work.value, headers });
}

function patch(work: Work, origin: string, change: object): Promise<Body> {
  return json(origin, work, 'PATCH', `keys/${work.key}`, { body: JSON.stringify(change) });
}

/** Adds up a figure of all pages, which is the number of their rows by default. */
export async function scan(
  work: Work,
  origin: string,
  parameters: Record<string, string>,
  { limit = 0, figureOf = (page: Body) => page.keys.length }: ScanOptions = {},
): Promise<number> {
  const query = new URLSearchParams({ prefix: work.prefix, ...parameters });
  for (let [left, sum] = [limit || Number.POSITIVE_INFINITY, 0]; ; ) {
    query.set('limit', String(Math.min(pageKeys, left)));
    const page = await json(origin, work, 'GET', `keys?${query}`);
    left -= page.keys.length;
    sum += figureOf(page);
    if (page.resume === undefined || left === 0) return sum;
    query.set('resume', page.resume);
  }
}

async function* events(
  origin: string,
  work: Work,
  method: string,
  path: string,
): AsyncGenerator<{ name: string; data: Body }> {
  const input = Readable.fromWeb((await send(origin, work, method, path)).body as ReadableStream);
  const lines = createInterface({ input });
  try {
    let name = '';
    for await (const line of lines) {
      if (line.startsWith('event: ')) name = line.slice('event: '.length);
      if (!line.startsWith('data: ')) continue;
      if (name === 'problem') throw new Error(`${method} ${path}: ${line}`);
      yield { name, data: JSON.parse(line.slice('data: '.length)) };
    }
  } finally {
    lines.close();
    input.destroy();
  }
}

export const httpCalls: Implementations<string> = {
  get: (work, origin) => sizeOf(origin, work, 'GET', `keys/${work.key}`),
  has: (work, origin) => succeeds(origin, work, 'HEAD', `keys/${work.key}`),
  put,
  delete: (work, origin) => succeeds(origin, work, 'DELETE', `keys/${work.key}`),
  take: async (work, origin) =>
    valueBytesIn(await json(origin, work, 'DELETE', `keys/${work.key}?return-previous=true`)),
  touch: (work, origin) => succeeds(origin, work, 'POST', `touch/${work.key}?ttl=24h`),
  'put-if-absent': (work, origin) => put(work, origin, { 'If-None-Match': '*' }),
  'compare-and-set': (work, origin) => put(work, origin, { 'If-Match': `"${work.number}"` }),
  'get-together': async (work, origin) =>
    valueBytesIn(
      await json(origin, work, 'POST', 'transaction', { body: JSON.stringify({ get: work.keys() }) }),
    ),
  transact: async (work, origin) =>
    (await json(origin, work, 'POST', 'transaction', { body: transactionOf(work) })).revisions.length,
  add: async (work, origin) => Number((await patch(work, origin, { count: 1 })).count),
  'add-field': async (work, origin) =>
    Number((await patch(work, origin, { fields: { 0: { count: 1 } } })).fields[0].count),
  'add-members': (work, origin) =>
    patch(work, origin, { set: { add: work.members() } }).then(() => work.number),
  members: async (work, origin) => (await json(origin, work, 'GET', `keys/${work.key}`)).set.length,
  assign: (work, origin) =>
    patch(work, origin, { assign: { base64: work.value.toString('base64') } }).then(() => 1),
  async lock(work, origin) {
    const path = `keys/${work.prefix}`;
    const taken = await send(origin, work, 'PUT', `${path}?ttl=10s`, {
      body: '',
      headers: { 'If-None-Match': '*' },
    });
    const tag = taken.headers.get('ETag') as string;
    const body = JSON.stringify({
      writes: writesOf(work),
      lease: { key: work.prefix, revision: JSON.parse(tag) },
    });
    const attached =
      work.number === 0 ? 0 : (await json(origin, work, 'POST', 'transaction', { body })).revisions.length;
    return attached + (await succeeds(origin, work, 'DELETE', path, { headers: { 'If-Match': tag } }));
  },
  async watch(work, origin) {
    let changes = 0;
    for await (const { name } of events(
      origin,
      work,
      'GET',
      `watch?prefix=${work.prefix}&include-current=true`,
    )) {
      if (name === 'synced') break;
      if (name === 'change') changes++;
    }
    return changes;
  },
  async notify(work, origin) {
    for await (const { name, data } of events(origin, work, 'GET', `watch?prefix=${work.prefix}`)) {
      if (name === 'change') return valueBytesIn(data);
      if (name !== 'synced') continue;
      work.restartClock();
      await put(work, origin);
    }
    return 0;
  },
  list: (work, origin) => scan(work, origin, { values: 'true' }, { figureOf: valueBytesIn }),
  keys: (work, origin) => scan(work, origin, { values: 'false' }, { limit: work.number }),
  values: (work, origin) => scan(work, origin, { values: 'true' }, { limit: work.number }),
  folders: (work, origin) => scan(work, origin, { delimiter: '/' }),
  history: async (work, origin) => valueBytesIn(await json(origin, work, 'GET', `history/${work.key}`)),
  'get-at': (work, origin) => sizeOf(origin, work, 'GET', `keys/${work.key}?at=${work.number}`),
  revert: async (work, origin) =>
    Number((await json(origin, work, 'POST', `revert/${work.key}`)).outcome === 'restored'),
  async 'revert-prefix'(work, origin) {
    const path = `revert?prefix=${work.prefix}&to=${new Date(work.number).toISOString()}`;
    let restored = 0;
    for await (const { data } of events(origin, work, 'POST', path))
      restored += data.keys.filter(({ outcome }) => outcome === 'restored').length;
    return restored;
  },
};
