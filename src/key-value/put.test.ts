import fc from 'fast-check';
import { beforeEach, expect, test } from 'vitest';
import { type Clients, failureOf, testBucket } from '../../test/support/grpc/client-port.ts';
import { portForTest } from '../../test/support/grpc/connected-port.ts';
import { addSibling, dataOf, key, text } from '../../test/support/services/key-value.ts';
import { BlindWrite, ConsistencyLevel, Value } from '../gen/kindred/v1/types.ts';
import { encodeValue } from './stored-value.ts';

let clients: Clients;

beforeEach(async () => {
  ({ clients } = await portForTest({
    buckets: [{ ...testBucket, name: 'short', ttlMs: 3_600_000, valueBytesMax: 10, siblingsMax: 2 }],
  }));
});

test('put, get, overwrite, delete, re-create', async () => {
  const { keyValue } = clients;
  const put = await keyValue.put({
    key,
    value: { ...text('one'), contentType: 'text/plain', metadata: { a: '1' } },
  });
  expect(put.dot?.counter).toBe(1);
  expect(put.report).toMatchObject({
    acked: 3,
    synced: 3,
    achieved: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM,
  });
  let got = await keyValue.get({ key });
  expect(got.state).toBe(1);
  expect(got.versions[0]?.body).toEqual({
    $case: 'value',
    value: { data: Buffer.from('one'), contentType: 'text/plain', metadata: { a: '1' } },
  });
  expect(got.versions[0]?.clock?.entries).toEqual([]);
  expect(got.report).toMatchObject({ coordinator: 'n1', replicasAsked: 2 });

  await keyValue.put({ key, value: text('two') });
  got = await keyValue.get({ key });
  expect(dataOf(got.versions)).toEqual(['two']);
  expect(got.versions[0]?.clock?.entries).toEqual([put.dot]);

  const deleted = await keyValue.delete({ key });
  expect(deleted.dot?.counter).toBe(3);
  got = await keyValue.get({ key });
  expect([got.state, got.versions]).toEqual([3, []]);
  await keyValue.put({ key, value: text('three'), causality: { $case: 'context', value: got.context } });
  expect(dataOf((await keyValue.get({ key })).versions)).toEqual(['three']);
});

test('a write reports the number of versions that the key holds', async () => {
  const { keyValue } = clients;
  const first = await keyValue.put({ key, value: text('first') });
  expect(first.versionsHeld).toBe(1);
  const causality = { $case: 'context', value: first.context } as const;
  const requestId = Buffer.alloc(16, 7);
  const left = await keyValue.put({ key, value: text('left'), causality, options: { requestId } });
  expect(left.versionsHeld).toBe(1);
  const right = await keyValue.put({ key, value: text('right'), causality });
  expect(right.versionsHeld).toBe(2);
  // A retry reports the current count.
  const repeated = await keyValue.put({ key, value: text('left'), causality, options: { requestId } });
  expect(repeated).toMatchObject({ versionsHeld: 2, report: { replayed: true } });
  const deleted = await keyValue.delete({ key, causality });
  expect(deleted.versionsHeld).toBe(3);
  const { context } = await keyValue.get({ key });
  const resolved = await keyValue.put({
    key,
    value: text('both'),
    causality: { $case: 'context', value: context },
  });
  expect(resolved.versionsHeld).toBe(1);
});

test('rejects a context that is corrupt or belongs to another key or cluster', async () => {
  const { keyValue } = clients;
  const put = await keyValue.put({ key, value: text('x') });
  const other = { key: Buffer.from('other') };
  const flipped = Buffer.from(put.context);
  flipped[12] = (flipped[12] as number) ^ 1;
  for (const [target, context] of [
    [other, put.context],
    [key, flipped],
    [key, put.context.subarray(0, 9)],
    [{ ...key, bucket: 'short' }, put.context],
  ] as const) {
    const failure = await failureOf((options) =>
      keyValue.put(
        { key: target, value: text('y'), causality: { $case: 'context', value: context } },
        options,
      ),
    );
    expect(failure).toMatchObject({ code: 3, detail: { reason: 5, field: 'context', writeOutcome: 1 } });
  }
  expect(dataOf((await keyValue.get({ key })).versions)).toEqual(['x']);
});

test('blind REJECT fails on a live key and returns its context, and ADD_SIBLING keeps all versions', async () => {
  const { keyValue } = clients;
  const reject = { $case: 'blind', value: BlindWrite.BLIND_WRITE_REJECT } as const;
  await keyValue.put({ key, value: text('a'), causality: reject });
  const failure = await failureOf((options) =>
    keyValue.put({ key, value: text('b'), causality: reject }, options),
  );
  expect(failure).toMatchObject({ code: 9, detail: { reason: 20, writeOutcome: 1, safeToRetry: true } });
  const replaced = await keyValue.put({
    key,
    value: text('c'),
    causality: { $case: 'context', value: failure.detail?.context as Uint8Array },
  });
  expect(replaced.dot?.counter).toBe(2);
  await keyValue.put({ key, value: text('d'), causality: addSibling });
  expect((await keyValue.get({ key })).versions).toHaveLength(2);
});

test('limits siblings, and the error carries a context that resolves them', async () => {
  const { keyValue } = clients;
  const bounded = { key: Buffer.from('k'), bucket: 'short' };
  await keyValue.put({ key: bounded, value: text('a'), causality: addSibling });
  await keyValue.put({ key: bounded, value: text('b'), causality: addSibling });
  const failure = await failureOf((options) =>
    keyValue.put({ key: bounded, value: text('c'), causality: addSibling }, options),
  );
  expect(failure).toMatchObject({ code: 9, detail: { reason: 7, writeOutcome: 1 } });
  await keyValue.put({
    key: bounded,
    value: text('abc'),
    causality: { $case: 'context', value: failure.detail?.context as Uint8Array },
  });
  expect(dataOf((await keyValue.get({ key: bounded })).versions)).toEqual(['abc']);
});

test('converts a TTL once, applies the bucket default, and treats an expired value as absent', async () => {
  const { keyValue } = clients;
  await keyValue.put({ key, value: text('x'), expiry: { $case: 'ttl', value: { seconds: 3600, nanos: 0 } } });
  const first = await keyValue.get({ key });
  const second = await keyValue.get({ key });
  expect(first.versions[0]?.expireTime).toBeDefined();
  expect(first.versions[0]?.expireTime).toEqual(second.versions[0]?.expireTime);
  await keyValue.put({ key, value: text('y'), expiry: { $case: 'keepExpiry', value: true } });
  expect((await keyValue.get({ key })).versions[0]?.expireTime).toEqual(first.versions[0]?.expireTime);

  await keyValue.put({ key: { ...key, bucket: 'short' }, value: text('x') });
  const defaulted = await keyValue.get({ key: { ...key, bucket: 'short' } });
  expect(defaulted.versions[0]?.expireTime?.seconds).toBeGreaterThan(1_700_000_000);

  await keyValue.put({
    key,
    value: text('z'),
    expiry: { $case: 'expireTime', value: { seconds: 1, nanos: 0 } },
  });
  const expired = await keyValue.get({ key });
  expect([expired.state, expired.versions]).toEqual([3, []]);
});

const words = fc.string({ unit: 'grapheme', maxLength: 12 });
const metadata = fc.dictionary(words, words, { maxKeys: 8 });

test('equal values encode identically regardless of metadata order', () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 40 }), words, metadata, (data, contentType, facts) => {
      const names = Object.keys(facts);
      const reversed = Object.fromEntries(names.reverse().map((name) => [name, facts[name] as string]));
      const bytes = encodeValue({ data, contentType, metadata: facts });
      expect(encodeValue({ data, contentType, metadata: reversed })).toEqual(bytes);
      expect(Value.decode(bytes)).toEqual({ data, contentType, metadata: facts });
    }),
  );
});

test('a data-only value encodes the same as with the generated code', () => {
  for (const length of [0, 1, 127, 128, 16_383, 16_384, 70_000]) {
    const value = { data: new Uint8Array(length).fill(length), contentType: '', metadata: {} };
    expect(Buffer.compare(encodeValue(value), Value.encode(value).finish())).toBe(0);
  }
  const noted = { data: new Uint8Array(300).fill(7), contentType: 'text/plain', metadata: { a: '' } };
  expect(encodeValue(noted)).toEqual(Value.encode(noted).finish());
});
