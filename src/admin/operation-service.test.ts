/** Tests OperationService through a real gRPC server. */

import type { Metadata } from 'nice-grpc';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { until } from '../../test/support/clusters/real-cluster.ts';
import {
  type ClientPort,
  clientsOf,
  failureOf,
  startClientPort,
} from '../../test/support/grpc/client-port.ts';
import { memoryScans } from '../../test/support/services/memory-scans.ts';
import { bucketOf, wiredNode } from '../../test/support/services/wired-node.ts';
import { nodeId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { unthrottled } from '../core/rate-limit/throttle.ts';
import {
  type LongRunning,
  LongRunning_State,
  type OperationServiceClient,
} from '../gen/kindred/v1/operation.ts';
import { ErrorReason } from '../gen/kindred/v1/types.ts';
import type { Operations } from '../repair/operations.ts';
import { MemberRequests } from './member-requests.ts';
import { operationService } from './operation-service.ts';

let port: ClientPort;
let client: OperationServiceClient;
let operations: Operations;
let closeChannel: () => void;
/** The server that holds the keys to delete. */
let keys: ClientPort;
/** The number of anti-entropy exchanges started. They run until canceled. */
let exchanges = 0;

beforeAll(async () => {
  const node = await wiredNode({
    members: ['n1', 'n2', 'n3'],
    buckets: [bucketOf('default', 3), bucketOf('carts', 3)],
  });
  operations = node.operations;
  const peer = nodeId('n2');
  const antiEntropy = {
    pairs: () => [{ peer, replication: stableOwnerClass(3), partitions: 8 }],
    compare: async ({ signal }: { readonly signal?: AbortSignal }) => {
      exchanges++;
      await until(async () => signal?.aborted === true);
      return { kind: 'stopped' } as const;
    },
  };
  keys = await startClientPort();
  const service = operationService({
    ...node,
    members: new MemberRequests({ ...node, isFailed: () => false }),
    repair: { env: node.env, antiEntropy, throttle: unthrottled },
    barrier: { ...node, steps: node.barrierSteps },
    deletions: {
      node: keys.keyValue.node,
      operations: keys.keyValue.operations,
      scans: memoryScans(keys.coordination),
      throttle: unthrottled,
    },
  });
  port = await startClientPort({ services: [service] });
  const { channel, operation } = clientsOf(port.address);
  client = operation;
  closeChannel = () => channel.close();
});

afterAll(async () => {
  await operations.stop();
  closeChannel();
  await port.stop();
  await keys.stop();
  expect(port.incidents).toEqual([]);
});

test('a repair reports its scope, and a second repair is rejected with the ID of the first', async () => {
  const { operation } = await client.startRepair({ bucket: 'carts', dryRun: true });
  const id = operation?.id ?? '';
  expect(operation).toMatchObject({ kind: 'repair', nodeId: 'n1', dryRun: true, bucket: 'carts' });
  await until(async () => exchanges === 1);
  for (const request of [{}, { bucket: 'carts' }, { bucket: 'carts', dryRun: true }]) {
    const rejected = await failureOf((options: CallOptions) => client.startRepair(request, options));
    expect(rejected).toMatchObject({
      code: 9,
      detail: { reason: ErrorReason.ERROR_REASON_OPERATION_RUNNING, safeToRetry: true },
    });
    expect(rejected.details).toContain(`a dry run of the repair of bucket "carts" is already running: ${id}`);
  }
  await client.cancelOperation({ id });
  await until(
    async () => (await client.getOperation({ id })).operation?.state === LongRunning_State.STATE_CANCELLED,
  );

  const { operation: next } = await client.startRepair({});
  expect(next).toMatchObject({ dryRun: false, bucket: '' });
  const { operations: listed } = await client.listOperations({});
  expect(listed.map(({ dryRun, bucket }) => [dryRun, bucket])).toEqual([
    [false, ''],
    [true, 'carts'],
  ]);
  const rejected = await failureOf((options: CallOptions) => client.startRepair({ dryRun: true }, options));
  expect(rejected.details).toContain('a repair of all buckets is already running');
});

interface CallOptions {
  readonly onTrailer: (trailer: Metadata) => void;
}

test('an unknown operation ID fails with a specific reason', async () => {
  for (const ask of [
    (options: CallOptions) => client.getOperation({ id: 'repair-99' }, options),
    (options: CallOptions) => client.cancelOperation({ id: 'repair-99' }, options),
  ]) {
    expect(await failureOf(ask)).toMatchObject({
      code: 5,
      detail: { reason: ErrorReason.ERROR_REASON_OPERATION_UNKNOWN },
    });
  }
});

async function deleted(request: Parameters<typeof client.startDelete>[0]): Promise<LongRunning | undefined> {
  const { operation } = await client.startDelete(request);
  const id = operation?.id ?? '';
  await until(async () =>
    operations.list().every(({ kind, state }) => kind !== 'delete' || state !== 'running'),
  );
  return (await client.getOperation({ id })).operation;
}

test('a range deletion keeps values that are written after it reads them', async () => {
  const { keyValue, channel } = clientsOf(keys.address);
  const put = (key: string, text: string): Promise<unknown> =>
    keyValue.put({ key: { key: Buffer.from(key) }, value: { data: Buffer.from(text) } });
  for (const key of ['x/1', 'x/2', 'x/3', 'y']) await put(key, 'old');
  const range = { prefix: Buffer.from('x/') };
  const dry = await deleted({ range, dryRun: true });
  expect(dry).toMatchObject({
    kind: 'delete',
    state: LongRunning_State.STATE_DONE,
    dryRun: true,
    progress: 1,
  });
  expect(dry?.counters).toEqual({ keys_seen: 3, keys_deleted: 0, keys_skipped: 0, keys_left: 0 });
  const { coordination } = keys;
  coordination.before = async ({ recordKey }, kind) => {
    if (kind !== 'write' || !Buffer.from(recordKey).toString().endsWith('x/2')) return;
    coordination.before = () => {};
    await put('x/2', 'new');
  };
  expect((await deleted({ range }))?.counters).toEqual({
    keys_seen: 3,
    keys_deleted: 2,
    keys_skipped: 1,
    keys_left: 0,
  });
  const state = async (key: string) => (await keyValue.get({ key: { key: Buffer.from(key) } })).state;
  expect([await state('x/1'), await state('x/3'), await state('y')]).toEqual([3, 3, 1]);
  expect(await state('x/2')).not.toBe(3);
  // The key was written after the first deletion started, so a restarted deletion keeps it.
  const writtenBefore = dry?.startedAt;
  expect((await deleted({ range, writtenBefore }))?.counters).toMatchObject({
    keys_seen: 1,
    keys_skipped: 1,
  });
  channel.close();
});

test('deleting a whole bucket requires whole_bucket', async () => {
  const rejected = await failureOf((options: CallOptions) => client.startDelete({ range: {} }, options));
  expect(rejected).toMatchObject({ code: 3, detail: { field: 'whole_bucket' } });
  expect(await deleted({ range: {}, wholeBucket: true, dryRun: true })).toMatchObject({ bucket: 'default' });
});

test('a barrier is rejected in a cluster without regions', async () => {
  const failure = await failureOf((options) => client.startBarrier({ region: 'us' }, options));
  expect(failure.details).toContain('unknown region "us"; the cluster has no regions');
});
