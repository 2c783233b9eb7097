import { expect, test, vi } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { testBucket } from '../../test/support/grpc/client-port.ts';
import { Operation, type OperationResult } from '../gen/kindred/v1/kv.ts';
import { ItemStatus } from '../gen/kindred/v1/types.ts';
import { Admission } from '../grpc-server/admission.ts';
import { ForwardedOperations } from './forwarded-operation.ts';
import { Pipeline } from './pipeline.ts';
import { touch } from './touch.ts';

const key = { bucket: 'locks', key: Buffer.from('job') };
const expiry = { $case: 'ttl', value: { seconds: 10 } } as const;
const put = (id: number): Operation => Operation.create({ id, op: { $case: 'put', value: { key } } });
const renewal = (id: number, context = 'context'): Operation =>
  Operation.create({ id, op: { $case: 'touch', value: { key, expiry, context: Buffer.from(context) } } });

/** Opens a pipeline on a node that is full. Its reserve holds two renewals. */
function pipelineOfFullNode(operationsMax = 100) {
  const env = new FakeEnv();
  const admission = new Admission({ env }, { requestsInFlightMax: 8, bytesInFlightMax: 1_000_000 });
  while (admission.enter(0));
  const buckets = new Map([['locks', { ...testBucket, conflictPolicy: 'linearizable' } as const]]);
  const operations = new ForwardedOperations(
    { put: { kind: 'write' }, touch } as never,
    partial({ buckets }),
  );
  const running = new Map<number, (result: OperationResult) => void>();
  vi.spyOn(operations, 'execute').mockImplementation(
    ({ id }) => new Promise((resolve) => running.set(id, resolve)),
  );
  vi.spyOn(operations, 'rejectOperation').mockReturnValue(ItemStatus.create());
  const call = { deadlineMs: 600_000, send: () => true, keep: vi.fn(), pause: vi.fn(), resume: vi.fn() };
  const timeouts = { requestMs: 600_000, requestMsMax: 600_000, deadlineMarginMs: 0 };
  const options = { ...timeouts, operationsMax, limits: { batchBytesMax: 1_000_000 } };
  const pipeline = new Pipeline({ env, operations, admission }, call as never, options);
  const receive = (received: Operation[], bytes = 100): void =>
    pipeline.message({ operations: received }, bytes, bytes);
  const finish = async (id: number): Promise<void> => {
    running.get(id)?.({ id, status: undefined, result: undefined });
    await Promise.resolve();
    env.settle();
  };
  return { admission, call, receive, finish, started: () => [...running.keys()] };
}

test('renewals overtake the operations that wait for a full node, within its reserve', async () => {
  const { admission, call, receive, finish, started } = pipelineOfFullNode();
  receive([put(1)]);
  receive([put(2), renewal(3, ''), renewal(4), renewal(5), renewal(6)]);
  expect(started()).toEqual([4, 5]);
  await finish(4);
  receive([renewal(7)]);
  expect(started()).toEqual([4, 5, 7]);
  for (let left = 8; left > 0; left--) admission.leave(0);
  expect(started()).toEqual([4, 5, 7, 1, 2, 3, 6]);
  for (const id of started()) await finish(id);
  expect([admission.requests, admission.bytes]).toEqual([0, 0]);
  expect(call.keep).toHaveBeenLastCalledWith(0);
});

test('a rejected renewal returns its place in the reserve', () => {
  const { receive, started } = pipelineOfFullNode();
  for (const id of [1, 1, 2]) receive([renewal(id)]);
  expect(started()).toEqual([1, 2]);
});

test("renewals don't bypass the limits on bytes and on a stream's operations", () => {
  const { receive, started } = pipelineOfFullNode(1);
  receive([renewal(1)], 100_000);
  receive([renewal(2), renewal(3)]);
  expect(started()).toEqual([2]);
});
