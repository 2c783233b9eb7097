import { expect, test } from 'vitest';
import { RewindRequest } from '../../gen/kindred/v1/export.ts';
import type { ClusterClient } from '../../toolkit/client/client.ts';
import { CallFailure, type Outcome } from '../../toolkit/client/failure.ts';
import { clusterCalls } from './key-calls.ts';

const failure = (code: string, reason: string, outcome: Outcome): CallFailure =>
  new CallFailure({ message: reason, code, reason, outcome, endpoint: '' });
const timeout = failure('DEADLINE_EXCEEDED', 'QUORUM_TIMEOUT', 'unknown');

/** Sends a rewind to a node that fails with `failures` first. */
function send(failures: CallFailure[], stop = new AbortController().signal) {
  const sent: RewindRequest[] = [];
  const mutate = async (_service: unknown, _method: unknown, request: RewindRequest): Promise<object> => {
    sent.push(request);
    if (failures.length > 0) throw failures.shift();
    return {};
  };
  const done = clusterCalls({ mutate } as unknown as ClusterClient, stop).rewind(RewindRequest.create());
  return { sent, done };
}

test('a write whose outcome is unknown is retried with the same request ID, and marked as a retry', async () => {
  const { sent, done } = send([timeout]);
  await done;
  const requestId = sent[0]?.options?.requestId;
  expect(requestId).toHaveLength(16);
  expect(sent.map(({ options }) => options)).toMatchObject([
    { requestId, retry: false },
    { requestId, retry: true },
  ]);
});

test('the outcome stays unknown if the retry is rejected', async () => {
  const { done } = send([timeout, failure('PERMISSION_DENIED', '', 'not-applied')]);
  await expect(done).rejects.toMatchObject({ code: 'PERMISSION_DENIED', outcome: 'unknown' });
});

test('a write is not retried after Ctrl-C, or if the node has forgotten the request', async () => {
  await expect(send([timeout], AbortSignal.abort()).done).rejects.toBe(timeout);
  await expect(send([failure('ABORTED', 'REQUEST_FORGOTTEN', 'unknown')]).done).rejects.toThrow('FORGOTTEN');
});
