import { randomBytes } from 'node:crypto';
import { beforeEach, expect, test } from 'vitest';
import type { ClientPort, Clients } from '../../test/support/grpc/client-port.ts';
import { portForTest } from '../../test/support/grpc/connected-port.ts';
import { dataOf, text } from '../../test/support/services/key-value.ts';
import { WriteOptions } from '../gen/kindred/v1/types.ts';
import { itemRequestId } from './batch.ts';

let port: ClientPort;
let clients: Clients;

beforeEach(async () => {
  ({ port, clients } = await portForTest());
});

test('BatchGet returns one result per key, matched by index', async () => {
  const { keyValue } = clients;
  for (let i = 0; i < 10; i++)
    await keyValue.put({ key: { key: Buffer.from(`k${i}`) }, value: text(`v${i}`) });
  const keys = Array.from({ length: 200 }, (_, i) => ({ key: Buffer.from(`k${i}`) }));
  const seen = new Map<number, number>();
  for await (const { index, status, result } of keyValue.batchGet({
    keys: [...keys, { key: Buffer.alloc(0) }],
  })) {
    expect(seen.has(index)).toBe(false);
    seen.set(index, result?.state ?? -(status?.code ?? 0));
    if (index < 10) expect(dataOf(result?.versions ?? [])).toEqual([`v${index}`]);
    if (index === 200) expect(status?.detail?.field).toBe('keys[200].key');
  }
  expect(seen.size).toBe(201);
  expect(seen.get(9)).toBe(1);
  expect(seen.get(10)).toBe(3);
  expect(seen.get(200)).toBe(-3);
});

test('BatchWrite returns a result per item and derives a request ID for each', async () => {
  const { keyValue } = clients;
  const requestId = randomBytes(16);
  const batch: Parameters<typeof keyValue.batchWrite>[0] = {
    mutations: [
      { op: { $case: 'put', value: { key: { key: Buffer.from('a') }, value: text('1') } } },
      { op: { $case: 'delete', value: { key: { key: Buffer.from('b') } } } },
      { op: { $case: 'put', value: { key: { key: Buffer.from('c') } } } },
      {},
    ],
    options: { requestId },
  };
  const run = async (): Promise<Map<number, unknown>> => {
    const results = new Map<number, unknown>();
    for await (const { index, status, result } of keyValue.batchWrite(batch)) {
      results.set(index, status ?? result);
    }
    return results;
  };
  const first = await run();
  expect(first.get(0)).toMatchObject({ $case: 'put', value: { report: { replayed: false } } });
  expect(first.get(1)).toMatchObject({ $case: 'delete', value: { dot: { counter: 1 } } });
  expect(first.get(2)).toMatchObject({
    code: 3,
    detail: { field: 'mutations[2].put.value', writeOutcome: 1 },
  });
  const message = 'mutations[3].op: is required; set one of put, delete or update';
  expect(first.get(3)).toMatchObject({ code: 3, message, detail: { field: 'mutations[3].op' } });
  const again = await run();
  expect(again.get(0)).toMatchObject({ value: { report: { replayed: true } } });
  expect(again.get(1)).toMatchObject({ value: { report: { replayed: true } } });
  const outcome = await keyValue.getWriteOutcome({
    key: { key: Buffer.from('b') },
    requestId: itemRequestId(requestId, 1),
  });
  expect(outcome.outcome).toBe(1);
});

test('a retried batch marks each of its updates as a retry', async () => {
  const retries: unknown[] = [];
  port.coordination.before = (operation) => {
    if ('intent' in operation && operation.intent.kind !== 'touch') retries.push(operation.intent.isRetry);
  };
  const changes = [{ path: [], change: { $case: 'count' as const, value: '1' } }];
  const choices = [{}, { requestId: randomBytes(16) }, { retry: false }].map((one) =>
    WriteOptions.fromPartial(one),
  );
  const mutations = [undefined, ...choices].map((options) => ({
    op: { $case: 'update' as const, value: { key: { key: Buffer.from('a') }, changes, options } },
  }));
  const options = { requestId: randomBytes(16), retry: true };
  for await (const { status } of clients.keyValue.batchWrite({ mutations, options }))
    expect(status).toBeUndefined();
  expect(retries).toEqual([true, true, true, false]);
});

test('a batch has bounded concurrency and stops when the client disconnects', async () => {
  let running = 0;
  let most = 0;
  const release: (() => void)[] = [];
  port.coordination.before = async () => {
    most = Math.max(most, ++running);
    await new Promise<void>((resolve) => release.push(resolve));
    running--;
  };
  const abort = new AbortController();
  const keys = Array.from({ length: 500 }, (_, i) => ({ key: Buffer.from(`k${i}`) }));
  const drain = (async () => {
    for await (const _ of clients.keyValue.batchGet({ keys }, { signal: abort.signal }));
  })();
  // Each response raises the concurrency by one.
  for (const expected of [16, 32, 64, 64]) {
    await expect.poll(() => release.length).toBe(expected);
    if (expected < 64 || most < 64) for (const resume of release.splice(0)) resume();
  }
  abort.abort();
  await expect(drain).rejects.toThrow();
  // The cancellation reaches the server a moment later.
  await expect
    .poll(async () => {
      for (const resume of release.splice(0)) resume();
      return port.server.requestsInFlight;
    })
    .toBe(0);
  expect(most).toBe(64);
  expect(port.coordination.reads).toBeLessThan(500);
});

test.for([
  { returnPrevious: false, rounds: [32, 64, 128, 256, 256] },
  { returnPrevious: true, rounds: [16, 32, 64, 64] },
])('a batch of puts with returnPrevious $returnPrevious runs $rounds at once', async (row) => {
  const { returnPrevious, rounds } = row;
  const held: (() => void)[] = [];
  port.coordination.before = async (_, kind) => {
    if (kind === 'write') await new Promise<void>((resolve) => held.push(resolve));
  };
  const put = (n: number) => ({ key: { key: Buffer.from(`k${n}`) }, value: text('v'), returnPrevious });
  const length = rounds.reduce((sum, count) => sum + count);
  const mutations = Array.from({ length }, (_, n) => ({ op: { $case: 'put' as const, value: put(n) } }));
  const results = Array.fromAsync(clients.keyValue.batchWrite({ mutations }));
  for (const expected of rounds) {
    await expect.poll(() => held.length).toBe(expected);
    for (const resume of held.splice(0)) resume();
  }
  expect((await results).filter(({ status }) => status === undefined)).toHaveLength(length);
});
