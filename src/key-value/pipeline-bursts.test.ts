import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { OperationResult, PipelineRequest } from '../gen/kindred/v1/kv.ts';
import { Admission } from '../grpc-server/admission.ts';
import { Pipeline } from './pipeline.ts';

const mib = 2 ** 20;

/** Opens streams with 64 reads each. A read waits, as it would for other nodes, until the test calls its function in `reads`. */
function openStreams(streams: number, bytesInFlightMax: number) {
  const env = new FakeEnv();
  const admission = new Admission({ env }, { requestsInFlightMax: 4096, bytesInFlightMax });
  const reads: ((valueBytes: number) => void)[] = [];
  const execute = async (): Promise<OperationResult> => {
    const data = Buffer.alloc(await new Promise<number>((resolve) => reads.push(resolve)));
    const value = { versions: [{ body: { $case: 'value', value: { data } } as const }] };
    return OperationResult.fromPartial({ result: { $case: 'get', value } });
  };
  const operations = { isRead: () => true, returnsValue: () => true, isRenewal: () => false, execute };
  const times = { requestMs: 1_000, requestMsMax: 1_000, deadlineMarginMs: 0 };
  const options = { ...times, operationsMax: 100, limits: { batchBytesMax: mib } };
  const request = PipelineRequest.create({ operations: Array.from({ length: 64 }, (_, id) => ({ id })) });
  for (let stream = 0; stream < streams; stream++) {
    const call = {
      deadlineMs: Number.POSITIVE_INFINITY,
      keep() {},
      pause() {},
      resume() {},
      send: () => true,
    };
    new Pipeline({ env, admission, operations } as never, call as never, options).message(request, 640, 640);
  }
  const respond = async (at: number, valueBytes: number): Promise<void> => {
    reads[at]?.(valueBytes);
    await expect.poll(() => admission.expectedResponseBytes).toBeGreaterThan(0);
    env.settle();
  };
  return { env, reads, respond };
}

test('many streams together start only a few reads in one tick', () => {
  const { env, reads } = openStreams(20, 2048 * mib);
  expect(reads).toHaveLength(256);
  env.settle();
  expect(reads).toHaveLength(20 * 64);
});

test('until their first results, streams start as many reads as large values fit, but at least one each', () => {
  const { env, reads } = openStreams(20, 16 * mib);
  env.settle();
  expect(reads).toHaveLength(16 + 19);
});

test.for([
  ['a small value starts the other reads', 10, 64],
  ['a large value starts no more reads', mib, 16],
] as const)('%s of its stream', async ([, valueBytes, started]) => {
  const { reads, respond } = openStreams(1, 16 * mib);
  await respond(0, valueBytes);
  expect(reads).toHaveLength(started);
});
