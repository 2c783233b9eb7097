import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { type ClientPort, type Clients, failureOf } from '../../test/support/grpc/client-port.ts';
import { portForTest } from '../../test/support/grpc/connected-port.ts';
import { systemEnv } from '../env/system-env.ts';
import type { OperationResult, PipelineRequest } from '../gen/kindred/v1/kv.ts';
import { Pipeline } from './pipeline.ts';

let port: ClientPort;
let clients: Clients;
/** How far the node's monotonic clock is ahead of real time. */
let skippedMs = 0;
/** If set, the node's monotonic clock stays at this time. */
let frozenMs: number | undefined;

beforeEach(async () => {
  skippedMs = 0;
  frozenMs = undefined;
  const system = systemEnv();
  const clock = { ...system.clock, monotonicMs: () => frozenMs ?? system.clock.monotonicMs() + skippedMs };
  const env = { ...system, clock };
  ({ port, clients } = await portForTest({ env, pipelineOperationsMax: 100, requestsInFlightMax: 150 }));
});

type Request = Parameters<Clients['keyValue']['pipeline']>[0] extends AsyncIterable<infer R> ? R : never;

/** A request stream that the test writes to. */
class Feed implements AsyncIterable<Request> {
  readonly #queue: Request[] = [];
  #wake: () => void = () => {};
  #ended = false;
  taken = 0;

  push(request: Request): void {
    this.#queue.push(request);
    this.#wake();
  }

  end(): void {
    this.#ended = true;
    this.#wake();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Request> {
    for (;;) {
      const next = this.#queue.shift();
      if (next !== undefined) {
        this.taken++;
        yield next;
      } else if (this.#ended) return;
      else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }
}

const put = (
  id: number,
  name = `k${id}`,
  data = 'x',
): NonNullable<PipelineRequest['operations']>[number] => ({
  id,
  op: {
    $case: 'put',
    value: {
      key: { bucket: '', key: Buffer.from(name) },
      value: { data: Buffer.from(data), contentType: '', metadata: {} },
      causality: undefined,
      expiry: undefined,
      options: undefined,
    },
  },
  timeout: undefined,
});

const get = (id: number, name = `k${id}`): NonNullable<PipelineRequest['operations']>[number] => ({
  id,
  op: { $case: 'get', value: { key: { bucket: '', key: Buffer.from(name) }, options: undefined } },
  timeout: undefined,
});

/** Collects all results of a stream. `messages` counts the response messages. */
function collect(feed: AsyncIterable<Request>, signal?: AbortSignal) {
  const results: OperationResult[] = [];
  const state = { results, messages: 0, done: Promise.resolve() };
  state.done = (async () => {
    for await (const message of clients.keyValue.pipeline(feed, signal === undefined ? {} : { signal })) {
      state.messages++;
      results.push(...message.results);
    }
  })();
  // Tests that expect a failure check it themselves.
  state.done.catch(() => {});
  return state;
}

test('returns one result per operation, by ID, and then ends the stream', async () => {
  const feed = new Feed();
  const responses = collect(feed);
  for (let batch = 0; batch < 10; batch++) {
    feed.push({ operations: Array.from({ length: 100 }, (_, i) => put(batch * 100 + i)) });
  }
  feed.push({ operations: [get(1000, 'k7'), { ...put(1001), op: undefined }] });
  feed.end();
  await responses.done;
  expect(responses.results).toHaveLength(1002);
  expect(new Set(responses.results.map(({ id }) => id)).size).toBe(1002);
  const byId = new Map(responses.results.map((result) => [result.id, result]));
  expect(byId.get(7)?.result?.$case).toBe('put');
  expect(byId.get(1000)?.result).toMatchObject({ $case: 'get', value: { state: 1 } });
  expect(byId.get(1001)?.status).toMatchObject({ code: 3, detail: { field: 'op' } });
  expect(responses.messages).toBeLessThan(200);
  expect(port.server.requestsInFlight).toBe(0);
});

test('a slow operation does not block other results', async () => {
  let release: () => void = () => {};
  port.coordination.before = (operation) =>
    Buffer.from(operation.recordKey).toString().endsWith('slow')
      ? new Promise<void>((resolve) => (release = resolve))
      : undefined;
  const feed = new Feed();
  const responses = collect(feed);
  feed.push({ operations: [put(1, 'slow'), put(2, 'fast')] });
  await expect.poll(() => responses.results.map(({ id }) => id)).toEqual([2]);
  release();
  feed.end();
  await responses.done;
  expect(responses.results.map(({ id }) => id)).toEqual([2, 1]);
});

test('limits in-flight operations and pauses reading at the limit', { tags: 'gate' }, async () => {
  const waiting: (() => void)[] = [];
  port.coordination.before = () => new Promise<void>((resolve) => waiting.push(resolve));
  const feed = new Feed();
  const responses = collect(feed);
  for (let i = 0; i < 400; i++)
    feed.push({ operations: Array.from({ length: 50 }, (_, n) => put(i * 50 + n)) });
  feed.end();
  await expect.poll(() => waiting.length).toBe(100);
  expect(port.server.requestsInFlight).toBe(100);
  let most = 0;
  await expect
    .poll(
      () => {
        most = Math.max(most, waiting.length);
        for (const resume of waiting.splice(0)) resume();
        return responses.results.length;
      },
      { interval: 5 },
    )
    .toBe(20_000);
  await responses.done;
  expect(most).toBe(100);
});

test('a node at capacity applies backpressure instead of rejecting operations', async () => {
  const waiting: (() => void)[] = [];
  port.coordination.before = () => new Promise<void>((resolve) => waiting.push(resolve));
  const feeds = [new Feed(), new Feed(), new Feed()];
  const responses = feeds.map((feed) => collect(feed));
  for (const feed of feeds) {
    feed.push({ operations: Array.from({ length: 100 }, (_, i) => put(i)) });
    feed.end();
  }
  await expect.poll(() => waiting.length).toBe(150);
  const rejected = await failureOf((options) =>
    clients.keyValue.get({ key: { key: Buffer.from('k') } }, options),
  );
  expect(rejected).toMatchObject({ code: 8, detail: { reason: 13, safeToRetry: true } });
  expect(Number(rejected.pushback)).toBeGreaterThan(0);
  await expect
    .poll(() => {
      for (const resume of waiting.splice(0)) resume();
      return responses.reduce((sum, each) => sum + each.results.length, 0);
    })
    .toBe(300);
  await Promise.all(responses.map(({ done }) => done));
  expect(responses.flatMap(({ results }) => results).filter(({ status }) => status !== undefined)).toEqual(
    [],
  );
});

test('an ID can be reused only after its operation completes', async () => {
  let release: () => void = () => {};
  port.coordination.before = () => new Promise<void>((resolve) => (release = resolve));
  const feed = new Feed();
  const responses = collect(feed);
  feed.push({ operations: [put(5)] });
  await expect.poll(() => port.coordination.writes).toBe(1);
  feed.push({ operations: [put(5, 'other')] });
  await expect.poll(() => responses.results.length).toBe(1);
  expect(responses.results[0]).toMatchObject({
    id: 5,
    status: { code: 3, detail: { field: 'id', writeOutcome: 1 } },
  });
  port.coordination.before = () => {};
  release();
  await expect.poll(() => responses.results.length).toBe(2);
  feed.push({ operations: [put(5, 'third')] });
  feed.end();
  await responses.done;
  expect(responses.results[2]?.status).toBeUndefined();
});

test('each operation has its own timeout', async () => {
  const nowMs = Math.ceil(performance.now());
  frozenMs = nowMs;
  const deadlines: number[] = [];
  port.coordination.before = (operation) => {
    deadlines.push(operation.deadlineMs - nowMs);
  };
  const feed = new Feed();
  const responses = collect(feed);
  feed.push({
    operations: [
      { ...put(1), timeout: { seconds: 1, nanos: 0 } },
      { ...put(2), timeout: { seconds: 3600, nanos: 0 } },
      { ...put(3), timeout: { seconds: 0, nanos: 0 } },
      put(4),
    ],
  });
  feed.end();
  await responses.done;
  // Each timeout is reduced by 5% for the response.
  expect(deadlines).toEqual([950, 190_000, 95_000]);
  expect(responses.results.find(({ id }) => id === 3)?.status).toMatchObject({
    code: 3,
    detail: { field: 'timeout' },
  });
});

/** Counts the messages that pipelines read from their streams. */
function messagesRead(): () => number {
  const spy = vi.spyOn(Pipeline.prototype, 'message');
  onTestFinished(() => spy.mockRestore());
  return () => spy.mock.calls.length;
}

/** Blocks all operations until the returned function is called. */
function holdOperations(): () => void {
  const { promise, resolve } = Promise.withResolvers<void>();
  port.coordination.before = () => promise;
  onTestFinished(() => resolve());
  return resolve;
}

test.each(['the same', 'a later'])(
  'a timeout includes the time in the queue, in %s message',
  async (which) => {
    const read = messagesRead();
    const release = holdOperations();
    const within = (seconds: number) => ({ timeout: { seconds, nanos: 0 } });
    const running = Array.from({ length: 100 }, (_, i) => put(i));
    const queued = [
      { ...put(100), ...within(100) },
      { ...get(101), ...within(100) },
      { ...put(102), ...within(3600) },
      put(103),
    ];
    const messages = which === 'the same' ? [[...running, ...queued]] : [running, queued];
    const feed = new Feed();
    const responses = collect(feed);
    for (const operations of messages) feed.push({ operations });
    await expect.poll(read).toBe(messages.length);
    skippedMs = 101_000;
    feed.push({ operations: [{ ...put(104), ...within(100) }] });
    feed.end();
    release();
    await responses.done;
    expect(responses.results).toHaveLength(105);
    expect(responses.results.filter(({ status }) => status !== undefined)).toMatchObject([
      { id: 100, status: { code: 4, detail: { writeOutcome: 1, safeToRetry: true } } },
      { id: 101, status: { code: 4 } },
    ]);
    expect(port.coordination).toMatchObject({ writes: 103, reads: 0 });
    expect(port.server.requestsInFlight).toBe(0);
  },
);

test.each([
  { limit: 'operations', count: 50, data: 'x', messages: 2 },
  { limit: 'bytes', count: 1, data: 'x'.repeat(400_000), messages: 3 },
])('a full stream stops reading when its queue has too many $limit', async ({ count, data, messages }) => {
  const read = messagesRead();
  const release = holdOperations();
  const feed = new Feed();
  const responses = collect(feed);
  feed.push({ operations: Array.from({ length: 100 }, (_, i) => put(i)) });
  for (let i = 1; i <= 6; i++) {
    feed.push({ operations: Array.from({ length: count }, (_, n) => put(i * 100 + n, `k${i}/${n}`, data)) });
  }
  feed.end();
  await expect.poll(read).toBe(1 + messages);
  await clients.buckets.getBucket({});
  expect(read()).toBe(1 + messages);
  release();
  await responses.done;
  expect(responses.results).toHaveLength(100 + 6 * count);
});

test('a client disconnect cancels operations that have not started', async () => {
  const waiting: (() => void)[] = [];
  port.coordination.before = () => new Promise<void>((resolve) => waiting.push(resolve));
  const abort = new AbortController();
  const feed = new Feed();
  const responses = collect(feed, abort.signal);
  feed.push({ operations: Array.from({ length: 300 }, (_, i) => put(i)) });
  await expect.poll(() => waiting.length).toBe(100);
  abort.abort();
  await expect(responses.done).rejects.toThrow();
  // The reset precedes this call on the same connection, so the server has seen it once the call returns.
  await clients.buckets.getBucket({});
  await expect
    .poll(() => {
      for (const resume of waiting.splice(0)) resume();
      return port.server.requestsInFlight;
    })
    .toBe(0);
  expect(port.coordination.writes).toBe(100);
});

test('waits for a slow reader without losing results', { tags: 'gate' }, async () => {
  const data = 'x'.repeat(100_000);
  await clients.keyValue.put({ key: { key: Buffer.from('big') }, value: { data: Buffer.from(data) } });
  const feed = new Feed();
  for (let i = 0; i < 10; i++) {
    feed.push({ operations: Array.from({ length: 100 }, (_, n) => get(i * 100 + n, 'big')) });
  }
  feed.end();
  const ids = new Set<number>();
  let first = true;
  let largest = 0;
  for await (const { results } of clients.keyValue.pipeline(feed)) {
    if (first) {
      first = false;
      // While the client reads nothing, the server stays within its limits and starts far fewer than 1,000 reads.
      await expect.poll(() => port.server.requestsInFlight).toBe(0);
      expect(port.coordination.reads).toBeLessThan(600);
    }
    let bytes = 0;
    for (const { id, result } of results) {
      ids.add(id);
      if (result?.$case === 'get' && result.value.versions[0]?.body?.$case === 'value') {
        bytes += result.value.versions[0].body.value.data.length;
      }
    }
    largest = Math.max(largest, bytes);
  }
  expect(ids.size).toBe(1000);
  expect(largest).toBeLessThan(1024 * 1024);
});

test('starts reads of large values a few at a time, even from a single message', async () => {
  const data = Buffer.alloc(1_000_000);
  await clients.keyValue.put({ key: { key: Buffer.from('big') }, value: { data } });
  const feed = new Feed();
  feed.push({ operations: Array.from({ length: 1000 }, (_, n) => get(n, 'big')) });
  const abort = new AbortController();
  const taken = clients.keyValue.pipeline(feed, { signal: abort.signal })[Symbol.asyncIterator]();
  expect((await taken.next()).value?.results.length).toBeGreaterThan(0);
  // The node is idle once its buffered bytes stop changing.
  let held = -1;
  await expect
    .poll(
      () => {
        const before = held;
        held = port.server.bytesInFlight;
        return port.server.requestsInFlight === 0 && held === before;
      },
      { interval: 100 },
    )
    .toBe(true);
  expect(held).toBeGreaterThan(0);
  expect(port.coordination.reads).toBeLessThan(150);
  abort.abort();
  await taken.next().catch(() => {});
  await expect.poll(() => port.server.bytesInFlight).toBe(0);
});

test('too many operations in one message end the stream', async () => {
  const over = new Feed();
  over.push({ operations: Array.from({ length: 1001 }, (_, i) => put(i)) });
  const failure = await failureOf(async (options) => {
    for await (const _ of clients.keyValue.pipeline(over, options));
  });
  expect(failure).toMatchObject({ code: 3, detail: { reason: 10, field: 'operations' } });
  const exactly = new Feed();
  const responses = collect(exactly);
  exactly.push({ operations: Array.from({ length: 1000 }, (_, i) => put(i)) });
  exactly.end();
  await responses.done;
  expect(responses.results).toHaveLength(1000);
});

test('a stream that fails with a write in flight does not report that nothing was applied', async () => {
  const waiting: (() => void)[] = [];
  port.coordination.before = () => new Promise<void>((resolve) => waiting.push(resolve));
  const feed = new Feed();
  feed.push({ operations: [put(1)] });
  const failed = failureOf(async (options) => {
    for await (const _ of clients.keyValue.pipeline(feed, options));
  });
  await expect.poll(() => waiting.length).toBe(1);
  feed.push({ operations: Array.from({ length: 1001 }, (_, i) => put(i)) });
  expect(await failed).toMatchObject({
    code: 10,
    detail: { reason: 10, field: 'operations', writeOutcome: 2, safeToRetry: false },
  });
  for (const go of waiting) go();
  port.coordination.before = () => {};
  await expect
    .poll(async () => (await clients.keyValue.get({ key: { key: Buffer.from('k1') } })).versions.length)
    .toBe(1);
});

test('a draining node finishes accepted operations, rejects the rest, and ends the stream', async () => {
  const waiting: (() => void)[] = [];
  port.coordination.before = () => new Promise<void>((resolve) => waiting.push(resolve));
  const feed = new Feed();
  const results: OperationResult[] = [];
  const failed = failureOf(async (options) => {
    for await (const message of clients.keyValue.pipeline(feed, options)) results.push(...message.results);
  });
  feed.push({ operations: Array.from({ length: 120 }, (_, i) => put(i)) });
  await expect.poll(() => waiting.length).toBe(100);
  const drained = port.server.drain(30_000);
  await expect.poll(() => results.length).toBe(20);
  expect(results[0]?.status).toMatchObject({ code: 14, detail: { reason: 23, writeOutcome: 1 } });
  for (const resume of waiting.splice(0)) resume();
  expect(await drained).toBe(true);
  expect(await failed).toMatchObject({ code: 14, detail: { reason: 23 } });
  expect(results).toHaveLength(120);
  expect(results.filter(({ status }) => status === undefined)).toHaveLength(100);
});
