/** How a leader carries out the request of a client. */

import { type ExpiryClock, expires, onCurrentClock, remainingMicros } from './expiry.ts';
import { type Asking, latestState, settle, writeRecord } from './key-agreement.ts';
import { decideRequest, type KeyRequest, type RequestRules, type WaitingRequest } from './key-request.ts';
import type { Leadership, LedKey } from './leadership.ts';
import type { LinearizableRecord } from './linearizable-record.ts';

export type ServedRequest =
  /** `isReplayed`: by an earlier attempt at the same request. */
  | { readonly kind: 'written'; readonly revision: number; readonly isReplayed: boolean }
  /** The answer to a read, or the state in which the condition is false. */
  | { readonly kind: 'unchanged'; readonly state: LinearizableRecord }
  /** See `RequestDecision`. */
  | { readonly kind: 'forgotten' | 'id-reused' }
  /** `isSent`: the write may still happen. */
  | { readonly kind: 'failed'; readonly isSent: boolean };

const notSent: ServedRequest = { kind: 'failed', isSent: false };
const uncertain: ServedRequest = { kind: 'failed', isSent: true };

export function* serveRequest(
  lead: Leadership,
  key: LedKey,
  request: KeyRequest,
  clock: ExpiryClock,
): Asking<ServedRequest> {
  // When the owners are asked for the key anyway, their answers also say that the round stands.
  const isConfirmed = key.latest === undefined;
  if ((yield* latestState(lead, key)) === undefined) return notSent;
  if (request.joins === true) {
    const turn = yield* waitForTurn(lead, key, request);
    if (turn.kind === 'made') return { kind: 'written', revision: turn.revision, isReplayed: false };
    if (turn.kind === 'failed') return turn;
  }
  // Others may have written it while this request waited.
  const latest = key.latest as LinearizableRecord;
  // From here to the write there is no `yield`, so no two requests start from the same state.
  const nowMicros = clock.wallMicros();
  let state = latest;
  let current = latest;
  if (expires(latest)) {
    const remaining = remainingMicros(latest, nowMicros, clock.ageMs(latest));
    if (remaining > 0) current = onCurrentClock(latest, nowMicros, remaining);
    else current = state = deleteExpired(lead, key, latest, nowMicros);
  }
  const rules = { nowMicros, requestsMax: lead.options.requestsMax, nextStamp: () => lead.nextStamp() };
  const decision = decideRequest(current, request, rules);
  switch (decision.kind) {
    case 'write': {
      const { record } = decision;
      if (!(yield* writeRecord(key, withWaiting(key, record, rules)))) return uncertain;
      return { kind: 'written', revision: record.revision, isReplayed: false };
    }
    case 'replayed':
      if ((yield* settle(lead, key, state)) === undefined) return uncertain;
      return { kind: 'written', revision: decision.revision, isReplayed: true };
    case 'unchanged': {
      const how = yield* settle(lead, key, state);
      if (how === undefined) return notSent;
      // A later leader may have written since the request came.
      if (!isConfirmed && how === 'held' && (yield { kind: 'confirm' }) === undefined) return notSent;
      return { kind: 'unchanged', state };
    }
    case 'forgotten':
    case 'id-reused':
      return decision;
  }
}

/** The deletion is a write of its own, with a revision of its own. It is sent when somebody has to be shown it. */
function deleteExpired(
  lead: Leadership,
  key: LedKey,
  expired: LinearizableRecord,
  nowMicros: number,
): LinearizableRecord {
  const stamp = lead.nextStamp();
  const deletion = {
    ...expired,
    stamp,
    revision: stamp,
    writtenAt: nowMicros,
    expiresAt: undefined,
    value: undefined,
  };
  key.latest = deletion;
  return deletion;
}

/*
 * While a leader writes a key, further updates of it wait, and are then made together in one record. So a popular counter needs
 * one round trip for up to 32 increments. Each update starts from the state that the one before it made, and has its own
 * revision.
 */

type Turn =
  /** Nobody has made the request. */
  | { readonly kind: 'own' }
  /** It was made with another one, and a majority holds that. */
  | { readonly kind: 'made'; readonly revision: number }
  | { readonly kind: 'failed'; readonly isSent: boolean };

const own: Turn = { kind: 'own' };

/** Waits for the write that is under way, if there is one and others may still come along. */
function* waitForTurn(lead: Leadership, key: LedKey, request: KeyRequest): Asking<Turn> {
  if (key.writing === undefined || key.waiting.length + 1 >= lead.options.requestsMax) return own;
  const waiting: WaitingRequest = { request, made: undefined };
  key.waiting = [...key.waiting, waiting];
  const isOver = (yield { kind: 'wait', stamp: key.writing.stamp }) === undefined;
  const { made } = waiting;
  if (made === undefined) {
    key.waiting = key.waiting.filter((other) => other !== waiting);
    return isOver ? { kind: 'failed', isSent: false } : own;
  }
  if (isOver || (yield* settle(lead, key, made)) === undefined) return { kind: 'failed', isSent: true };
  return { kind: 'made', revision: made.revision };
}

/**
 * Makes the waiting requests, one after the other, starting from `record`, and returns what the last one made. Requests that
 * change nothing stay waiting: each learns the reason when its own turn comes.
 */
function withWaiting(key: LedKey, record: LinearizableRecord, rules: RequestRules): LinearizableRecord {
  if (key.waiting.length === 0) return record;
  let latest = record;
  const made = new Map<WaitingRequest, LinearizableRecord>();
  for (const waiting of key.waiting) {
    // A record remembers no more ids than these.
    if (made.size + 1 >= rules.requestsMax) break;
    const decision = decideRequest(latest, waiting.request, rules);
    if (decision.kind !== 'write') continue;
    latest = decision.record;
    made.set(waiting, latest);
  }
  // Not earlier: if one of them throws, none may count as made.
  for (const [waiting, its] of made) waiting.made = its;
  key.waiting = key.waiting.filter((waiting) => waiting.made === undefined);
  return latest;
}
