/**
 * While a leader writes a key, further updates of it wait, and are then made together in one record. So a popular counter needs
 * one round trip for up to 32 increments. Each update starts from the state that the one before it made, and has its own
 * revision.
 */

import type { Asking } from './asking.ts';
import { settle } from './key-agreement.ts';
import { decideRequest, type KeyRequest, type RequestRules, type WaitingRequest } from './key-request.ts';
import type { Leadership, LedKey } from './leadership.ts';
import type { LinearizableRecord } from './linearizable-record.ts';

export type Turn =
  /** Nobody has made the request. */
  | { readonly kind: 'own' }
  /** It was made with another one, and a majority holds that. */
  | { readonly kind: 'made'; readonly revision: number }
  | { readonly kind: 'failed'; readonly isSent: boolean };

const own: Turn = { kind: 'own' };

/** Waits for the write that is under way, if there is one and others may still come along. */
export function* waitForTurn(lead: Leadership, key: LedKey, request: KeyRequest): Asking<Turn> {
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
export function withWaiting(
  key: LedKey,
  record: LinearizableRecord,
  rules: RequestRules,
): LinearizableRecord {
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
