/** Resolves a conflict with openapi-fetch and the types that openapi-typescript generates from /v1/openapi.json. */

import createClient from 'openapi-fetch';
import type { components, paths } from './kindred.js';

const client = createClient<paths>({ baseUrl: process.argv[2] });
const route = '/v1/buckets/{bucket}/keys/{key}';
const prefix = 'openapi-typescript/';
const path = { bucket: 'default', key: `${prefix}cart` };

async function put(text: string, context?: string): Promise<string | undefined> {
  const { error, response } = await client.PUT(route, {
    params: { path, header: { 'Kindred-Context': context } },
    body: text,
    // By default, openapi-fetch encodes every body as JSON.
    bodySerializer: (body) => body,
    headers: { 'Content-Type': 'text/plain' },
  });
  if (error) throw new Error(error.detail);
  return response.headers.get('Kindred-Context') ?? undefined;
}

const get = () => client.GET(route, { params: { path, query: { 'on-conflict': 'all' } }, parseAs: 'text' });

// Two writes with the same context are concurrent, so Kindred keeps both.
const context = await put('milk');
await put('milk,eggs', context);
await put('milk,bread', context);

// Siblings have status 300, whose body openapi-fetch returns as an error but leaves out of the error's type.
const read = await get();
if (read.response.status === 300) {
  const conflict = read.error as unknown as components['schemas']['KeyState'];
  const siblings = conflict.versions.map(({ value }) => String(value)).sort();
  console.log('siblings:', ...siblings);
  const items = new Set(siblings.flatMap((sibling) => sibling.split(',')));
  await put([...items].sort().join(), conflict.context);
}
console.log('merged:', (await get()).data);

const query: { prefix: string; resume?: string } = { prefix };
do {
  const { data, error } = await client.GET('/v1/buckets/{bucket}/keys', { params: { path, query } });
  if (error) throw new Error(error.detail);
  for (const { key } of data.keys) console.log('key:', key);
  query.resume = data.resume;
} while (query.resume !== undefined);

const { error } = await client.PUT(route, { params: { path: { ...path, bucket: 'missing' } } });
console.log('error:', error?.reason, error?.outcome);
