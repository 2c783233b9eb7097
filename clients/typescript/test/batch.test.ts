import { Status } from 'nice-grpc';
import { expect, onTestFinished, test, vi } from 'vitest';
import { itemRequestId as serverItemRequestId } from '../../../src/key-value/batch.ts';
import { ErrorDetail, ErrorReason, type ItemStatus, WriteOutcome } from '../src/gen/kindred/v1/types.ts';
import { itemRequestId } from '../src/requests.ts';
import { type FakeNode, found, stored } from './support/fake-node.ts';
import { clientOf, failureOf, node } from './support/fixtures.ts';

const keys = ['a', 'b', 'c'].map((key) => ({ bucket: 'b', key }));

test('yields one result per item in order of arrival, including failed items', async () => {
  const exists = {
    code: Status.FAILED_PRECONDITION,
    message: 'there is one',
    detail: {
      reason: ErrorReason.ERROR_REASON_KEY_EXISTS,
      writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
    },
  } as ItemStatus;
  const responses = await node({
    batchWrite: async function* () {
      yield { index: 2, status: undefined, result: { $case: 'put', value: stored() } };
      yield { index: 0, status: exists, result: undefined };
      yield { index: 1, status: undefined, result: { $case: 'put', value: stored() } };
    },
  });
  const results: string[] = [];
  for await (const result of clientOf([responses]).batchWrite(
    keys.map((key) => ({ kind: 'put', ...key, value: 'v' }) as const),
  )) {
    results.push(
      `${result.index} ${result.kind === 'ok' ? 'ok' : `${result.error.reason} ${result.error.outcome}`}`,
    );
  }
  expect(results).toEqual(['2 ok', '0 KEY_EXISTS NOT_APPLIED', '1 ok']);
});

test('retries only the items without a response when the connection breaks', async () => {
  const asked: string[][] = [];
  const breaks: FakeNode = await node({
    batchGet: async function* (request) {
      asked.push(request.keys.map(({ key }) => Buffer.from(key).toString()));
      if (asked.length === 1) {
        yield { index: 1, status: undefined, result: found('b') };
        while (results.length === 0) await new Promise((resolve) => setTimeout(resolve, 5));
        breaks.cut();
        await new Promise(() => undefined);
      }
      for (const [index, { key }] of request.keys.entries()) {
        yield { index, status: undefined, result: found(Buffer.from(key).toString()) };
      }
    },
  });
  const results: string[] = [];
  for await (const result of clientOf([breaks]).batchGet(keys)) {
    if (result.kind === 'ok' && result.answer.state === 'found')
      results.push(`${result.index} ${result.answer.value.text()}`);
  }
  expect(asked).toEqual([
    ['a', 'b', 'c'],
    ['a', 'c'],
  ]);
  expect(results).toEqual(['1 b', '0 a', '2 c']);
});

/** Returns a transient item failure. */
function failing(reason: ErrorReason, writeOutcome: WriteOutcome): ItemStatus {
  const detail = ErrorDetail.fromPartial({ reason, writeOutcome, safeToRetry: true });
  return { code: Status.UNAVAILABLE, message: 'not now', detail };
}

const draining = failing(ErrorReason.ERROR_REASON_NODE_DRAINING, WriteOutcome.WRITE_OUTCOME_NOT_APPLIED);
const tooSlow = failing(ErrorReason.ERROR_REASON_QUORUM_TIMEOUT, WriteOutcome.WRITE_OUTCOME_UNKNOWN);
const put = { $case: 'put', value: stored() } as const;

test('retries transient failures, and flags the retry if the write may have been applied', async () => {
  const sent: string[][] = [];
  const drains = await node({
    batchWrite: async function* ({ mutations }) {
      const isFirst = sent.length === 0;
      sent.push(
        mutations.map(
          ({ op }) => `${Buffer.from(op?.value.key?.key ?? [])} ${op?.value.options?.retry ?? false}`,
        ),
      );
      for (const index of mutations.keys()) {
        const status = isFirst ? [draining, undefined, tooSlow][index] : undefined;
        yield { index, status, result: status === undefined ? put : undefined };
      }
    },
  });
  const results: string[] = [];
  const writes = keys.map((key) => ({ kind: 'put', ...key, value: 'v' }) as const);
  for await (const { index, kind } of clientOf([drains]).batchWrite(writes)) results.push(`${index} ${kind}`);
  expect(sent).toEqual([
    ['a false', 'b false', 'c false'],
    ['a false', 'c true'],
  ]);
  expect(results).toEqual(['1 ok', '0 ok', '2 ok']);
});

test('reports an item that exhausts its attempts as a result, with its overall outcome', async () => {
  let calls = 0;
  const drains = await node({
    batchWrite: async function* () {
      calls += 1;
      yield { index: 0, status: draining, result: undefined };
      yield { index: 1, status: calls === 1 ? tooSlow : draining, result: undefined };
    },
  });
  const results: unknown[] = [];
  const writes = keys.slice(0, 2).map((key) => ({ kind: 'put', ...key, value: 'v' }) as const);
  for await (const result of clientOf([drains]).batchWrite(writes, { attempts: 2 })) results.push(result);
  const error = { reason: 'NODE_DRAINING', attempts: 2 };
  expect(results).toMatchObject([
    { kind: 'failed', index: 0, error: { ...error, outcome: 'NOT_APPLIED' } },
    { kind: 'failed', index: 1, error: { ...error, outcome: 'UNKNOWN' } },
  ]);
  expect(calls).toBe(2);
});

test('yields no result for a transient failure when the caller cancels', async () => {
  const controller = new AbortController();
  const drains = await node({
    batchGet: async function* () {
      const detail = ErrorDetail.fromPartial({ ...draining.detail, retryAfter: { seconds: 3, nanos: 0 } });
      yield { index: 0, status: { ...draining, detail }, result: undefined };
      yield { index: 1, status: undefined, result: found('b') };
    },
  });
  const error = await failureOf(
    (async () => {
      const { signal } = controller;
      for await (const _ of clientOf([drains]).batchGet(keys.slice(0, 2), { signal })) controller.abort();
    })(),
  );
  expect(error).toMatchObject({ name: 'AbortError' });
});

test('each write gets a request ID and the options of the batch, unless it has its own', async () => {
  const sent: string[] = [];
  const responses = await node({
    batchWrite: async function* (request) {
      for (const [index, { op }] of request.mutations.entries()) {
        const options = op?.value.options;
        sent.push(`${options?.strength?.value} ${options?.requestId.length}`);
        yield { index, status: undefined, result: { $case: 'put', value: stored() } };
      }
    },
  });
  const write = { kind: 'put', bucket: 'b', key: 'k', value: 'v' } as const;
  for await (const _ of clientOf([responses]).batchWrite([write, { ...write, replicas: 3 }], {
    replicas: 2,
  }));
  expect(sent).toEqual(['2 16', '3 16']);
});

test('derives item request IDs from the batch ID as the server does', () => {
  const batchId = Buffer.from('0102030405060708090a0b0c0d0e0f10', 'hex');
  for (const place of [0, 1, 255, 256, 999, 0x01020304]) {
    expect(itemRequestId(batchId, place)).toEqual(serverItemRequestId(batchId, place));
  }
  expect(batchId[15]).toBe(0x10);
});

test('leaving the loop ends the call', async () => {
  let ended = false;
  const responses = await node({
    batchGet: async function* (_, context) {
      context.signal.addEventListener('abort', () => {
        ended = true;
      });
      yield { index: 0, status: undefined, result: found('a') };
      await new Promise(() => undefined);
    },
  });
  for await (const _ of clientOf([responses]).batchGet(keys)) break;
  await expect.poll(() => ended).toBe(true);
});

test('a failed call throws after yielding the results that arrived', async () => {
  const ends = await node({
    batchGet: async function* () {
      yield { index: 0, status: undefined, result: found('a') };
    },
  });
  let taken = 0;
  const error = await failureOf(
    (async () => {
      for await (const _ of clientOf([ends]).batchGet(keys, { attempts: 1 })) taken += 1;
    })(),
  );
  expect(taken).toBe(1);
  expect(error).toMatchObject({ code: 'UNAVAILABLE', outcome: 'NONE', attempts: 1 });
});

const writes = keys.map((key) => ({ kind: 'put', ...key, value: 'v' }) as const);

test('a batch write is sent even if its results are never read', async () => {
  let received = 0;
  const responses = await node({
    batchWrite: async function* ({ mutations }) {
      received = mutations.length;
      for (const index of mutations.keys())
        yield { index, status: undefined, result: { $case: 'put', value: stored() } };
    },
  });
  const batch = clientOf([responses]).batchWrite(writes);
  await expect.poll(() => received).toBe(3);
  // If the batch were still running when the node stops, its failure would appear in a later test.
  await batch;
});

test('an awaited batch write returns its results in order', async () => {
  const reversed = await node({
    batchWrite: async function* () {
      for (const index of [2, 1, 0])
        yield { index, status: undefined, result: { $case: 'put', value: stored() } };
    },
  });
  const results = await clientOf([reversed]).batchWrite(writes);
  expect(results.map(({ index }) => index)).toEqual([0, 1, 2]);
});

test('an async function can return a batch read for its caller to iterate over', async () => {
  const batch = clientOf([await node({})]).batchGet(keys);
  expect(await Promise.resolve(batch)).toBe(batch);
});

test('only the failure of an unread batch write is an unhandled rejection', async () => {
  const unhandled = vi.fn();
  // Vitest ignores an unhandled rejection if there is another listener.
  process.on('unhandledRejection', unhandled);
  onTestFinished(() => void process.off('unhandledRejection', unhandled));
  const client = clientOf([
    await node({
      batchWrite: async function* () {
        yield { index: 0, status: draining, result: undefined };
      },
    }),
  ]);
  const failing = () => client.batchWrite(writes.slice(0, 1), { attempts: 1 });
  await failureOf(Promise.resolve(failing()));
  for await (const result of failing()) expect(result.kind).toBe('failed');
  await failureOf(Promise.resolve(client.batchWrite('invalid' as never)));
  void client.batchWrite(writes, { attempts: 1 });
  await expect.poll(() => unhandled.mock.calls, { timeout: 60_000 }).not.toEqual([]);
  expect(unhandled.mock.calls.map(([error]) => error.message)).toEqual([
    expect.stringContaining('3 of 3 batch items failed'),
  ]);
});

test('an awaited batch throws if any item has failed or has no response', async () => {
  const partial = await node({
    batchWrite: async function* () {
      yield { index: 1, status: draining, result: undefined };
      yield { index: 0, status: undefined, result: { $case: 'put', value: stored() } };
    },
  });
  const batch = clientOf([partial]).batchWrite(writes, { attempts: 1 });
  expect(await failureOf(Promise.resolve(batch))).toMatchObject({
    name: 'BatchError',
    message: expect.stringContaining('2 of 3 batch items failed; item 1'),
    outcome: 'UNKNOWN',
    results: [{ kind: 'ok' }, { error: { outcome: 'NOT_APPLIED' } }, { error: { outcome: 'UNKNOWN' } }],
  });
});
