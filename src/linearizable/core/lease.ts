/**
 * A value that is attached to a lease exists only while the lease key stays at one revision. Revisions never repeat, so a lease that
 * has ended can't come back, and each attached key can be deleted lazily when it is next used.
 */

import { equalBytes } from '../../core/bytes.ts';
import type { Lease, LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import type { CheckedLease, KeyRequest } from './key-request.ts';

type LeaseKeyState = Pick<LinearizableRecord, 'revision' | 'value' | 'expiresAt'>;

export function checkLease(lease: Lease, { revision, value, expiresAt }: LeaseKeyState): CheckedLease {
  return { ...lease, isAlive: value !== undefined && revision === lease.revision, expiresAt };
}

/** A step of a transaction assumes that the lease is alive, and its coordinator checks the lease afterward. */
export function needsLeaseCheck(
  { lease }: Pick<LinearizableRecord, 'lease'>,
  { step, checkedLease }: KeyRequest,
): boolean {
  return lease !== undefined && step === undefined && !isSameLease(lease, checkedLease);
}

export function hasEnded({ lease }: LinearizableRecord, { checkedLease }: KeyRequest): boolean {
  return checkedLease?.isAlive === false && isSameLease(checkedLease, lease);
}

/**
 * Returns the state that a check sees if the lease `ended` is known to have ended. The key's leader hasn't deleted the value yet, so
 * the deletion has no revision that a check could name.
 */
export function withoutEndedLease(state: LinearizableRecord, ended: Lease | undefined): LinearizableRecord {
  if (ended === undefined || !isSameLease(ended, state.lease)) return state;
  return { ...state, revision: Number.POSITIVE_INFINITY, value: undefined, lease: undefined };
}

/** Returns the state that clients see, in which an attached value has the expiration time of its lease. */
export function withLeaseExpiry(
  state: LinearizableRecord,
  { checkedLease }: Pick<KeyRequest, 'checkedLease'>,
): LinearizableRecord {
  return state.lease === undefined ? state : { ...state, expiresAt: checkedLease?.expiresAt };
}

function isSameLease(one: Lease, other: Lease | undefined): boolean {
  return one.revision === other?.revision && equalBytes(one.recordKey, other.recordKey);
}
