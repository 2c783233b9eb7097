import { expect, test } from 'vitest';
import { PutRequest } from '../../gen/kindred/v1/kv.ts';
import type { ClusterClient } from '../../toolkit/client/client.ts';
import { CallFailure, type Outcome } from '../../toolkit/client/failure.ts';
import { clusterCalls } from './key-calls.ts';

const failure = (code: string, reason: string, outcome: Outcome): CallFailure =>
  new CallFailure({ message: reason, code, reason, outcome, endpoint: '' });
const timeout = failure('DEADLINE_EXCEEDED', 'QUORUM_TIMEOUT', 'unknown');

/** Sends a put to a node that fails with `failures` first. */
function put(failures: CallFailure[], stop = new AbortController().signal) {
  const sent: PutRequest[] = [];
  const mutate = async (_service: unknown, _method: unknown, request: PutRequest): Promise<object> => {
    sent.push(request);
    if (failures.length > 0) throw failures.shift();
    return {};
  };
  const done = clusterCalls({ mutate } as unknown as ClusterClient, stop).write('put', PutRequest.create());
  return { sent, done };
}

test('a write whose outcome is unknown is retried with the same request ID, and marked as a retry', async () => {
  const { sent, done } = put([timeout]);
  await done;
  const requestId = sent[0]?.options?.requestId;
  expect(requestId).toHaveLength(16);
  expect(sent.map(({ options }) => options)).toEqual([
    { requestId, retry: false },
    { requestId, retry: true },
  ]);
});

test('the outcome stays unknown if the retry is rejected', async () => {
  const { done } = put([timeout, failure('PERMISSION_DENIED', '', 'not-applied')]);
  await expect(done).rejects.toMatchObject({ code: 'PERMISSION_DENIED', outcome: 'unknown' });
});

test('a write is not retried after Ctrl-C, or if the node has forgotten the request', async () => {
  await expect(put([timeout], AbortSignal.abort()).done).rejects.toBe(timeout);
  await expect(put([failure('ABORTED', 'REQUEST_FORGOTTEN', 'unknown')]).done).rejects.toThrow('FORGOTTEN');
});
