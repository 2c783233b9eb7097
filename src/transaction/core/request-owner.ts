/**
 * Keeps the request IDs of different identities apart. A receipt has no field for its owner, so the low bits of its attempt ID are a
 * tag, which is a hash of the identity and the request ID. The status record and the receipt's ID don't depend on the identity, so
 * every release finds the receipt of a retry.
 */

import { equalBytes } from '../../core/bytes.ts';
import type { RequestFingerprint } from '../../linearizable/core/applied-requests.ts';
import type { Receipt, Status } from './status-record.ts';

export interface OwnedRequest extends RequestFingerprint {
  /** A hash of the identity and the request ID. It is undefined for an anonymous caller, which shares its IDs with all callers. */
  readonly owner?: number | undefined;
  /** True while a member runs release 0.4.0. It finds only the first receipt with an ID, so no identity may add a second one. */
  readonly isIdShared?: boolean;
}

/** This number must not change. It leaves 33 random bits to tell apart the attempts of one request. */
const tags = 2 ** 20;

/** `random` is a random 53-bit integer. */
export function attemptIdOf({ owner }: OwnedRequest, random: number): number {
  return owner === undefined ? random : random - (random % tags) + (owner % tags);
}

/**
 * Returns the request's receipt, or else the receipt of another transaction for which the caller has used the same ID. A receipt with
 * the same body matches for any caller, because a retry can come from another identity, and release 0.4.0 writes no tags.
 */
export function earlierReceipt(
  { receipts }: Status,
  { id, body, owner, isIdShared }: OwnedRequest,
): Receipt | undefined {
  const sameId = receipts.filter((receipt) => equalBytes(receipt.id, id));
  return (
    sameId.find((receipt) => receipt.body === body) ??
    sameId.find(({ attemptId }) => isIdShared || owner === undefined || attemptId % tags === owner % tags)
  );
}
