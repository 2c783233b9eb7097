import { expect, test, vi } from 'vitest';
import { systemEnv } from '../env/system-env.ts';
import { ItemStatus } from '../gen/kindred/v1/types.ts';
import { Admission } from '../grpc-server/admission.ts';
import type { ForwardedOperations } from './forwarded-operation.ts';
import { Pipeline } from './pipeline.ts';

test('a draining stream stops reading while the client does not read its rejections', async () => {
  const env = systemEnv();
  const admission = new Admission({ env }, { requestsInFlightMax: 1000, bytesInFlightMax: 1_000_000 });
  // The first operation never completes, which keeps the stream open.
  const operations = {
    isRead: () => false,
    returnsValue: () => false,
    execute: () => new Promise(() => {}),
    rejectOperation: () => ItemStatus.fromPartial({}),
  } as unknown as ForwardedOperations;
  const call = {
    deadlineMs: Number.POSITIVE_INFINITY,
    send: vi.fn(() => false),
    keep: vi.fn(),
    pause: vi.fn(),
    resume: vi.fn(),
  };
  const limits = { batchBytesMax: 1_000_000 };
  const options = {
    operationsMax: 100,
    limits,
    requestMs: 600_000,
    requestMsMax: 600_000,
    deadlineMarginMs: 0,
  };
  const pipeline = new Pipeline({ env, operations, admission }, call as never, options);
  const receive = (count: number): void => {
    const received = Array.from({ length: count }, (_, id) => ({ id, op: undefined, timeout: undefined }));
    pipeline.message({ operations: received }, count, count);
  };

  receive(1);
  pipeline.shutdown();
  receive(1);
  await expect.poll(() => call.send.mock.calls.length).toBe(1);
  receive(99);
  expect(call.pause).not.toHaveBeenCalled();
  receive(1);
  expect(call.pause).toHaveBeenCalledOnce();
  expect(call.resume).not.toHaveBeenCalled();
  pipeline.drained();
  expect(call.resume).toHaveBeenCalledOnce();
});
