import { expect, test, vi } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { SeededRandom } from '../../test/support/fakes/seeded-random.ts';
import { field } from '../../test/support/grpc/large-requests.ts';
import { BatchWriteRequest, TransactRequest } from '../gen/kindred/v1/kv.ts';
import { Admission } from './admission.ts';
import { decodedSize, type MessageShape, shapeOf } from './decoded-size.ts';
import { measureRequest } from './method.ts';

const transact = 'kindred.v1.KeyValueService/Transact';
const shape = shapeOf(transact) as MessageShape;
const mib = 2 ** 20;

function admissionOf(bytesInFlightMax: number): Admission {
  return new Admission({ env: new FakeEnv() }, { requestsInFlightMax: 10, bytesInFlightMax });
}

test('a list that would not fit in memory is rejected by name', () => {
  const request = Buffer.alloc(4 * mib, field(2, field(1)));
  expect(measureRequest(transact, request, admissionOf(16 * mib))).toMatchObject({
    reason: 'too-large',
    field: 'mutations',
  });
});

test('garbage is collected only for a message that is huge for the budget, and will be decoded', () => {
  const collections = (items: number, bytesInFlightMax: number): number => {
    const env = Object.assign(new FakeEnv(), { collectGarbage: vi.fn() });
    const admission = new Admission({ env }, { requestsInFlightMax: 10, bytesInFlightMax });
    measureRequest(transact, Buffer.alloc(4 * items, field(2, field(1))), admission);
    return env.collectGarbage.mock.calls.length;
  };
  const itemBytes = decodedSize(shape, Buffer.alloc(4_000, field(2, field(1))), mib).bytes / 1_000;
  const huge = Math.ceil((17 * mib) / itemBytes);
  expect(collections(huge, 16 * mib)).toBe(1);
  expect(collections(huge, 64 * mib)).toBe(0);
  expect(collections(10_000, 16 * mib)).toBe(0);
  expect(collections(100_001, 16 * mib)).toBe(0);
});

test('on a small budget, garbage is collected in proportion to the large requests that are discarded', () => {
  const collections = (requestBytes: number, bytesInFlightMax: number): number => {
    const env = Object.assign(new FakeEnv(), { collectGarbage: vi.fn() });
    const admission = new Admission({ env }, { requestsInFlightMax: 10, bytesInFlightMax });
    for (let stream = 0; stream < 100; stream++) admission.discard(requestBytes);
    return env.collectGarbage.mock.calls.length;
  };
  expect(collections(4 * mib, 16 * mib)).toBe(25);
  expect(collections(4 * mib, 64 * mib)).toBe(0);
  expect(collections(mib / 2, 16 * mib)).toBe(0);
});

test('a list that no API accepts is rejected on any budget', () => {
  const request = Buffer.alloc(2 * 100_001, field(2));
  expect(measureRequest(transact, request, admissionOf(256 * mib))).toMatchObject({ field: 'mutations' });
});

test('the items of a packed list count too', () => {
  const measure = (items: number) =>
    measureRequest('kindred.v1.ReadOptions', field(6, Buffer.alloc(items, 1)), admissionOf(256 * mib));
  expect(measure(100_000)).toBeGreaterThan(100_000);
  expect(measure(100_001)).toMatchObject({ field: 'fallback' });
});

test('the smallest budget accepts a batch with the most changes', () => {
  const changes = Array(100).fill({ path: ['a'], change: { $case: 'count', value: '1' } });
  const op = { $case: 'update', value: { key: { key: Buffer.from('k') }, changes } } as const;
  const one = BatchWriteRequest.encode(BatchWriteRequest.create({ mutations: [{ op }] })).finish();
  const request = Buffer.alloc(1_000 * one.length, one);
  expect(
    measureRequest('kindred.v1.KeyValueService/BatchWrite', request, admissionOf(8 * mib)),
  ).toBeGreaterThan(request.length);
});

test('a budget of 1 GiB accepts a message that is full of the smallest set members', () => {
  const request = field(2, field(9, Buffer.alloc(5 * mib - 32, field(1, 'a'))));
  expect(
    measureRequest('kindred.v1.KeyValueService/Update', request, admissionOf(112 * mib)),
  ).toBeGreaterThan(100 * mib);
});

test('finds the options of a request without decoding the rest', () => {
  const options = { requestId: Buffer.alloc(16, 7) };
  const request = TransactRequest.encode(TransactRequest.create({ mutations: [{}], options })).finish();
  const decoded = TransactRequest.decode(decodedSize(shape, request, mib).options as Uint8Array);
  expect(decoded).toEqual(
    TransactRequest.create({ options: { requestId: new Uint8Array(options.requestId) } }),
  );
});

test('malformed input cannot hide a list that the decoder builds', () => {
  const random = new SeededRandom(1);
  const list = Buffer.alloc(400, field(2));
  const listBytes = decodedSize(shape, list, mib).bytes - shape.bytes;
  let built = 0;
  for (let round = 0; round < 3_000; round++) {
    const noise = Array.from({ length: 1 + random.below(6) }, () =>
      random.pick([0, 1, 2, 4, 8, 10, 11, 12, 13, 18, 128]),
    );
    const request = Buffer.concat([
      random.percent(50) ? field(2, Buffer.from(noise)) : Buffer.from(noise),
      list,
    ]);
    let items: number;
    try {
      items = TransactRequest.decode(request).mutations.length;
    } catch {
      continue;
    }
    built += items;
    expect(decodedSize(shape, request, mib).bytes).toBeGreaterThanOrEqual((listBytes * items) / 200);
  }
  expect(built).toBeGreaterThan(100_000);
});
