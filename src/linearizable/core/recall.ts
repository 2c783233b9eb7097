/** How a leader consults the request histories (`request-history.ts`) of its own store and of the other acceptors. */

import { allAcceptors } from '../../core/cluster-map/acceptor-groups.ts';
import { roundOf } from '../../core/cluster-map/stamp.ts';
import { findRequest, nextEvictedStamp } from '../../core/linearizable/applied-requests.ts';
import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import {
  isConclusive,
  type OwnHistory,
  type RecalledRequest,
  recallRequest,
  type ShownHistory,
} from '../../core/linearizable/request-history.ts';
import { type Asking, type ShownState, settle, writeRecord } from './key-agreement.ts';
import { holds, type KeyRequest } from './key-request.ts';
import type { Leadership, LedKey } from './leadership.ts';

const queriesMax = 2;
const unseen: RecalledRequest = { kind: 'unseen' };

/**
 * Searches the request histories for a request that isn't listed in `state`. `others` holds any lookup
 * results that the acceptors have returned for this request. Without `checksGaps`, a first attempt only looks for a local entry.
 */
export function recall(
  { round, options }: Leadership,
  state: LinearizableRecord,
  { mark, condition, isRetry, mayBeRetry = isRetry }: KeyRequest,
  own: OwnHistory,
  others: readonly ShownHistory[] = [],
  checksGaps: boolean = others.length > 0,
): RecalledRequest {
  if (mark === undefined || state.forgotten === 0) return unseen;
  // A revision condition can't apply twice, so the lookup only serves to report the outcome of a write that has been evicted.
  if (
    condition?.kind === 'revision' &&
    (!isRetry || state.forgotten <= condition.revision || holds(condition, state))
  )
    return unseen;
  if (!mayBeRetry && !checksGaps && !own.has(mark.id)) return unseen;
  const shown = [own.show(mark.id), ...others];
  const recalled = recallRequest(state, mark, shown, { round, ...options });
  if (mayBeRetry || isConclusive(recalled) || shown.some(({ history }) => history?.found !== undefined))
    return recalled;
  // A retry may have overtaken a first attempt. A recent gap makes such an attempt ask the other acceptors, but doesn't stop it.
  return recalled.kind === 'unknown' ? { kind: 'unseen-recently' } : unseen;
}

/** Queries the acceptors if neither the local history nor `fetched` can resolve a retry. Returns `undefined` if the term has ended. */
export function* fetchHistories(
  lead: Leadership,
  key: LedKey,
  request: KeyRequest,
  own: OwnHistory,
  fetched: readonly ShownHistory[] = [],
): Asking<readonly ShownHistory[] | undefined> {
  const { mark } = request;
  const rules = { round: lead.round, ...lead.options };
  let others: readonly ShownHistory[] | undefined = fetched;
  // A second query may be needed if the leader has only just caught up. On a busy key, the first responses
  // can be outdated by the time they arrive.
  for (let queries = 0; mark !== undefined && queries < queriesMax; queries++) {
    const state = key.latest as LinearizableRecord;
    if (findRequest(state.requests, mark).kind !== 'unseen') break;
    if (isConclusive(recall(lead, state, request, own, others, true))) break;
    const local = own.show(mark.id);
    const isEnough = (shown: readonly ShownHistory[]): boolean =>
      isConclusive(recallRequest(state, mark, [local, ...shown], rules));
    others = yield { kind: 'recall', id: mark.id, isEnough };
    if (others === undefined || key.latest === state) break;
  }
  return others;
}

/**
 * Makes the rejection of a retry final, and returns false if that fails. A minority may hold the first attempt on top of other
 * uncommitted writes, and a later leader would adopt that record. Unless every acceptor shows that it has no such record, the key is
 * therefore rewritten under the current ballot.
 */
export function* outrankEarlierAttempt(
  lead: Leadership,
  key: LedKey,
  { isRetry, mark, change, condition }: KeyRequest,
  state: LinearizableRecord,
): Asking<boolean> {
  // A revision that has been replaced never matches again.
  if (!isRetry || mark === undefined || change === undefined || condition?.kind === 'revision') return true;
  // Only a lack of space rejects an unconditional write of a missing key, so the key must not get a record.
  if (state.stamp === 0 && condition === undefined) return true;
  const isOutranked = (): boolean => roundOf(key.committed) === lead.round;
  if (isOutranked()) return true;
  const isEnough = (shown: readonly ShownState[]): boolean =>
    allAcceptors(lead.groups).every((acceptor) =>
      shown.some((one) => one.acceptor === acceptor && one.stamp <= state.stamp),
    );
  const shown = yield { kind: 'recall', id: mark.id, isEnough, isBrief: true };
  if (shown === undefined) return false;
  if (isEnough(shown) || isOutranked()) return true;
  if (key.latest !== state) return (yield* settle(lead, key, key.latest as LinearizableRecord)) !== undefined;
  return yield* writeRecord(key, { ...state, stamp: lead.nextStamp() });
}

/**
 * Returns true if a write on top of `state` may proceed. Returns false if the write must first wait for a
 * commit.
 *
 * A write must not evict a request whose ballot hasn't committed anything for this key. A later leader could
 * discard that whole ballot in favor of writes with lower version numbers. An acceptor's history would then
 * appear to cover those writes, although the acceptor never saw them.
 */
export function mayEvict(key: LedKey, state: LinearizableRecord, requestsMax: number): boolean {
  const evicted = nextEvictedStamp(state.requests, requestsMax);
  return evicted === undefined || roundOf(evicted) <= roundOf(key.committed);
}
