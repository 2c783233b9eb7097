/**
 * Keeps the request IDs of different identities apart. A receipt has no field for the identity, so the low bits of its attempt ID are a
 * tag, which is a hash of the identity and the request ID. The status record and the receipt's ID don't depend on the identity, so
 * a retry finds its receipt whichever identity sends it.
 */

import { equalBytes } from '../../core/bytes.ts';
import { invalid, type OperationError } from '../../core/failure.ts';
import type { RequestFingerprint } from '../../core/linearizable/applied-requests.ts';
import { expiriesOf, type Receipt, type Status } from './status-record.ts';

export interface TaggedRequest extends RequestFingerprint {
  /** A hash of the identity and the request ID. It is undefined for an anonymous caller, which shares its IDs with all callers. */
  readonly identityHash?: number | undefined;
  /** See `Commit.expiries`. */
  readonly expiries?: number | undefined;
}

/** This number must not change. It leaves 33 random bits to tell apart the attempts of one request. */
const tags = 2 ** 20;

/** `random` is a random 53-bit integer. */
export function attemptIdOf({ identityHash }: TaggedRequest, random: number): number {
  return identityHash === undefined ? random : random - (random % tags) + (identityHash % tags);
}

/**
 * Returns the request's receipt, or else the receipt of another transaction for which the caller has used the same ID. A receipt with
 * the same body matches for any caller, because a retry can come from another identity, and a stored receipt may have no tag.
 */
export function earlierReceipt(status: Status, request: TaggedRequest): Receipt | undefined {
  const { id, identityHash } = request;
  const sameId = status.receipts.filter((receipt) => equalBytes(receipt.id, id));
  return (
    sameId.find((receipt) => isRetryOf(receipt, status, request)) ??
    sameId.find(({ attemptId }) => identityHash === undefined || attemptId % tags === identityHash % tags)
  );
}

/** Returns the outcome that a retry reports. Throws OperationError if the request only reuses the receipt's ID. */
export function replayedOutcome(receipt: Receipt, status: Status, request: TaggedRequest): number {
  if (isRetryOf(receipt, status, request)) return receipt.outcome;
  throw idReused();
}

export function idReused(): OperationError {
  const problem =
    'this request ID was already used for a different transaction: use a new ID for each transaction';
  return invalid('options.request_id', problem, 'request-id-reused');
}

/** Returns true if the request is the transaction that the receipt records, and not another one with the same ID. */
function isRetryOf(receipt: Receipt, status: Status, { body, expiries }: TaggedRequest): boolean {
  return receipt.body === body && (expiriesOf(status, receipt) ?? expiries) === expiries;
}
