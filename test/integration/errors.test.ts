// @module-tag gate

/** Triggers every error reason of the API on real nodes, and checks the `ErrorDetail` that a real client receives. */

import { randomBytes } from 'node:crypto';
import { Metadata } from 'nice-grpc';
import { expect, onTestFinished, test, vi } from 'vitest';
import { replicaId } from '../../src/core/identity.ts';
import { recordKeyOf } from '../../src/core/layout/record-key.ts';
import { LongRunning_State } from '../../src/gen/kindred/v1/operation.ts';
import {
  BlindWrite,
  ConflictMode,
  ConsistencyLevel,
  ErrorReason,
  WriteOutcome,
} from '../../src/gen/kindred/v1/types.ts';
import { reasonText } from '../../src/grpc-server/status.ts';
import { codeText } from '../../src/grpc-server/status-code.ts';
import { type LocalNode, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { pauseFreeEnv } from '../support/clusters/pause-free-env.ts';
import { contextTokens } from '../support/context-tokens.ts';
import { type ClientFailure, type Clients, failureOf } from '../support/grpc/client-port.ts';

const key = { key: Buffer.from('k') };
const value = { data: Buffer.from('x') };
const level = (consistency: ConsistencyLevel) =>
  ({ strength: { $case: 'consistency', value: consistency } }) as const;
const addSibling = { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } as const;

const produced = new Set<string>();

async function start(
  count: number,
  settings: Record<string, unknown> = {},
): Promise<readonly [LocalNode, ...LocalNode[]]> {
  const cluster = await startLocalNodes(count, settings);
  onTestFinished(cluster.stop);
  return cluster.nodes as readonly [LocalNode, ...LocalNode[]];
}

type Options = Parameters<Clients['keyValue']['get']>[1] & object;

/** Runs a call that must fail, checks the error, and records its reason. */
async function fails(
  call: (options: Options) => Promise<unknown>,
  expected: {
    readonly code: string;
    readonly reason: string;
    readonly outcome: '-' | 'NOT_APPLIED' | 'UNKNOWN';
  },
): Promise<ClientFailure> {
  const failure = await failureOf((options) => call(options as Options));
  const { detail } = failure;
  const outcomes = {
    [WriteOutcome.WRITE_OUTCOME_UNSPECIFIED]: '-',
    [WriteOutcome.WRITE_OUTCOME_NOT_APPLIED]: 'NOT_APPLIED',
    [WriteOutcome.WRITE_OUTCOME_UNKNOWN]: 'UNKNOWN',
    [WriteOutcome.UNRECOGNIZED]: 'unrecognized',
  };
  expect({
    code: codeText(failure.code),
    reason: reasonText(detail?.reason ?? 0),
    outcome: outcomes[detail?.writeOutcome ?? WriteOutcome.UNRECOGNIZED],
  }).toEqual(expected);
  expect(failure.details.length).toBeGreaterThan(20);
  produced.add(expected.reason);
  return failure;
}

test('errors for invalid requests and for the state of the key', async () => {
  const buckets = [{ name: 'default' }, { name: 'narrow', siblings_max: 2, siblings_warn: 2 }];
  const [n1, n2] = await start(3, { buckets, limits: { record_bytes_max: 2 * 1024 * 1024 } });
  const { keyValue } = n1.clients;
  const name = (text: string) => ({ key: Buffer.from(text) });

  const invalid = await fails((options) => keyValue.put({ key: {}, value }, options), {
    code: 'INVALID_ARGUMENT',
    reason: 'INVALID_REQUEST',
    outcome: 'NOT_APPLIED',
  });
  expect(invalid.detail).toMatchObject({ field: 'key.key', safeToRetry: true });

  await fails((options) => keyValue.get({ key: { ...key, bucket: 'nobody' } }, options), {
    code: 'NOT_FOUND',
    reason: 'BUCKET_UNKNOWN',
    outcome: '-',
  });

  await fails((options) => keyValue.put({ key, value: { data: Buffer.alloc(1024 * 1024 + 1) } }, options), {
    code: 'INVALID_ARGUMENT',
    reason: 'TOO_LARGE',
    outcome: 'NOT_APPLIED',
  });
  const big = { data: Buffer.alloc(900_000) };
  await keyValue.put({ key: name('big'), value: big, causality: addSibling });
  await keyValue.put({ key: name('big'), value: big, causality: addSibling });
  const record = await fails(
    (options) => keyValue.put({ key: name('big'), value: big, causality: addSibling }, options),
    { code: 'RESOURCE_EXHAUSTED', reason: 'TOO_LARGE', outcome: 'NOT_APPLIED' },
  );
  expect(record.detail?.field).toBe('record');

  const other = await keyValue.put({ key: name('other'), value });
  await fails(
    (options) => keyValue.put({ key, value, causality: { $case: 'context', value: other.context } }, options),
    { code: 'INVALID_ARGUMENT', reason: 'CONTEXT_INVALID', outcome: 'NOT_APPLIED' },
  );

  const requestId = randomBytes(16);
  const atAll = level(ConsistencyLevel.CONSISTENCY_LEVEL_ALL);
  await keyValue.put({ key: name('id'), value, options: { ...atAll, requestId } });
  const reused = await fails(
    (options) =>
      n2?.clients.keyValue.put(
        { key: name('id'), value: { data: Buffer.from('y') }, options: { requestId } },
        options,
      ) ?? Promise.resolve(),
    { code: 'INVALID_ARGUMENT', reason: 'REQUEST_ID_REUSED', outcome: 'NOT_APPLIED' },
  );
  expect(reused.detail?.field).toBe('options.request_id');

  await keyValue.put({ key: name('raced'), value, causality: addSibling });
  await keyValue.put({ key: name('raced'), value: { data: Buffer.from('y') }, causality: addSibling });
  const conflict = await fails(
    (options) =>
      keyValue.get({ key: name('raced'), options: { onConflict: ConflictMode.CONFLICT_MODE_FAIL } }, options),
    { code: 'FAILED_PRECONDITION', reason: 'CONFLICT', outcome: '-' },
  );
  const resolved = { $case: 'context', value: conflict.detail?.context as Uint8Array } as const;
  await keyValue.put({ key: name('raced'), value, causality: resolved });
  expect((await keyValue.get({ key: name('raced') })).versions).toHaveLength(1);

  const changes = [{ path: [], change: { $case: 'count', value: '1' } as const }];
  await fails((options) => keyValue.update({ key: name('raced'), changes }, options), {
    code: 'FAILED_PRECONDITION',
    reason: 'TYPE_MISMATCH',
    outcome: 'NOT_APPLIED',
  });

  const reject = { $case: 'blind', value: BlindWrite.BLIND_WRITE_REJECT } as const;
  const exists = await fails(
    (options) => keyValue.put({ key: name('raced'), value, causality: reject }, options),
    {
      code: 'FAILED_PRECONDITION',
      reason: 'KEY_EXISTS',
      outcome: 'NOT_APPLIED',
    },
  );
  expect(exists.detail?.context.length).toBeGreaterThan(0);

  const narrow = { bucket: 'narrow', key: Buffer.from('k') };
  for (const text of ['a', 'b']) {
    await keyValue.put({ key: narrow, value: { data: Buffer.from(text) }, causality: addSibling });
  }
  const siblings = await fails(
    (options) => keyValue.put({ key: narrow, value, causality: addSibling }, options),
    {
      code: 'FAILED_PRECONDITION',
      reason: 'TOO_MANY_SIBLINGS',
      outcome: 'NOT_APPLIED',
    },
  );
  await keyValue.put({
    key: narrow,
    value,
    causality: { $case: 'context', value: siblings.detail?.context as Uint8Array },
  });

  const tokens = contextTokens('local');
  const ahead = tokens.encode(
    { clock: [{ replica: replicaId(99), epoch: 1, counter: 1 }], dots: [], writtenAt: 0 },
    recordKeyOf('default', key.key),
  );
  const notReached = await fails(
    (options) => keyValue.get({ key, options: { minContext: ahead } }, options),
    {
      code: 'UNAVAILABLE',
      reason: 'CONTEXT_NOT_REACHED',
      outcome: '-',
    },
  );
  expect(notReached.detail).toMatchObject({ alive: 3, answered: 3, safeToRetry: true });

  const retried = await fails(
    (options) =>
      keyValue.put({ key, value }, { ...options, metadata: Metadata({ 'grpc-previous-rpc-attempts': '2' }) }),
    { code: 'ABORTED', reason: 'RETRY_UNSAFE', outcome: 'UNKNOWN' },
  );
  expect(retried.detail?.safeToRetry).toBe(false);
});

test('errors for replicas that hang, fail or are down', async () => {
  const [n1, n2, n3] = await start(3);
  const { keyValue } = n1.clients;
  const put = (options: Options, requestId = Buffer.alloc(0)) =>
    keyValue.put(
      { key, value, options: { ...level(ConsistencyLevel.CONSISTENCY_LEVEL_ALL), requestId } },
      options,
    );
  const release = n3?.engine.hold() as () => void;
  // Release the disk even if the test fails. Otherwise the node can't stop.
  onTestFinished(release);
  const within = (ms: number): Options => ({ metadata: Metadata({ 'grpc-timeout': `${ms}m` }) });
  const deadlineMs = 1_500;
  const { coordinator } = n1.node;
  const write = coordinator.write.bind(coordinator);
  let budgetMs = Number.POSITIVE_INFINITY;
  vi.spyOn(coordinator, 'write').mockImplementationOnce((operation) => {
    budgetMs = operation.deadlineMs - pauseFreeEnv().clock.monotonicMs();
    return write(operation);
  });
  const silent = await fails((options) => put({ ...options, ...within(deadlineMs) }), {
    code: 'DEADLINE_EXCEEDED',
    reason: 'QUORUM_TIMEOUT',
    outcome: 'UNKNOWN',
  });
  // The node reserves 5% of the time, so that its response arrives before the client's deadline.
  expect(budgetMs).toBeLessThanOrEqual(0.95 * deadlineMs);
  expect(silent.detail).toMatchObject({
    required: 3,
    alive: 3,
    answered: 2,
    safeToRetry: false,
    failures: [{ nodeId: 'n3', reason: ErrorReason.ERROR_REASON_QUORUM_TIMEOUT }],
    topologyEpoch: 1,
  });
  const withId = await fails((options) => put({ ...options, ...within(600) }, randomBytes(16)), {
    code: 'DEADLINE_EXCEEDED',
    reason: 'QUORUM_TIMEOUT',
    outcome: 'UNKNOWN',
  });
  expect(withId.detail?.safeToRetry).toBe(true);
  release();

  n3?.engine.fail('io-error');
  const failed = await fails((options) => put(options), {
    code: 'ABORTED',
    reason: 'REPLICA_FAILURE',
    outcome: 'UNKNOWN',
  });
  expect(failed.detail?.failures).toEqual([
    { nodeId: 'n3', reason: ErrorReason.ERROR_REASON_STORAGE_FAILED },
  ]);

  await Promise.all([n2, n3].map((each) => each?.node.stop({ deadlineMs: 0 })));
  await expect
    .poll(async () => (await n1.clients.topology.getTopology({})).topology?.nodes.map(({ state }) => state))
    .toEqual([2, 4, 4]);
  const gone = await fails((options) => keyValue.put({ key, value }, options), {
    code: 'UNAVAILABLE',
    reason: 'NOT_ENOUGH_REPLICAS',
    outcome: 'NOT_APPLIED',
  });
  expect(gone.detail).toMatchObject({ required: 2, alive: 1, answered: 0, safeToRetry: true });
  const read = await fails((options) => keyValue.get({ key }, options), {
    code: 'UNAVAILABLE',
    reason: 'NOT_ENOUGH_REPLICAS',
    outcome: '-',
  });
  expect(read.detail).toMatchObject({ required: 2, alive: 1 });
});

test.each([
  ['disk-full', 'DISK_FULL', 'RESOURCE_EXHAUSTED'],
  ['io-error', 'STORAGE_FAILED', 'UNAVAILABLE'],
] as const)('errors for a failed local disk: %s', async (code, reason, rejected) => {
  const [n1] = await start(1);
  const { keyValue } = n1.clients;
  await keyValue.put({ key, value });
  n1.engine.fail(code);
  // The write that hits the failure may already be in the log. Later writes are rejected before they start.
  const first = await fails((options) => keyValue.put({ key, value }, options), {
    code: 'ABORTED',
    reason,
    outcome: 'UNKNOWN',
  });
  expect(first.detail?.safeToRetry).toBe(false);
  const second = await fails((options) => keyValue.put({ key, value }, options), {
    code: rejected,
    reason,
    outcome: 'NOT_APPLIED',
  });
  expect(second.detail?.safeToRetry).toBe(true);
});

test('errors for an overloaded node and a draining node', async () => {
  const [n1] = await start(1, { limits: { requests_in_flight_max: 2 } });
  const { keyValue } = n1.clients;
  const release = n1.engine.hold();
  const running = [keyValue.put({ key, value }), keyValue.put({ key: { key: Buffer.from('l') }, value })];
  await expect
    .poll(async () => {
      const { gauges } = await n1.clients.diagnostic.getNodeStatus({}).catch(() => ({ gauges: {} }));
      return Object.keys(gauges).length;
    })
    .toBe(0);
  const put = { key, value, options: { requestId: Buffer.alloc(16, 7) } };
  const full = await fails((options) => keyValue.put(put, options), {
    code: 'RESOURCE_EXHAUSTED',
    reason: 'NODE_OVERLOADED',
    outcome: 'NOT_APPLIED',
  });
  expect(full.detail?.retryAfter?.nanos).toBeGreaterThan(0);
  expect(Number(full.pushback)).toBeGreaterThan(0);

  const stopped = n1.node.stop({ deadlineMs: 60_000 });
  const draining = await fails((options) => keyValue.put({ key, value }, options), {
    code: 'UNAVAILABLE',
    reason: 'NODE_DRAINING',
    outcome: 'NOT_APPLIED',
  });
  expect(draining.detail?.safeToRetry).toBe(true);
  release();
  expect((await Promise.all(running)).map(({ dot }) => dot?.counter)).toEqual([1, 1]);
  await stopped;
});

test('errors for an unknown operation and for a second operation of the same kind', async () => {
  const [n1] = await start(2);
  const { operation } = n1.clients;
  await fails((options) => operation.getOperation({ id: 'nobody' }, options), {
    code: 'NOT_FOUND',
    reason: 'OPERATION_UNKNOWN',
    outcome: '-',
  });
  // At one byte per second, the repair runs until it is canceled. It finishes immediately if the peer isn't connected yet, so
  // retry.
  let id = '';
  const isRunning = async (): Promise<boolean> => {
    id = (await operation.startRepair({ bytesPerSecondMax: 1 })).operation?.id ?? '';
    const { operation: now } = await operation.getOperation({ id });
    return now?.state === LongRunning_State.STATE_RUNNING;
  };
  await expect.poll(isRunning).toBe(true);
  const beside = await fails((options) => operation.startRepair({ dryRun: true }, options), {
    code: 'FAILED_PRECONDITION',
    reason: 'OPERATION_RUNNING',
    outcome: '-',
  });
  expect(beside.details).toContain(id);
  await operation.cancelOperation({ id });
});

test('error for a resume token from another scan', async () => {
  const [n1] = await start(1);
  const scan = async (options: Parameters<typeof n1.clients.keyValue.scan>[1]): Promise<void> => {
    for await (const _ of n1.clients.keyValue.scan({ range: {}, resumeToken: randomBytes(40) }, options));
  };
  await fails(scan, { code: 'INVALID_ARGUMENT', reason: 'RESUME_INVALID', outcome: '-' });
});

test('error for a retry that a linearizable key can no longer recognize', async () => {
  const [n1] = await start(1, { buckets: [{ name: 'locks', conflict_policy: 'linearizable' }] });
  const { keyValue } = n1.clients;
  const lock = { bucket: 'locks', ...key };
  const never = { test: { $case: 'revision', value: 0 } } as const;
  const first = { key: lock, value, condition: never, options: { requestId: randomBytes(16) } };
  expect(await keyValue.put(first)).toMatchObject({ applied: true });
  for (let count = 0; count < 32; count++)
    await keyValue.put({ key: lock, value, options: { requestId: randomBytes(16) } });
  const again = { ...first, options: { ...first.options, retry: true } };
  expect(await keyValue.put(again)).toMatchObject({ applied: true, report: { replayed: true } });
  const unknown = { ...first, options: { requestId: randomBytes(16), retry: true } };
  await fails((options) => keyValue.put(unknown, options), {
    code: 'ABORTED',
    reason: 'REQUEST_FORGOTTEN',
    outcome: 'UNKNOWN',
  });
});

test("errors for a counter's expired or unknown writer", async () => {
  const [n1] = await start(1, { buckets: [{ name: 'counters', conflict_policy: 'linearizable' }] });
  const total = { writerId: Buffer.alloc(8, 1), sequence: 1, total: '5' };
  const change = { $case: 'runningTotal', value: total } as const;
  for (const retry of [false, true]) {
    const request = {
      key: { bucket: 'counters', ...key },
      changes: [{ path: [], change }],
      options: { retry },
    };
    await fails((options) => n1.clients.keyValue.update(request, options), {
      code: retry ? 'ABORTED' : 'FAILED_PRECONDITION',
      reason: 'WRITER_EXPIRED',
      outcome: retry ? 'UNKNOWN' : 'NOT_APPLIED',
    });
  }
});

test('error for a write that misses its start deadline', async () => {
  const [n1] = await start(1);
  await fails((options) => n1.clients.keyValue.put({ key, value, options: { startByMicros: 1 } }, options), {
    code: 'UNAVAILABLE',
    reason: 'LATE_WRITE',
    outcome: 'NOT_APPLIED',
  });
});

test('the tests above produced every error reason', () => {
  const reasons = Object.values(ErrorReason)
    // CONTENTION requires a node to lose leadership between two messages. key-coordinator.test.ts covers it.
    .filter((reason) => reason > 0 && reason !== ErrorReason.ERROR_REASON_CONTENTION)
    // Only the HTTP API reports NOT_READY. http-startup.test.ts covers it.
    .filter((reason) => reason !== ErrorReason.ERROR_REASON_NOT_READY)
    .map((reason) => reasonText(reason));
  expect([...produced].sort()).toEqual(reasons.sort());
});
