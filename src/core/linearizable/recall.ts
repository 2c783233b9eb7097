/** How a leader consults the request histories (`request-history.ts`) of its own store and of the other acceptors. */

import { findRequest, nextEvictedStamp } from './applied-requests.ts';
import type { Asking } from './key-agreement.ts';
import type { KeyRequest } from './key-request.ts';
import type { Leadership, LedKey } from './leadership.ts';
import type { LinearizableRecord } from './linearizable-record.ts';
import { isConclusive, type RecalledRequest, recallRequest, type ShownHistory } from './request-history.ts';
import { roundOf } from './stamp.ts';

/** The local store's view of one key, including queued writes. */
export interface OwnHistory {
  /** Returns true if the local record or history contains the request ID. This is cheaper than `show`. */
  has(id: Uint8Array): boolean;
  show(id: Uint8Array): ShownHistory;
}

const queriesMax = 2;
const unseen: RecalledRequest = { kind: 'unseen' };

/** Looks up a request that `state` doesn't list. `others` are the acceptors' responses about the same request. */
export function recall(
  { round, options }: Leadership,
  state: LinearizableRecord,
  { mark, condition, isRetry }: KeyRequest,
  own: OwnHistory,
  others: readonly ShownHistory[] = [],
): RecalledRequest {
  // A revision condition needs no history, because it is false after any newer write.
  if (mark === undefined || state.forgotten === 0 || condition?.kind === 'revision') return unseen;
  // A gap must not fail a first attempt. The attempt is still looked up, because its own retry may have overtaken it.
  if (!isRetry && !own.has(mark.id)) return unseen;
  return recallRequest(state, mark, [own.show(mark.id), ...others], { round, ...options });
}

/** Queries the acceptors if the local history can't resolve a retry. Returns `undefined` if the term has ended. */
export function* fetchHistories(
  lead: Leadership,
  key: LedKey,
  request: KeyRequest,
  own: OwnHistory,
): Asking<readonly ShownHistory[] | undefined> {
  const { mark } = request;
  const rules = { round: lead.round, ...lead.options };
  let others: readonly ShownHistory[] | undefined = [];
  // On a busy key, the first responses can be too old by the time they arrive, because the leader has only just caught up.
  for (let queries = 0; mark !== undefined && queries < queriesMax; queries++) {
    const state = key.latest as LinearizableRecord;
    if (findRequest(state.requests, mark).kind !== 'unseen') break;
    if (isConclusive(recall(lead, state, request, own, others))) break;
    const local = own.show(mark.id);
    const isEnough = (shown: readonly ShownHistory[]): boolean =>
      isConclusive(recallRequest(state, mark, [local, ...shown], rules));
    others = yield { kind: 'recall', id: mark.id, isEnough };
    if (others === undefined || key.latest === state) break;
  }
  return others;
}

/**
 * Returns false if a write on top of `state` must wait for a commit, because it would evict a request from a ballot that has
 * committed nothing for this key. A later leader could discard that whole ballot in favor of writes with lower version numbers. An
 * acceptor's history would then appear to cover those writes without ever having seen them.
 */
export function mayEvict(key: LedKey, state: LinearizableRecord, requestsMax: number): boolean {
  const evicted = nextEvictedStamp(state.requests, requestsMax);
  return evicted === undefined || roundOf(evicted) <= roundOf(key.committed);
}
