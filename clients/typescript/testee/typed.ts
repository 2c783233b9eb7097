/** Typed buckets, bucket creation and held watches. */

import { BulkWriteError, bytesCodec, type Client, type Codec, lastValue, textCodec } from '../src/index.ts';
import { rangeOf } from './iterations.ts';
import { bytes, type Json, point, UnknownRequest } from './json.ts';

const codecs: Readonly<Record<string, Codec<string>>> = {
  text: textCodec,
  bytes: {
    encode: (base64) => bytesCodec.encode(bytes(base64)),
    decode: (stored) => Buffer.from(bytesCodec.decode(stored)).toString('base64'),
  },
};

export async function typed(client: Client, request: Json, signal: AbortSignal): Promise<Json> {
  const { method, resolver, key = '', keys, prefix = '', value, ttlMs, add } = request;
  if (resolver !== undefined && resolver !== 'union') throw new UnknownRequest(`no resolver "${resolver}"`);
  const bucket = client.bucket<string[]>(request['bucket'], {
    resolver: resolver && ((values) => [...new Set(values.flat())].sort()),
    codec: codecs[request['codec']] as Codec<never> | undefined,
  });
  switch (method) {
    case 'order':
      return order(client, request);
    case 'get':
      return { value: (await bucket.get(bytes(key), { signal })) ?? null };
    case 'move': {
      const [from, to] = keys.map(bytes);
      const [source, target] = await bucket.getTogether([from, to]);
      const move = bucket.transaction().check(from, source.unchanged).check(to, target.unchanged);
      move.delete(from).put(to, source.value ?? []);
      return { applied: [(await move.commit()).applied, (await move.commit()).applied] };
    }
    case 'getMany':
      return { values: (await bucket.getMany(keys.map(bytes), { signal })).map((one) => one ?? null) };
    case 'put':
      await bucket.put(bytes(key), value, { ttlMs: ttlMs && Number(ttlMs), signal });
      return {};
    case 'has':
      return { found: await bucket.has(bytes(key), { signal }) };
    case 'keys': {
      const found: string[] = [];
      for await (const one of bucket.keys(bytes(prefix), { signal, ungrouped: request['ungrouped'] }))
        found.push(Buffer.from(one).toString('base64'));
      return { keys: found };
    }
    case 'touch':
      return { applied: await bucket.touch(bytes(key), { ttlMs, never: request['never'], signal }) };
    case 'putIfAbsent':
      return { applied: await bucket.putIfAbsent(bytes(key), value, { ttlMs, signal }) };
    case 'putMany': {
      const entries = request['entries'].map((entry: Json) => [bytes(entry['key']), entry['value']]);
      return failedKeys(bucket.putMany(entries, { ttlMs, signal }));
    }
    case 'deleteMany':
      return failedKeys(bucket.deleteMany(keys.map(bytes), { signal }));
    case 'delete':
      await bucket.delete(bytes(key), { signal });
      return {};
    case 'update':
      return { value: await bucket.update(bytes(key), (current = []) => [...current, add], { signal }) };
    case 'list': {
      const entries: Json[] = [];
      const { limit, reverse, resumeToken } = request;
      const listing = bucket.list({ ...rangeOf(request), limit, reverse, resumeToken, signal });
      for await (const entry of listing)
        entries.push({ key: Buffer.from(entry.key).toString('base64'), value: entry.value });
      return { entries, resumeToken: listing.resumeToken };
    }
    case 'children': {
      const children = await Array.fromAsync(bucket.children(bytes(prefix), { signal }));
      return {
        children: children.map((one) => ({
          key: Buffer.from(one.key).toString('base64'),
          folder: one.isFolder,
        })),
      };
    }
    case 'take':
      return { value: (await bucket.take(bytes(key), { signal })) ?? null };
    case 'getAndTouch':
      return { value: (await bucket.getAndTouch(bytes(key), { ttlMs, signal })) ?? null };
    case 'getAt':
      return { value: (await bucket.getAt(bytes(key), point(request['at']) ?? '', { signal })) ?? null };
    case 'deletePrefix':
      return { deleted: await bucket.deletePrefix(bytes(prefix), { signal }) };
    default:
      throw new UnknownRequest(`no method "${method}"`);
  }
}

async function failedKeys(write: Promise<void>): Promise<Json> {
  try {
    await write;
    return { failed: [] };
  } catch (thrown) {
    if (!(thrown instanceof BulkWriteError)) throw thrown;
    return {
      failed: thrown.failed.map(({ key, error }) => ({
        key: Buffer.from(key).toString('base64'),
        outcome: error.outcome,
      })),
    };
  }
}

const sample = {
  id: 1234567890123456789n,
  paid: false,
  note: '<é😀>',
  price: 0.1,
  coupon: null,
  tags: [],
  counts: { a: 1 },
  items: [{ name: 'tea' }],
};

async function order(client: Client, { action, bucket, key }: Json): Promise<Json> {
  const orders = client.bucket<typeof sample>(bucket, {
    resolver: (all) => ({ ...lastValue(all), items: all.flatMap(({ items }) => items) }),
  });
  if (action === 'put' || action === 'putNaN') {
    await orders.put(bytes(key), action === 'put' ? sample : { ...sample, price: Number.NaN });
    return {};
  }
  if (action === 'copy') {
    const records = client.bucket<Json>(bucket);
    const read = await records.update(bytes(key), (record = {}) => record);
    await records.put(bytes(key), { ...read, date: read['date'] && new Date(read['date']) });
    return {};
  }
  if (action === 'list') {
    const keys: string[] = [];
    try {
      for await (const entry of orders.list()) keys.push(entry.key);
      return { keys, errors: 0 };
    } catch {
      return { keys, errors: 1 };
    }
  }
  const { id } = await orders.update(bytes(key), (old = sample) =>
    action === 'pay'
      ? { ...old, paid: true, items: [...old.items, { name: 'receipt' }] }
      : { ...old, items: old.items.with(0, { ...old.items[0], name: 'coffee' }) },
  );
  return { id: String(id) };
}

export async function ensureBucket(client: Client, request: Json, signal: AbortSignal): Promise<Json> {
  const { bucket, conflictPolicy, defaultTtlMs, history, historyMs } = request;
  const settings = { conflictPolicy, history, historyMs, defaultTtlMs: defaultTtlMs && Number(defaultTtlMs) };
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
