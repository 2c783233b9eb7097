import { expect, test } from 'vitest';
import type { Failure } from '../core/failure.ts';
import { ErrorDetail } from '../gen/kindred/v1/types.ts';
import { RpcError } from '../grpc-server/rpc-error.ts';
import { grpcStatusOf, itemStatusOf } from '../grpc-server/status.ts';
import { type Problem, problemOf } from './problem.ts';

function problemOfWrite(failure: Failure, mayBeRetry = false): Problem {
  const attempt = {
    kind: 'write',
    hasRequestId: false,
    isRetry: false,
    mapVersion: 0,
    encodeContext: undefined,
  } as const;
  return problemOf(RpcError.of(grpcStatusOf(itemStatusOf(failure, attempt))), 'PUT', mayBeRetry);
}

test.for<[Failure, number, string]>([
  [{ kind: 'invalid', reason: 'too-large', field: 'value.data', problem: '' }, 413, 'not_applied'],
  [{ kind: 'invalid', reason: 'too-large', field: 'metadata', problem: '' }, 431, 'not_applied'],
  [{ kind: 'bucket-full', bucket: 'carts' }, 507, 'not_applied'],
  [{ kind: 'draining' }, 503, 'not_applied'],
  [{ kind: 'disk-full', outcome: 'not-applied', problem: '' }, 507, 'not_applied'],
  [{ kind: 'disk-full', outcome: 'unknown', problem: '' }, 502, 'unknown'],
  [{ kind: 'expired', outcome: 'unknown' }, 504, 'unknown'],
])('%o has the status %i and the outcome %s', ([failure, status, outcome]) => {
  expect(problemOfWrite(failure)).toMatchObject({
    status,
    document: { status, outcome, safeToRetry: outcome !== 'unknown' },
  });
});

test.for<[Failure, number, string]>([
  [{ kind: 'invalid', reason: 'too-large', field: 'value.data', problem: '' }, 413, 'not_applied'],
  [{ kind: 'type-mismatch', record: undefined, problem: '' }, 409, 'not_applied'],
  [{ kind: 'bucket-full', bucket: 'carts' }, 507, 'unknown'],
  [{ kind: 'draining' }, 503, 'unknown'],
])('with an Idempotency-Key, %o has the status %i and the outcome %s', ([failure, status, outcome]) => {
  expect(problemOfWrite(failure, true)).toMatchObject({ status, document: { outcome, safeToRetry: true } });
});

test('an overloaded node says when to retry', () => {
  expect(problemOfWrite({ kind: 'overloaded', retryAfterMs: 1500, problem: 'busy' })).toMatchObject({
    status: 429,
    headers: { 'Retry-After': '2' },
    document: {
      type: 'urn:kindred:error:node-overloaded',
      title: 'Node overloaded',
      reason: 'NODE_OVERLOADED',
      retryAfterMs: 1500,
    },
  });
});

test('without a detail, the outcome of a write is unknown', () => {
  const error = new RpcError(13, 'internal error');
  expect(problemOf(error, 'PUT').document).toMatchObject({
    status: 500,
    outcome: 'unknown',
    safeToRetry: false,
  });
  expect(problemOf(error, 'GET').document).toMatchObject({ outcome: undefined, safeToRetry: true });
});

test('a detail that states no outcome does not mean that the write was not applied', () => {
  const error = new RpcError(13, 'internal error', ErrorDetail.create({}));
  expect(problemOf(error, 'PUT').document.outcome).toBe('unknown');
});
