import { invalid, OperationError } from '../../core/failure.ts';
import { splitRecordKey } from '../../core/layout/record-key.ts';
import { StatusError } from '../../grpc-server/status.ts';
import { readRequest } from '../../linearizable/core/key-request.ts';
import { NotLeadingError } from '../../linearizable/core/leadership.ts';
import type { KeyOperation } from '../../linearizable/key-operation.ts';
import type { NamedKey } from '../named-key.ts';
import { encodeOperation } from '../operation-messages.ts';

/** The interval of a node's keepalives for its waiters, and of a leader's reads of a contended lock. Also the timeout of a peer call. */
export const keepaliveMs = 1_000;
const readTimeoutMs = 3_000;
const waiterIdLengthMax = 64;

/** Returns a read that only the key's leader can serve. */
export function leaderRead({ bucket, recordKey }: NamedKey, nowMs: number): KeyOperation {
  const get = { key: splitRecordKey(recordKey), options: undefined };
  return {
    bucket,
    recordKey,
    request: readRequest,
    deadlineMs: nowMs + readTimeoutMs,
    encodeForwarded: () => encodeOperation('get', get),
    passedOn: undefined,
    isLeaderNeeded: true,
  };
}

/** Returns true if a `leaderRead` failed for a reason that the waiters' own puts will report. */
export function isLeaderFailure(error: unknown): boolean {
  return error instanceof OperationError || error instanceof NotLeadingError || error instanceof StatusError;
}

export function checkWaiterId(id: string): void {
  if (id.length > waiterIdLengthMax)
    throw invalid('waiter_id', `must be at most ${waiterIdLengthMax} characters long`, 'too-large');
}
