/** Typed buckets, bucket creation and the other behavior that depends on how a real node responds. */

import { setImmediate } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { RealCluster } from '../../../test/support/clusters/real-cluster.ts';
import {
  type BucketEvent,
  Client,
  type ClientOptions,
  ConflictError,
  deletion,
  jsonSetUnion,
  lastValue,
  lastWriter,
  textCodec,
  Value,
} from '../src/index.ts';
import { clientOf, failureOf } from './support/fixtures.ts';

const HOUR_MS = 3_600_000;
let cluster: RealCluster;
let client: Client;
let endpoint: string;

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 1, engine: 'memory', readyWithinMs: 150_000 });
  endpoint = `127.0.0.1:${cluster.nodes[0]?.ports.client}`;
  client = new Client(`kindred://${endpoint}`, { timeoutMs: 30_000 });
  await client.ensureBucket('exact', { conflictPolicy: 'LINEARIZABLE' });
});

afterAll(async () => {
  client?.close();
  await cluster?.[Symbol.asyncDispose]();
});

function another(options: ClientOptions): Client {
  return clientOf([endpoint], { timeoutMs: 30_000, ...options });
}

async function siblings(key: string, ...values: readonly unknown[]): Promise<void> {
  const { context } = await client.get('default', key);
  for (const value of values) {
    if (value === deletion) await client.delete('default', key, { context });
    else await client.put('default', key, Value.json(value), { context });
  }
}

async function expiryOf(bucket: string, key: string): Promise<Date | undefined> {
  const read = await client.get(bucket, key);
  if (read.state !== 'found') throw new Error(`${key} is ${read.state}`);
  return read.version.expireTime;
}

describe('a typed bucket', () => {
  test('stores falsy values, and distinguishes them from an absent key', async () => {
    const bucket = client.bucket('default/falsy');
    const values = [null, 0, '', false];
    for (const [place, value] of values.entries()) await bucket.put(String(place), value);
    expect(await bucket.getMany(['0', '1', '2', '3', 'absent', '1'])).toEqual([...values, undefined, 0]);
    expect(await bucket.getMany([])).toEqual([]);
    const listed: unknown[] = [];
    for await (const { value } of bucket.list()) listed.push(value);
    expect(listed).toEqual(values);
    expect(await bucket.update('1', () => undefined)).toBe(0);
    expect(await bucket.update('1', () => null)).toBeNull();
    expect(await bucket.update('1', () => deletion)).toBeUndefined();
    expect(await bucket.get('1')).toBeUndefined();
  });

  test('passes values to its resolver oldest first, without deletions', async () => {
    await siblings('ordered', 'a', deletion, 'b', 'c');
    const joined = client.bucket<string>('default', { resolver: (values) => values.join('') });
    expect(await joined.get('ordered')).toBe('abc');
    expect(await client.bucket('default', { resolver: lastValue }).get('ordered')).toBe('c');
    expect(await joined.update('ordered', (current) => `${current}d`)).toBe('abcd');
  });

  test('awaits an async resolver, and never stores a promise', async () => {
    await siblings('awaited', 70, 30);
    const bucket = client.bucket<number>('default', { resolver: async (values) => Math.max(...values) });
    expect([await bucket.get('awaited'), await bucket.getMany(['awaited'])]).toEqual([70, [70]]);
    expect(await bucket.update('awaited', (current = 0) => current + 1)).toBe(71);
    await expect(bucket.put('awaited', Promise.resolve(1) as never)).rejects.toThrow('it is a promise');
    expect(await bucket.get('awaited')).toBe(71);
  });

  test("falls back to the client's resolver, and never lets read defaults hide a conflict", async () => {
    await siblings('hidden', ['a'], ['b']);
    const read = { onConflict: 'PICK_LATEST', omitData: true } as const;
    const bucket = another({ read }).bucket('default');
    for (const call of [() => bucket.get('hidden'), () => bucket.getMany(['hidden'])])
      await expect(call()).rejects.toBeInstanceOf(ConflictError);
    const resolved = another({ read, resolvers: { default: jsonSetUnion } }).bucket('default');
    expect(await resolved.get('hidden')).toEqual(['a', 'b']);
  });

  test('rejects a resolver that would delete the key by mistake', async () => {
    expect(() => client.bucket('default', { resolver: lastWriter as never })).toThrow('lastValue');
    await siblings('forgotten', 1, 2);
    const bucket = client.bucket<unknown>('default', { resolver: () => undefined });
    await expect(bucket.update('forgotten', () => 3)).rejects.toThrow('resolver: must return a value');
  });

  test('uses a custom codec, and names the key that it cannot convert', async () => {
    const codec = { encode: String, decode: (stored: Value): bigint => BigInt(stored.text()) };
    const bucket = client.bucket<bigint>('default', { codec });
    await bucket.put('big', 2n ** 70n);
    expect(await bucket.get('big')).toBe(2n ** 70n);
    await client.put('default', 'big', 'text');
    expect(await failureOf(bucket.update('big', () => 1n))).toMatchObject({
      message: expect.stringContaining('cannot decode the value of key "big"'),
      outcome: 'NOT_APPLIED',
      cause: expect.any(SyntaxError),
    });
    await expect(client.bucket('default').put('big', Number.NaN)).rejects.toThrow(
      'cannot encode the value of key "big"',
    );
  });

  test("keeps an expiration time, and gives a new key the bucket's default TTL", async () => {
    await client.ensureBucket('expiring', { defaultTtlMs: HOUR_MS });
    const bucket = client.bucket<number>('expiring');
    await bucket.update('k', () => 1);
    const first = await expiryOf('expiring', 'k');
    expect(first).toBeInstanceOf(Date);
    await bucket.update('k', () => 2);
    expect(await expiryOf('expiring', 'k')).toEqual(first);
    await bucket.update('k', () => 3, { ttlMs: 9 * HOUR_MS });
    expect(Number(await expiryOf('expiring', 'k'))).toBeGreaterThan(Number(first) + 7 * HOUR_MS);
    await client.touch('expiring', 'k', { never: true });
    await bucket.update('k', () => 4);
    expect(await expiryOf('expiring', 'k')).toBeUndefined();
  });

  test('runs concurrent prefix deletions, and deletes everything only on request', {
    tags: 'gate',
  }, async () => {
    await client.ensureBucket('doomed');
    const bucket = client.bucket<number>('doomed');
    for (const key of ['a/1', 'a/2', 'b/1', 'c']) await bucket.put(key, 1);
    await client.put('doomed/group', 'a/1', '1');
    expect(await Promise.all([bucket.deletePrefix('a/'), bucket.deletePrefix('b/')])).toEqual([2, 1]);
    expect(await failureOf(client.bucket('missing').deletePrefix('a'))).toMatchObject({
      reason: 'BUCKET_UNKNOWN',
      outcome: 'NOT_APPLIED',
    });
    await expect(bucket.deletePrefix('')).rejects.toThrow('{ all: true }');
    expect(await bucket.deletePrefix('', { all: true, ungrouped: true })).toBe(1);
    expect(await client.bucket('doomed/group').deletePrefix('', { all: true })).toBe(1);
  });

  test('watches decoded changes and deletions', async () => {
    const bucket = client.bucket<number>('default');
    const watch = bucket.watch('watched/');
    const events: BucketEvent<number>[] = [];
    for await (const event of watch) {
      events.push(event);
      if (event.kind === 'synced') await bucket.put('watched/1', 7);
      else if (event.kind === 'change' && event.value === undefined) break;
      else await bucket.delete('watched/1');
    }
    expect(events.slice(0, 2)).toEqual([
      { kind: 'synced' },
      { kind: 'change', key: 'watched/1', value: 7, replayed: false },
    ]);
    expect(events.at(-1)).toEqual({ kind: 'change', key: 'watched/1', value: undefined, replayed: false });
    expect(watch.resumeToken).not.toBe('');
    await bucket.put('watched/2', 8);
    const current = bucket.watchKey('watched/2', { includeCurrent: true })[Symbol.asyncIterator]();
    onTestFinished(async () => void (await current.return?.()));
    expect((await current.next()).value).toEqual({
      kind: 'change',
      key: 'watched/2',
      value: 8,
      replayed: false,
    });
  });

  test('reports an unreadable key to a watch, and continues', async () => {
    await client.put('default', 'mixed/text', 'not JSON');
    await siblings('mixed/raced', 1, 2);
    const errors: Record<string, string> = {};
    for await (const event of client.bucket('default').watch('mixed/', { includeCurrent: true })) {
      if (event.kind === 'synced') break;
      if (event.kind === 'error') errors[event.key] = event.error.message;
    }
    expect(errors).toEqual({
      'mixed/text': expect.stringContaining('cannot decode'),
      'mixed/raced': expect.stringContaining('2 siblings'),
    });
  });
});

describe('the JSON codec', () => {
  test.each([
    Number.POSITIVE_INFINITY,
    new Map([[1, 2]]),
    new Set([1]),
    Uint8Array.of(1),
    new Date(''),
    undefined,
  ])('rejects %s', (item) => {
    expect(() => client.bucket('default').encode('k', { a: [0, item] })).toThrow('$.a[1] ');
  });

  test('returns the numbers that it stored', async () => {
    const value = [2 ** 60, 2n ** 60n, -(10n ** 30n) - 1n, 1e300, 0.1 + 0.2, '\\" 1234567890123456789'];
    await client.bucket('default').put('numbers', value);
    expect(await client.bucket('default').update('numbers', (same) => same)).toEqual(value);
  });

  test('keeps large integers apart in a union', async () => {
    const { context } = await client.get('default', 'ids');
    for (const last of '89') await client.put('default', 'ids', `[123456789012345678${last}]`, { context });
    const ids = another({ resolvers: { default: jsonSetUnion } }).bucket('default');
    expect(await ids.get('ids')).toEqual([1234567890123456788n, 1234567890123456789n]);
  });
});

test('a typed update without a resolver succeeds even if it creates siblings', async () => {
  const bucket = client.bucket<number>('default');
  const update = bucket.update('unmerged', () => bucket.put('unmerged', 1).then(() => 2));
  expect(await update).toBe(2);
  expect(await failureOf(bucket.get('unmerged'))).toMatchObject({ name: 'ConflictError' });
});

test('a lock is free after its acquisition is aborted at any step', async ({ annotate }) => {
  let longestMs = 0;
  const abortedAfter = async (ticks: number): Promise<boolean> => {
    const abort = new AbortController();
    const options = { ttlMs: HOUR_MS, signal: abort.signal };
    const acquiring = client.lock('exact', 'aborted', options).catch((error: Error) => error);
    for (let tick = 0; tick < ticks; tick++) await setImmediate();
    abort.abort();
    const abortedMs = performance.now();
    const result = await acquiring;
    if (result instanceof Error) expect(result.name).toBe('AbortError');
    else await result.release();
    const next = await client.lock('exact', 'aborted', { waitMs: 120_000 });
    longestMs = Math.max(longestMs, performance.now() - abortedMs);
    await next.release();
    return result instanceof Error;
  };
  let ticks = 0;
  while (await abortedAfter(ticks)) ticks += 1 + (ticks >> 1);
  expect(ticks).toBeGreaterThan(0);
  await annotate(`the lock was free after at most ${Math.ceil(longestMs)} ms`);
});

test('ensureBucket accepts QUORUM as the level of a linearizable bucket', async () => {
  const settings = { conflictPolicy: 'LINEARIZABLE', readLevel: 'QUORUM', writeLevel: 'QUORUM' } as const;
  expect(await client.ensureBucket('quorum', settings)).toBe(true);
});

test('ensureBucket applies every setting, and compares those that the caller names', async () => {
  const settings = {
    conflictPolicy: 'LAST_WRITE_WINS',
    defaultTtlMs: 1234,
    replication: 1,
    readLevel: 'LOCAL_QUORUM',
    writeLevel: 'ONE',
    durability: 'SYNC_ONE',
    handoff: 'SLOPPY',
    blindWrite: 'REJECT',
    siblingsWarn: 3,
    siblingsMax: 4,
    valueBytesMax: 5000,
  } as const;
  expect(await client.ensureBucket('tuned', settings)).toBe(true);
  expect(await client.ensureBucket('tuned', settings)).toBe(false);
  expect(await failureOf(client.ensureBucket('tuned', { readLevel: 'ALL' }))).toMatchObject({
    code: 'FAILED_PRECONDITION',
    message: expect.stringContaining('readLevel is LOCAL_QUORUM instead of ALL'),
  });
  await expect(client.ensureBucket('No!')).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
});

test('a context that went through JSON still protects a concurrent write', async () => {
  const { context } = await client.put('exact', 'page', 'draft');
  const form = JSON.parse(JSON.stringify({ context }));
  await client.put('exact', 'page', 'by Ben', form);
  await expect(client.put('exact', 'page', 'by Ann', form)).rejects.toMatchObject({ reason: 'CONFLICT' });
});

test('updates that race with keepExpiry keep the expiration time', async () => {
  await client.put('default', 'raced', '[]', { ttlMs: HOUR_MS });
  const expireTime = await expiryOf('default', 'raced');
  const options = { keepExpiry: true, resolver: jsonSetUnion };
  const overtaken = async (): Promise<string> => {
    await client.update('default', 'raced', () => '["a"]', options);
    return '["b"]';
  };
  await client.update('default', 'raced', overtaken, options);
  expect(await expiryOf('default', 'raced')).toEqual(expireTime);
});

describe("a client's default levels", () => {
  const defaults = {
    read: { consistency: 'ONE', fallback: ['ONE'] },
    write: { replicas: 1, durability: 'BUFFERED', handoff: 'SLOPPY' },
  } as const;
  const keys = ['exact', 'default'].map((bucket) => ({ bucket, key: 'levels' }));

  test.each<[string, (weak: Client) => PromiseLike<unknown>]>([
    ['get', (weak) => weak.get('exact', 'levels')],
    ['update', (weak) => weak.update('exact', 'levels', () => 'v')],
    ['counter', (weak) => weak.counter('exact', 'levels/count').add()],
    ['count', (weak) => weak.count('exact/levels')],
    ['pipeline', (weak) => weak.pipeline().put('exact', 'levels', 'v')],
    ['getMany', (weak) => weak.bucket('exact').getMany(['absent'])],
    ['batchWrite', (weak) => weak.batchWrite(keys.map((key) => ({ kind: 'delete', ...key })))],
  ])("don't apply to %s in a linearizable bucket", async (_, call) => {
    await expect(Promise.resolve(call(another(defaults)))).resolves.toBeDefined();
  });

  test('still apply to other buckets, and a level in the call is still an error', async () => {
    const weak = another(defaults);
    await weak.get('exact', 'levels');
    const levels: unknown[] = [];
    for await (const result of weak.batchGet(keys))
      levels[result.index] = result.kind === 'ok' ? result.answer.report.achieved : result.error;
    expect(levels).toEqual(['LINEARIZABLE', 'ONE']);
    const rejected = { code: 'INVALID_ARGUMENT' };
    await expect(weak.get('exact', 'k', { consistency: 'ONE' })).rejects.toMatchObject(rejected);
    await expect(weak.pipeline().get('exact', 'k', { consistency: 'ONE' })).rejects.toMatchObject(rejected);
    await expect(another({ read: { replicas: 9 } }).get('default', 'k')).rejects.toMatchObject(rejected);
  });
});

test('a lock in the wrong kind of bucket says which kind it needs', async () => {
  await expect(client.lock('default', 'job')).rejects.toThrow('a lock requires a linearizable bucket');
});

test("a node's HTTP port is reported as the wrong port", async () => {
  const wrong = clientOf([`127.0.0.1:${cluster.nodes[0]?.ports.http}`], { timeoutMs: 30_000 });
  await expect(wrong.get('default', 'k')).rejects.toThrow('HTTP port');
});

test('a swapped client certificate and key are reported', () => {
  const tls = {
    cert: Buffer.from('-----BEGIN PRIVATE KEY-----'),
    key: Buffer.from('-----BEGIN CERTIFICATE-----'),
  };
  expect(() => another({ tls })).toThrow('swapped');
});

describe('as a cache', () => {
  test("has agrees with get if the client's resolver chooses a deletion", async () => {
    await siblings('cache/deleted', 'old', deletion);
    const resolved = another({ resolvers: { default: lastWriter } }).bucket('default');
    expect([
      await resolved.has('cache/deleted'),
      await client.bucket('default').has('cache/deleted'),
    ]).toEqual([false, true]);
  });

  test('putMany sends nothing if an entry is invalid', async () => {
    const texts = client.bucket('default', { codec: textCodec });
    const invalid: unknown[] = [
      new Map([
        ['cache/a', 'fine'],
        ['cache/b', '\ud800'],
      ]),
      [
        ['cache/a', 'fine'],
        [7, 'fine'],
      ],
      { 'cache/a': 'fine' },
      ['ab'],
    ];
    for (const entries of invalid) {
      const error = await failureOf(texts.putMany(entries as [string, string][]));
      expect(error).toMatchObject({ code: 'INVALID_ARGUMENT', outcome: 'NOT_APPLIED' });
    }
    expect(await texts.has('cache/a')).toBe(false);
  });

  test('a bulk write is NOT_APPLIED only if it wrote no key', async () => {
    const bucket = client.bucket('default');
    expect(await failureOf(bucket.deleteMany(['']))).toMatchObject({
      outcome: 'NOT_APPLIED',
      safeToRetry: true,
    });
    expect(await failureOf(bucket.deleteMany(['cache/c', '']))).toMatchObject({
      code: 'INVALID_ARGUMENT',
      outcome: 'UNKNOWN',
      failed: [{ key: '', error: { outcome: 'NOT_APPLIED' } }],
    });
  });
});
