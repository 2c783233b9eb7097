import { ClientError, Metadata, Status } from 'nice-grpc';
import { describe, expect, test } from 'vitest';
import { backoffMs } from '../src/backoff.ts';
import { errorOf, failureOfCall, isRetryable, outcomeOf } from '../src/failure.ts';
import { Status as RpcStatus } from '../src/gen/google/rpc/status.ts';
import { ErrorDetail, ErrorReason, WriteOutcome } from '../src/gen/kindred/v1/types.ts';

function rejected(code: Status, detail: Partial<ErrorDetail>): ReturnType<typeof failureOfCall> {
  const packed = RpcStatus.encode({
    code,
    message: '',
    details: [
      {
        typeUrl: 'type.googleapis.com/kindred.v1.ErrorDetail',
        value: ErrorDetail.encode(ErrorDetail.fromPartial(detail)).finish(),
      },
    ],
  }).finish();
  const trailer = new Metadata({ 'grpc-status-details-bin': packed });
  return failureOfCall(new ClientError('', code, 'refused'), trailer, 'node');
}

function broken(code: Status, message: string): ReturnType<typeof failureOfCall> {
  return failureOfCall(new ClientError('', code, message), undefined, 'node');
}

const transient: readonly (keyof typeof ErrorReason)[] = [
  'ERROR_REASON_NOT_ENOUGH_REPLICAS',
  'ERROR_REASON_QUORUM_TIMEOUT',
  'ERROR_REASON_REPLICA_FAILURE',
  'ERROR_REASON_CONTEXT_NOT_REACHED',
  'ERROR_REASON_NODE_OVERLOADED',
  'ERROR_REASON_DISK_FULL',
  'ERROR_REASON_NODE_DRAINING',
  'ERROR_REASON_STORAGE_FAILED',
  'ERROR_REASON_RETRY_UNSAFE',
  'ERROR_REASON_LATE_WRITE',
  'ERROR_REASON_CONTENTION',
];

describe('with a detail', () => {
  for (const name of Object.keys(ErrorReason) as (keyof typeof ErrorReason)[]) {
    if (ErrorReason[name] <= 0) continue;
    const again = transient.includes(name);
    test(`${name} is ${again ? '' : 'not '}retried`, () => {
      const detail = { reason: ErrorReason[name], safeToRetry: true };
      expect(isRetryable(rejected(Status.UNAVAILABLE, detail))).toBe(again);
      expect(isRetryable(rejected(Status.UNAVAILABLE, { ...detail, safeToRetry: false }))).toBe(false);
    });
  }

  test('a late write has no public reason, because a new one would break an exhaustive switch', () => {
    const failure = rejected(Status.UNAVAILABLE, { reason: ErrorReason.ERROR_REASON_LATE_WRITE });
    const error = errorOf(failure, { isWrite: true, requestId: undefined, attempts: 1, isUncertain: false });
    expect(error.reason).toBeUndefined();
  });

  test('an unknown reason is classified by its status code', () => {
    const detail = { reason: 999 as ErrorReason, safeToRetry: true };
    expect(isRetryable(rejected(Status.UNAVAILABLE, detail))).toBe(true);
    expect(isRetryable(rejected(Status.INVALID_ARGUMENT, detail))).toBe(false);
  });

  test('uses the outcome from the server, and defaults to unknown', () => {
    const { WRITE_OUTCOME_NOT_APPLIED, WRITE_OUTCOME_UNKNOWN, WRITE_OUTCOME_UNSPECIFIED } = WriteOutcome;
    const outcomes = [WRITE_OUTCOME_NOT_APPLIED, WRITE_OUTCOME_UNKNOWN, WRITE_OUTCOME_UNSPECIFIED].map(
      (writeOutcome) => outcomeOf(rejected(Status.ABORTED, { writeOutcome })),
    );
    expect(outcomes).toEqual(['NOT_APPLIED', 'UNKNOWN', 'UNKNOWN']);
  });
});

describe('without a detail', () => {
  test('a request that may have been sent is unknown', () => {
    const messages = ['Connection dropped', 'read ECONNRESET', ''];
    for (const message of messages) {
      expect(outcomeOf(broken(Status.UNAVAILABLE, message))).toBe('UNKNOWN');
      expect(isRetryable(broken(Status.UNAVAILABLE, message))).toBe(true);
    }
    expect(outcomeOf(broken(Status.INVALID_ARGUMENT, 'no'))).toBe('UNKNOWN');
  });

  test('a request that was definitely not sent is not applied', () => {
    const failure = broken(Status.UNAVAILABLE, 'No connection established. Last error: connect ECONNREFUSED');
    expect(outcomeOf(failure)).toBe('NOT_APPLIED');
    expect(isRetryable(failure)).toBe(true);
  });

  test('retries INTERNAL and UNKNOWN only for a broken connection', () => {
    const reset = 'Received RST_STREAM with code 2 (Internal server error)';
    for (const code of [Status.INTERNAL, Status.UNKNOWN]) {
      expect(isRetryable(broken(code, reset))).toBe(true);
      expect(isRetryable(broken(code, 'no such thing'))).toBe(false);
    }
  });

  test('retries a canceled call unless the caller canceled it', () => {
    for (const message of ['Call cancelled', 'context canceled']) {
      const failure = broken(Status.CANCELLED, message);
      expect(failure.code).toBe('UNAVAILABLE');
      expect(isRetryable(failure)).toBe(true);
      expect(outcomeOf(failure)).toBe('UNKNOWN');
    }
    const own = broken(Status.CANCELLED, 'Cancelled on client');
    expect(own.code).toBe('CANCELLED');
    expect(isRetryable(own)).toBe(false);
  });

  test('ignores a corrupt detail', () => {
    const trailer = new Metadata({ 'grpc-status-details-bin': Buffer.from('rubbish') });
    const failure = failureOfCall(new ClientError('', Status.UNAVAILABLE, ''), trailer, 'node');
    expect(failure.detail).toBeUndefined();
  });
});

test('backoff grows to one second with full jitter, and respects the delay from the server', () => {
  expect([1, 2, 3, 4].map((attempt) => backoffMs(attempt, 1))).toEqual([25, 50, 100, 200]);
  expect(backoffMs(30, 1)).toBe(1000);
  expect(backoffMs(3, 0)).toBe(0);
  expect(backoffMs(3, 0.5, 70)).toBe(70);
});
