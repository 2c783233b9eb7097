/** Typed buckets, bucket creation and held watches. */

import type { Client } from '../src/index.ts';
import { bytes, type Json, UnknownRequest } from './json.ts';

export async function typed(client: Client, request: Json, signal: AbortSignal): Promise<Json> {
  const { method, resolver, key = '', keys, prefix = '', value, ttlMs, add } = request;
  if (resolver !== undefined && resolver !== 'union') throw new UnknownRequest(`no resolver "${resolver}"`);
  const bucket = client.bucket<string[]>(request['bucket'], {
    resolver: resolver && ((values) => [...new Set(values.flat())].sort()),
  });
  switch (method) {
    case 'get':
      return { value: (await bucket.get(bytes(key), { signal })) ?? null };
    case 'getMany':
      return { values: (await bucket.getMany(keys.map(bytes), { signal })).map((one) => one ?? null) };
    case 'put':
      await bucket.put(bytes(key), value, { ttlMs: ttlMs && Number(ttlMs), signal });
      return {};
    case 'delete':
      await bucket.delete(bytes(key), { signal });
      return {};
    case 'update':
      return { value: await bucket.update(bytes(key), (current = []) => [...current, add], { signal }) };
    case 'list': {
      const entries: Json[] = [];
      for await (const entry of bucket.list(bytes(prefix), { signal }))
        entries.push({ key: Buffer.from(entry.key).toString('base64'), value: entry.value });
      return { entries };
    }
    case 'deletePrefix':
      return { deleted: await bucket.deletePrefix(bytes(prefix), { signal }) };
    default:
      throw new UnknownRequest(`no method "${method}"`);
  }
}

export async function ensureBucket(client: Client, request: Json, signal: AbortSignal): Promise<Json> {
  const { bucket, conflictPolicy, defaultTtlMs } = request;
  const settings = { conflictPolicy, defaultTtlMs: defaultTtlMs && Number(defaultTtlMs) };
  return { created: await client.ensureBucket(bucket, settings, { signal }) };
}

/** Responds when every watch has started. The watches end when the client closes. */
export async function holdWatches(client: Client, { bucket, prefix, count }: Json): Promise<Json> {
  const started = Array.from({ length: count }, (_, number) => {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const follow = async (): Promise<void> => {
      const key = Buffer.concat([bytes(prefix), Buffer.from(String(number))]);
      for await (const { kind } of client.watch(bucket, { key })) if (kind === 'synced') resolve();
    };
    follow().catch(reject);
    return promise;
  });
  await Promise.all(started);
  return {};
}
