import { setMaxListeners } from 'node:events';
import { PassThrough } from 'node:stream';
import { Client as GrpcClient } from '@grpc/grpc-js';
import { type CallContext, Status } from 'nice-grpc';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { reject } from '../../../test/support/grpc/scripted-server.ts';
import { CallWindow } from '../src/call-window.ts';
import { Endpoints } from '../src/endpoints.ts';
import { type Operation, OperationResult, type PipelineResponse } from '../src/gen/kindred/v1/kv.ts';
import { ErrorReason, WriteOutcome } from '../src/gen/kindred/v1/types.ts';
import type { Client, ClientOptions } from '../src/index.ts';
import { deferred } from '../src/waiting.ts';
import { type Behavior, type FakeNode, found, stored } from './support/fake-node.ts';
import { clientOf, failureOf, manualTimeout, node } from './support/fixtures.ts';

/** The batcher's clock moves only when a test advances it. Don't use fake timers, because every poll advances them. */
let nowMs = 1_000_000;
beforeEach(() => void vi.spyOn(performance, 'now').mockImplementation(() => nowMs));
afterEach(() => void vi.restoreAllMocks());

const draining = {
  reason: ErrorReason.ERROR_REASON_NODE_DRAINING,
  writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
  safeToRetry: true,
};

const keyOf = ({ op }: Operation): string =>
  op?.$case === 'transact' ? '' : Buffer.from(op?.value.key?.key ?? []).toString();

interface SeenStream {
  readonly messages: Operation[][];
  readonly context: CallContext;
  /** Holds the stream's responses, or a function that ends the stream. */
  readonly output: PassThrough;
  isHalfClosed: boolean;
}

/** A node that responds immediately, except to keys that start with `hold`. */
class Rig {
  readonly streams: SeenStream[] = [];
  readonly unary: { key: string; retry: boolean | undefined }[] = [];
  node!: FakeNode;
  client!: Client;
  readonly #never = deferred<never>().promise;

  static async start(options: ClientOptions = {}, behavior: Behavior = {}): Promise<Rig> {
    // These tests need a full window as soon as the probe has ended.
    vi.spyOn(CallWindow.prototype, 'widenGradually').mockImplementation(function (this: CallWindow) {
      this.setProbing(false);
    });
    const rig = new Rig();
    rig.node = await node({ ...rig.#behavior(), ...behavior });
    rig.client = clientOf([rig.node], { timeoutMs: 600_000, ...options });
    await rig.client.put('b', 'connect', 'v');
    return rig;
  }

  /** Starts a rig whose client has an open stream. */
  static async batching(options: ClientOptions = {}): Promise<Rig> {
    const rig = await Rig.start(options);
    rig.occupy();
    await vi.waitUntil(async () => await rig.isBatched(), { timeout: 120_000, interval: 1 });
    rig.unary.length = 0;
    return rig;
  }

  get stream(): SeenStream {
    return this.streams.at(-1) as SeenStream;
  }

  get batched(): Operation[] {
    return this.streams.flatMap(({ messages }) => messages.flat());
  }

  /** Keeps seven unary calls in flight, so that the next call reaches the threshold. */
  occupy(calls = 7): void {
    // Closing the client isn't enough, because it would keep retrying these calls during later tests.
    const ended = new AbortController();
    onTestFinished(() => ended.abort());
    for (let call = 0; call < calls; call++)
      void Promise.allSettled([this.client.get('b', 'hold', { signal: ended.signal })]);
  }

  async isBatched(call: () => Promise<unknown> = () => this.client.put('b', 'k', 'v')): Promise<boolean> {
    const before = this.batched.length;
    await call();
    return this.batched.length > before;
  }

  async received(key: string): Promise<Operation> {
    await expect.poll(() => this.batched.map(keyOf)).toContain(key);
    return this.batched.find((operation) => keyOf(operation) === key) as Operation;
  }

  async respond(key: string, result: Parameters<typeof OperationResult.fromPartial>[0]): Promise<void> {
    const { id } = await this.received(key);
    this.stream.output.write({ results: [OperationResult.fromPartial({ ...result, id })] });
  }

  #behavior(): Behavior {
    const rig = this;
    return {
      get: ({ key }) => (Buffer.from(key?.key ?? []).toString() === 'hold' ? this.#never : found('unary')),
      put: ({ key, options }) => {
        this.unary.push({ key: Buffer.from(key?.key ?? []).toString(), retry: options?.retry });
        return stored();
      },
      async *pipeline(requests, context) {
        const output = new PassThrough({ objectMode: true });
        const stream: SeenStream = { messages: [], context, output, isHalfClosed: false };
        rig.streams.push(stream);
        // Reading fails if the client cancels the stream.
        void Promise.allSettled([serve(stream, requests)]);
        for await (const next of output as AsyncIterable<PipelineResponse | (() => void)>) {
          if (typeof next === 'function') return next();
          yield next;
        }
      },
    };
  }
}

async function serve(
  stream: SeenStream,
  requests: AsyncIterable<{ operations: Operation[] }>,
): Promise<void> {
  const isHeld = (operation: Operation): boolean => keyOf(operation).startsWith('hold');
  for await (const { operations } of requests) {
    stream.messages.push(operations);
    const results = operations
      .filter((operation) => !isHeld(operation))
      .map((operation) => ({
        id: operation.id,
        result:
          operation.op?.$case === 'get'
            ? { $case: 'get', value: found(keyOf(operation)) }
            : { $case: 'put', value: stored() },
      }));
    if (results.length > 0) stream.output.write({ results });
  }
  stream.isHalfClosed = true;
  if (!stream.messages.flat().some(isHeld)) stream.output.end();
}

test('calls stay unary below eight in flight', async () => {
  const rig = await Rig.start();
  rig.occupy(6);
  for (let call = 0; call < 10; call++) await rig.client.put('b', 'k', 'v');
  expect(rig.streams).toEqual([]);
});

test('concurrent calls share a message, and each gets its own result', async () => {
  const rig = await Rig.batching();
  const keys = Array.from({ length: 300 }, (_, index) => `key ${index}`);
  const results = await Promise.all(keys.map((key) => rig.client.get('b', key)));
  expect(results.map((result) => result.state === 'found' && result.value.text())).toEqual(keys);
  expect(rig.stream.messages.at(-1)?.map(keyOf)).toEqual(keys);
});

test('cancellation, timeouts and errors affect only their own call', async () => {
  const rig = await Rig.batching();
  const { client } = rig;
  const setTimer = vi.spyOn(globalThis, 'setTimeout');
  const [sent, queued] = [new AbortController(), new AbortController()];
  setImmediate(() => queued.abort());
  const unsent = failureOf(client.put('b', 'unsent', 'v', { signal: queued.signal }));
  const canceled = failureOf(client.put('b', 'hold canceled', 'v', { signal: sent.signal }));
  const late = failureOf(client.put('b', 'hold late', 'v', { timeoutMs: 543_000 }));
  const rejected = failureOf(client.put('b', 'hold rejected', 'v'));
  const malformed = failureOf(client.put('b', 'hold malformed', 'v'));
  const good = client.put('b', 'hold good', 'v');

  expect((await rig.received('hold late')).timeout).toEqual({ seconds: 543, nanos: 0 });
  expect(await unsent).toMatchObject({ code: 'CANCELLED', outcome: 'NOT_APPLIED' });
  expect(rig.batched.map(keyOf)).not.toContain('unsent');
  sent.abort();
  expect(await canceled).toMatchObject({ name: 'AbortError', outcome: 'UNKNOWN' });
  setTimer.mock.calls.find(([, delayMs]) => delayMs === 543_000)?.[0]();
  expect(await late).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'UNKNOWN', attempts: 1 });
  const detail = { ...draining, reason: ErrorReason.ERROR_REASON_BUCKET_UNKNOWN };
  await rig.respond('hold rejected', { status: { code: Status.NOT_FOUND, message: 'no bucket', detail } });
  expect(await rejected).toMatchObject({ reason: 'BUCKET_UNKNOWN', outcome: 'NOT_APPLIED', attempts: 1 });
  await rig.respond('hold malformed', {});
  expect(await malformed).toMatchObject({ code: 'INTERNAL', outcome: 'UNKNOWN' });
  await rig.respond('hold good', { result: { $case: 'put', value: stored() } });
  expect(await good).toMatchObject({ versionsHeld: 1 });
  expect(rig.unary).toEqual([]);
  // The malformed result pauses batching.
  expect(await rig.isBatched()).toBe(false);
});

test.for([
  ['a transient error', { code: Status.UNAVAILABLE, detail: draining }],
  ['an expired token', { code: Status.UNAUTHENTICATED }],
] as const)('a call is sent again as a unary RPC after %s', async ([, status]) => {
  const rig = await Rig.batching();
  const put = rig.client.put('b', 'hold', 'v');
  await rig.respond('hold', { status });
  await put;
  expect(rig.unary).toEqual([{ key: 'hold', retry: false }]);
});

test.for<[string, (rig: Rig) => void]>([
  ['the connection breaks', (rig) => rig.node.cut()],
  ['the stream ends without a result', ({ stream }) => stream.output.end()],
  // grpc-js may have discarded the call's result.
  [
    'the stream fails after other responses',
    ({ stream }) =>
      stream.output.write(() => reject(stream.context, Status.UNAVAILABLE, 'draining', draining)),
  ],
])('a write is retried as uncertain, and batching pauses, if %s', async ([, interrupt]) => {
  const rig = await Rig.batching({ attempts: 100 });
  const put = rig.client.put('b', 'hold', 'v');
  await rig.received('hold');
  interrupt(rig);
  await put;
  expect(rig.unary).toEqual([{ key: 'hold', retry: true }]);
  rig.occupy();
  expect(await rig.isBatched()).toBe(false);
  nowMs += 10_000;
  await expect.poll(() => rig.isBatched()).toBe(true);
});

test('a stream that the node rejects does not use up an attempt', async () => {
  const rig = await Rig.batching({ attempts: 1, batching: true });
  nowMs += 1000;
  const put = rig.client.put('b', 'hold', 'v');
  await rig.received('hold');
  const { output, context } = rig.stream;
  output.write(() => reject(context, Status.UNAVAILABLE, 'draining', draining));
  await put;
  expect(rig.unary).toEqual([{ key: 'hold', retry: false }]);
});

test('calls stay unary if the endpoint does not serve streams', async () => {
  const pipeline = vi.fn((_: unknown, context: CallContext) =>
    reject(context, Status.UNIMPLEMENTED, 'no', {}),
  );
  const rig = await Rig.start({}, { pipeline });
  rig.occupy();
  await expect.poll(() => rig.client.put('b', 'k', 'v').then(() => pipeline.mock.calls.length)).toBe(1);
  for (let call = 0; call < 10; call++) await rig.client.put('b', 'k', 'v');
  expect(pipeline).toHaveBeenCalledOnce();
});

test('calls that do not suit the stream stay unary', async () => {
  let token = 'first';
  const rig = await Rig.batching({ token: () => token });
  const { client } = rig;
  expect(rig.stream.context.metadata.get('authorization')).toBe('Bearer first');
  expect(await rig.isBatched(() => client.put('b', 'k', new Uint8Array(4096)))).toBe(false);
  expect(await rig.isBatched(() => client.put('b', 'k', 'v', { attempts: 1 }))).toBe(false);
  const undecodable = () => failureOf(client.put('b', 'k', 'v', { ttlMs: 1e20 }));
  expect(await rig.isBatched(undecodable)).toBe(false);
  const large = client.get('b', 'hold large');
  await rig.respond('hold large', { result: { $case: 'get', value: found('x'.repeat(70_000)) } });
  await large;
  expect(await rig.isBatched(() => client.get('b', 'k'))).toBe(false);
  expect(await rig.isBatched()).toBe(true);
  token = 'second';
  expect(await rig.isBatched()).toBe(false);
});

test('calls do not queue behind 512 others or a stalled stream, which is canceled once abandoned', async () => {
  const rig = await Rig.batching();
  const stops = Array.from({ length: 512 }, () => new AbortController());
  const held = stops.map(({ signal }, index) =>
    failureOf(rig.client.put('b', `hold ${index}`, 'v', { signal })),
  );
  await rig.received('hold 511');
  expect(await rig.isBatched()).toBe(false);
  await rig.respond('hold 0', { status: { code: Status.NOT_FOUND } });
  await held[0];
  expect(await rig.isBatched()).toBe(true);
  const { context } = rig.stream;
  nowMs += 101;
  expect(await rig.isBatched()).toBe(false);
  for (const stop of stops) stop.abort();
  await Promise.all(held);
  await expect.poll(() => context.signal.aborted).toBe(true);
  await expect.poll(() => rig.isBatched()).toBe(true);
});

test('a stream stays below the body limit of nginx, and ends when it is idle', async () => {
  const rig = await Rig.batching();
  await Promise.all(Array.from({ length: 300 }, () => rig.client.put('b', 'k', new Uint8Array(4000))));
  expect(rig.unary).toEqual([]);
  for (const { messages } of rig.streams) expect(messages.flat().length * 4000).toBeLessThan(600_000);
  nowMs += 100;
  await expect.poll(() => rig.streams.every(({ isHalfClosed }) => isHalfClosed)).toBe(true);
});

test('close lets batched calls finish', async () => {
  const rig = await Rig.batching();
  setImmediate(() => rig.client.close());
  const put = rig.client.put('b', 'hold', 'v');
  await expect.poll(() => rig.stream.isHalfClosed).toBe(true);
  await rig.respond('hold', { result: { $case: 'put', value: stored() } });
  expect(await put).toMatchObject({ versionsHeld: 1 });
});

test.for<[string, ClientOptions, boolean]>([
  ['it is turned off', { batching: false }, false],
  ['retries are disabled', { attempts: 1 }, false],
  ['gRPC is instrumented', {}, true],
])('no stream opens if %s', async ([, options, isInstrumented]) => {
  if (isInstrumented) vi.spyOn(GrpcClient.prototype, 'makeUnaryRequest');
  const rig = await Rig.start(options);
  rig.occupy();
  for (let call = 0; call < 10; call++) await rig.client.put('b', 'k', 'v');
  expect(rig.streams).toEqual([]);
});

/** Keeps the client from giving up on stuck calls until `forget` is called. */
function manualStuckTimer(): { forget(): void } {
  let tick: (() => void) | undefined;
  const realTimer = setInterval;
  vi.spyOn(globalThis, 'setInterval').mockImplementation((then, delayMs, ...rest) => {
    if (!String(then).includes('checkStuck')) return realTimer(then, delayMs, ...rest);
    tick = then;
    return realTimer(() => undefined, delayMs);
  });
  return {
    forget: () => {
      for (let ticks = 0; ticks < 4; ticks++) tick?.();
    },
  };
}

/** Adds puts that get no response to the seven calls of `occupy`, until the window is full. */
async function fillWindow(rig: Rig): Promise<{ forget(): void }> {
  const ended = new AbortController();
  setMaxListeners(0, ended.signal);
  onTestFinished(() => ended.abort());
  const timer = manualStuckTimer();
  for (let call = 0; call < 505; call++)
    void Promise.allSettled([rig.client.put('b', `hold ${call}`, 'v', { signal: ended.signal })]);
  await rig.received('hold 504');
  return timer;
}

const acknowledged = { result: { $case: 'put', value: stored() } } as const;

test('calls beyond the window wait, and go out in batches, oldest first', async () => {
  const rig = await Rig.batching();
  manualStuckTimer();
  const keys = Array.from({ length: 2000 }, (_, index) => `key ${index}`);
  await Promise.all(keys.map((key) => rig.client.put('b', key, 'v')));
  expect(rig.unary.length).toBe(0);
  expect(rig.batched.map(keyOf).slice(-2000)).toEqual(keys);
});

test('a burst waits for the first stream', async () => {
  const rig = await Rig.start();
  manualStuckTimer();
  await Promise.all(Array.from({ length: 2000 }, () => rig.client.put('b', 'k', 'v')));
  expect(rig.batched.length).toBeGreaterThan(0);
});

test('a call that ends while it waits is not applied, and is never sent', async () => {
  const rig = await Rig.batching();
  await fillWindow(rig);
  const stop = new AbortController();
  const canceled = failureOf(rig.client.put('b', 'canceled', 'v', { signal: stop.signal }));
  const late = failureOf(rig.client.put('b', 'late', 'v', { timeoutMs: 50 }));
  const { timeoutMs, expire } = manualTimeout();
  const nearlyLate = failureOf(rig.client.put('b', 'nearly late', 'v', { timeoutMs }));
  const patient = rig.client.put('b', 'patient', 'v', { timeoutMs: 2_000_000 });
  expect(await late).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'NOT_APPLIED' });
  stop.abort();
  expect(await canceled).toMatchObject({ code: 'CANCELLED', outcome: 'NOT_APPLIED' });
  nowMs += 500_000;
  await rig.respond('hold 0', acknowledged);
  await patient;
  expire();
  expect(await nearlyLate).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'NOT_APPLIED' });
  const sent = [...rig.batched.map(keyOf), ...rig.unary.map(({ key }) => key)];
  expect(sent.filter((key) => /canceled|late|patient/.test(key))).toEqual(['patient']);
});

test('stuck calls stop counting, and a closed client still sends the calls that wait', async () => {
  const rig = await Rig.batching();
  const { forget } = await fillWindow(rig);
  const put = rig.client.put('b', 'behind', 'v');
  await failureOf(rig.client.put('b', 'late', 'v', { timeoutMs: 50 }));
  rig.client.close();
  expect(rig.unary).toEqual([]);
  forget();
  expect(await put).toMatchObject({ versionsHeld: 1 });
});

test.for<[string, (rig: Rig) => void]>([
  ['fails', (rig) => rig.node.cut()],
  [
    'drains',
    ({ stream }) =>
      stream.output.write(() => reject(stream.context, Status.UNAVAILABLE, 'draining', draining)),
  ],
])('a waiting call goes to another node without using an attempt if its node %s', async ([, interrupt]) => {
  const [rig, other] = [await Rig.start(), await Rig.start()];
  rig.client = clientOf([rig.node, other.node], { attempts: 1, batching: true, timeoutMs: 600_000 });
  // Send every first attempt to the first node.
  vi.spyOn(Endpoints.prototype, 'connectedAt').mockImplementation(function (this: Endpoints) {
    for (const endpoint of this.listed) endpoint.connect();
    return this.listed[0];
  });
  await rig.client.put('b', 'connect', 'v');
  rig.occupy();
  await vi.waitUntil(async () => await rig.isBatched(), { timeout: 120_000, interval: 1 });
  await fillWindow(rig);
  const put = rig.client.put('b', 'waiting', 'v');
  await failureOf(rig.client.put('b', 'late', 'v', { timeoutMs: 50 }));
  interrupt(rig);
  await put;
  expect(other.unary).toContainEqual({ key: 'waiting', retry: false });
});
