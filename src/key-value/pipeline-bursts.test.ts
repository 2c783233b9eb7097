import { expect, test, vi } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { PipelineRequest } from '../gen/kindred/v1/kv.ts';
import { Admission } from '../grpc-server/admission.ts';
import { Pipeline } from './pipeline.ts';

test('many streams together start only a few reads before the size of the values is known', () => {
  const env = new FakeEnv();
  const admission = new Admission({ env }, { requestsInFlightMax: 4096, bytesInFlightMax: 2 ** 24 });
  const execute = vi.fn(() => new Promise(() => {}));
  const operations = { isRead: () => true, isRenewal: () => false, execute };
  const times = { requestMs: 1_000, requestMsMax: 1_000, deadlineMarginMs: 0 };
  const options = { ...times, operationsMax: 100, limits: { batchBytesMax: 2 ** 20 } };
  const request = PipelineRequest.create({ operations: Array.from({ length: 64 }, (_, id) => ({ id })) });
  for (let stream = 0; stream < 20; stream++) {
    const call = { deadlineMs: Number.POSITIVE_INFINITY, keep() {}, pause() {}, resume() {} };
    new Pipeline({ env, admission, operations } as never, call as never, options).message(request, 640, 640);
  }
  expect(execute).toHaveBeenCalledTimes(256);
  env.settle();
  expect(execute).toHaveBeenCalledTimes(20 * 64);
});
