/** What a client asks of a linearizable key, and what the leader makes of it. */

import { findRequest, type RequestMark, withRequest } from './applied-requests.ts';
import type { LinearizableRecord } from './linearizable-record.ts';
import { isRevisionFloor } from './revision-floor.ts';

/** What must be true for a write to happen. */
export type Condition =
  /** Never written, deleted or expired. */
  | { readonly kind: 'absent' }
  | { readonly kind: 'present' }
  /** Not written since this revision. `hasValue`: and the key has a value. */
  | { readonly kind: 'revision'; readonly revision: number; readonly hasValue?: boolean }
  /** The value is there and passes this test. */
  | { readonly kind: 'value'; readonly passes: (value: Uint8Array) => boolean };

/** What a write makes of a key. */
export interface ChangedValue {
  /** `undefined`: the key is deleted. */
  readonly value: Uint8Array | undefined;
  /** Microseconds since 1970. */
  readonly expiresAt: number | undefined;
  /** Whether readers are to see the same write as before: only its expiry changes. */
  readonly keepsRevision?: boolean;
}

export interface KeyRequest {
  readonly condition: Condition | undefined;
  /**
   * What the write makes of a key in this state. `undefined`: it cannot be done, so nothing is written, as if the condition were
   * false. A request without `change` only reads. `stamp` and `nowMicros` are those of the new record.
   */
  readonly change:
    | ((state: LinearizableRecord, stamp: number, nowMicros: number) => ChangedValue | undefined)
    | undefined;
  /** `undefined`: a request that is sent again counts again. */
  readonly mark: RequestMark | undefined;
  /** Whether the client may have sent the request before. */
  readonly isRetry: boolean;
  /** Whether it may wait for others and be agreed on together with them. Default: no. */
  readonly joins?: boolean;
}

/** The request of a plain read. */
export const readRequest: KeyRequest = {
  condition: undefined,
  change: undefined,
  mark: undefined,
  isRetry: false,
};

/** A request that waits for others. */
export interface WaitingRequest {
  readonly request: KeyRequest;
  /** What it has made of the key, once another request has taken it along. */
  made: LinearizableRecord | undefined;
}

export type RequestDecision =
  | { readonly kind: 'write'; readonly record: LinearizableRecord }
  /** The request was applied before, under this revision. */
  | { readonly kind: 'replayed'; readonly revision: number }
  /** The request only reads, its condition is false, or it cannot be done. */
  | { readonly kind: 'unchanged' }
  /** The condition is false, perhaps because the request was applied before and is too old to be remembered. */
  | { readonly kind: 'forgotten' }
  /** Another request had the same id. */
  | { readonly kind: 'id-reused' };

export interface RequestRules {
  readonly nowMicros: number;
  readonly requestsMax: number;
  /** Called at most once, and never for a read or if the condition is false. */
  readonly nextStamp: () => number;
}

export function decideRequest(
  state: LinearizableRecord,
  { condition, change, mark, isRetry }: KeyRequest,
  { nowMicros, requestsMax, nextStamp }: RequestRules,
): RequestDecision {
  const seen = mark && findRequest(state.requests, mark);
  if (seen?.kind === 'applied') return { kind: 'replayed', revision: revisionUnder(seen.stamp, state) };
  if (seen?.kind === 'other-body') return { kind: 'id-reused' };
  if (change === undefined) return { kind: 'unchanged' };
  if (condition !== undefined && !holds(condition, state)) {
    const isOld = condition.kind === 'revision' && state.forgotten > condition.revision;
    return { kind: isRetry && mark !== undefined && isOld ? 'forgotten' : 'unchanged' };
  }
  const stamp = nextStamp();
  const changed = change(state, stamp, nowMicros);
  if (changed === undefined) return { kind: 'unchanged' };
  const { value, expiresAt, keepsRevision } = changed;
  const kept = mark && withRequest(state.requests, mark, stamp, requestsMax);
  const record = {
    stamp,
    revision: keepsRevision === true ? state.revision : stamp,
    writtenAt: nowMicros,
    expiresAt,
    requests: kept?.requests ?? state.requests,
    forgotten: kept?.forgotten ?? state.forgotten,
    value,
  };
  return { kind: 'write', record };
}

/**
 * The revision that the key had after the request that was applied under this stamp. One that kept the revision has none of its own, and the key
 * still has the older one, unless it was written since.
 */
export function revisionUnder(stamp: number, { revision }: LinearizableRecord): number {
  return Math.min(stamp, revision);
}

function holds(condition: Condition, { stamp, revision, value }: LinearizableRecord): boolean {
  switch (condition.kind) {
    case 'absent':
      return value === undefined;
    case 'present':
      return value !== undefined;
    case 'revision':
      if (condition.hasValue === true && value === undefined) return false;
      // Revision 0 means that the key was never written, and a restore does not change that.
      if (stamp === 0 && condition.revision === 0) return isRevisionFloor(revision);
      // Of a key without a record only the floor is known, and not every owner has to know the same one.
      return stamp === 0 ? condition.revision >= revision : condition.revision === revision;
    case 'value':
      return value !== undefined && condition.passes(value);
  }
}
