/**
 * A transaction that commits through the journal has no status record, so its receipt goes in the request list of its first key. If a
 * copy of the request uses two-phase commit instead, its first lock either finds that receipt or leaves one that says so.
 *
 * The low 7 bits of a receipt's checksum hold the outcome. This is stored and must not change.
 */

import {
  findRequest,
  type RequestFingerprint,
  requestsUpTo,
  requestWithId,
  withRequest,
} from '../../core/linearizable/applied-requests.ts';
import type { ExpiryClock } from '../../core/linearizable/expiry.ts';
import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import {
  type OwnHistory,
  recallRequest,
  type ShownHistory,
} from '../../core/linearizable/request-history.ts';
import { type Asking, settle } from './key-agreement.ts';
import type { ReceiptMark, TransactionStep } from './key-request.ts';
import type { Leadership, LedKey } from './leadership.ts';
import { mayEvict } from './recall.ts';

/** The results of a lookup other than a transaction's outcome. They are sent to peers, and must not change. */
export const receipts = {
  unseen: 123,
  /** There is no receipt from the retry window, but the histories don't cover all earlier writes. */
  unseenRecently: 124,
  /** The available histories have a recent gap in common. */
  unknown: 125,
  idReused: 126,
  /** Two-phase commit has started, so only the status record can decide the request. */
  seeStatus: 127,
} as const;

const outcomeRange = 128;
const queriesMax = 2;

export function withReceipt(
  record: LinearizableRecord,
  { id, body }: ReceiptMark,
  outcome: number,
  { options }: Leadership,
): LinearizableRecord {
  const receipt = { id, body: body - (body % outcomeRange) + outcome };
  const { requests, forgotten = record.forgotten } = withRequest(
    record.requests,
    receipt,
    record.stamp,
    options.requestsMax,
  );
  return { ...record, requests, forgotten };
}

/** Returns the request's outcome, or one of `receipts`. `others` has any lookups that the acceptors have returned. */
export function findReceipt(
  { round, options }: Leadership,
  state: LinearizableRecord,
  mark: ReceiptMark,
  own: OwnHistory,
  others: readonly ShownHistory[],
): number {
  const listed = listedBody(state, mark);
  if (listed !== undefined) return outcomeIn(listed, mark);
  if (state.forgotten === 0) return receipts.unseen;
  const shown = [own.show(mark.id), ...others];
  let isMarked = false;
  for (const { record, history } of shown) {
    const body = (record && listedBody(record, mark)) ?? history?.found?.body;
    if (body === undefined) continue;
    // Records exist only for committed entries, so an outcome is true whatever gaps follow it.
    if (body % outcomeRange !== receipts.seeStatus) return outcomeIn(body, mark);
    isMarked = true;
  }
  // A lock may have been discarded, so only complete coverage rules out a receipt. No request has this empty ID.
  const coverage = shown.map(({ record, history }) => ({
    record,
    history: history && { gaps: history.gaps, found: undefined },
  }));
  const { kind } = recallRequest(state, noRequest, coverage, { round, requestsMax: options.requestsMax });
  if (kind === 'unknown') return receipts.unknown;
  if (isMarked) return receipts.seeStatus;
  return kind === 'unseen' ? receipts.unseen : receipts.unseenRecently;
}

const noRequest: RequestFingerprint = { id: new Uint8Array(0), body: 0 };

/** Like `TransactionStep.apply`, but first looks for the step's receipt, if it has one. Call `prepareReceipt` before. */
export function applyStep(
  lead: Leadership,
  state: LinearizableRecord,
  step: TransactionStep,
  {
    clock,
    own,
    others,
  }: { readonly clock: ExpiryClock; readonly own: OwnHistory; readonly others: readonly ShownHistory[] },
): LinearizableRecord | undefined {
  if (step.receipt === undefined) return step.apply(state, clock, lead);
  const { mark, found } = step.receipt;
  const receipt = findReceipt(lead, state, mark, own, others);
  // A gap in the histories must not fail a first attempt.
  if (
    receipt < receipts.unseen ||
    receipt === receipts.idReused ||
    (mark.isRetry && receipt === receipts.unknown)
  ) {
    found(receipt);
    return undefined;
  }
  const locked = step.apply(state, clock, lead);
  if (locked === undefined || mark.onlyChecksGaps || listedBody(locked, mark) !== undefined) return locked;
  return withReceipt(locked, mark, receipts.seeStatus, lead);
}

/**
 * Fetches the histories that `findReceipt` needs, and makes room for a receipt. The key must have been read. Returns `undefined` if too
 * few acceptors respond.
 */
export function* prepareReceipt(
  lead: Leadership,
  key: LedKey,
  mark: ReceiptMark,
  own: OwnHistory,
): Asking<readonly ShownHistory[] | undefined> {
  const isEnough = (
    shown: readonly ShownHistory[],
    state: LinearizableRecord,
    history: OwnHistory,
  ): boolean => {
    const receipt = findReceipt(lead, state, mark, history, shown);
    if (receipt === receipts.unseenRecently) return !mark.isRetry || mark.onlyChecksGaps === true;
    return receipt !== receipts.unknown;
  };
  let others: readonly ShownHistory[] | undefined = [];
  // On a busy key, the first responses can be outdated by the time that they arrive.
  for (let queries = 0; queries < queriesMax; queries++) {
    const state = key.latest as LinearizableRecord;
    if (isEnough(others, state, own)) break;
    const local = own.show(mark.id);
    const earlier = { ...own, show: () => local };
    others = yield {
      kind: 'recall',
      id: mark.id,
      isEnough: (shown) => isEnough(shown, state, earlier),
      isBrief: !mark.isRetry,
    };
    if (others === undefined || key.latest === state) break;
  }
  while (others !== undefined && !mayEvict(key, key.latest as LinearizableRecord, lead.options.requestsMax))
    if ((yield* settle(lead, key, key.latest as LinearizableRecord)) === undefined) return undefined;
  return others;
}

/** Returns the checksum of the request's receipt, if the record itself lists it. */
export function listedBody({ requests }: LinearizableRecord, { id }: ReceiptMark): number | undefined {
  const seen = findRequest(requests, { id });
  return seen.kind === 'applied' ? requestWithId(requestsUpTo(requests, seen.stamp), id)?.body : undefined;
}

function outcomeIn(stored: number, { body }: ReceiptMark): number {
  const outcome = stored % outcomeRange;
  const isSame = stored - outcome === body - (body % outcomeRange);
  return isSame || outcome === receipts.seeStatus ? outcome : receipts.idReused;
}
