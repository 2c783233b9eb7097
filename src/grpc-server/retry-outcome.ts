/**
 * A retry may report NOT_APPLIED only if no earlier attempt can take effect. This file decides what a rejection of the retry proves
 * about those attempts. The code and the reason always describe the retry itself.
 */

import { status } from '@grpc/grpc-js';
import { ErrorReason, type ItemStatus, type WriteOptions, WriteOutcome } from '../gen/kindred/v1/types.ts';

/**
 * - `request`: every attempt is rejected in the same way.
 * - `key`: the key's state rejected the retry. An earlier attempt may have met another state.
 * - `attempt`: the rejection says nothing about other attempts.
 */
export type RejectionScope = 'request' | 'key' | 'attempt';

type Rejection = Pick<ItemStatus, 'code' | 'detail'>;

/** Returns `undefined` unless the outcome is NOT_APPLIED. */
export function scopeOf({ code, detail }: Rejection): RejectionScope | undefined {
  if (detail?.writeOutcome !== WriteOutcome.WRITE_OUTCOME_NOT_APPLIED) return undefined;
  if (code === status.FAILED_PRECONDITION) return 'key';
  // An error without a field means that the bucket has reached its storage quota.
  if (detail.reason === ErrorReason.ERROR_REASON_TOO_LARGE && detail.field !== '')
    return detail.field.endsWith('record') ? 'key' : 'request';
  return invalidCodes.includes(code) ? 'request' : 'attempt';
}

const invalidCodes: readonly number[] = [status.INVALID_ARGUMENT, status.NOT_FOUND, status.UNIMPLEMENTED];

/**
 * Returns true if the options say that an earlier attempt may have been applied. Clients also mark a transaction with a generated ID
 * after an attempt that did nothing, and combine the outcomes of those attempts themselves.
 */
export function followsUnknownAttempt(options: Partial<WriteOptions> | undefined): boolean {
  return (
    options?.retry === true && (options.requestId?.length ?? 0) > 0 && options.requestIdGenerated !== true
  );
}

/** Returns the rejection of a retry whose earlier attempt may still take effect. A batch may be unsafe to retry, if an item has no ID. */
export function afterUnknownAttempt({ code, message, detail }: ItemStatus, safeToRetry = true): ItemStatus {
  return {
    code,
    message: `${message}. This applies only to the latest attempt: an earlier one ${safeToRetry ? 'with the same request ID ' : ''}may have been applied`,
    detail: detail && { ...detail, writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN, safeToRetry },
  };
}

export function isOutcomeUnknown({ detail }: ItemStatus): boolean {
  return detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_UNKNOWN;
}
