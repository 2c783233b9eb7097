/**
 * A promise-based wrapper for peer calls, with typed replies. The hot path uses `PeerLink.call` directly to avoid allocating
 * promises.
 */

import type { ReplicaError } from '../gen/kindred/peer/v1/peer.ts';
import type { CallOutcome } from './call-outcome.ts';
import { type CallBody, type CallName, type CallOf, peerCalls, type ReplyTo } from './peer-calls.ts';
import type { PeerLink } from './peer-link.ts';

/** The reason that a request failed. `error` means that the peer returned an error. */
export type RequestFailure =
  | { readonly kind: 'error'; readonly error: ReplicaError }
  | Exclude<CallOutcome, { readonly kind: 'reply' }>;

export type RequestOutcome<Name extends CallName> =
  | { readonly kind: 'reply'; readonly value: ReplyTo<Name> }
  | RequestFailure;

/** Sends one call, and never rejects. `link` is `undefined` for a node that isn't a member. See `PeerLink.call` for `mapVersion`. */
export function request<Name extends CallName>(
  link: Pick<PeerLink, 'call'> | undefined,
  name: Name,
  value: CallOf<Name>,
  { timeoutMs, mapVersion }: { readonly timeoutMs: number; readonly mapVersion?: number | undefined },
): Promise<RequestOutcome<Name>> {
  return new Promise((resolve) => {
    if (link === undefined) return resolve({ kind: 'not-sent', reason: 'not-connected' });
    const body = { $case: name, value } as CallBody;
    link.call(body, timeoutMs, (outcome) => resolve(typedOutcome(name, outcome)), mapVersion);
  });
}

/** Returns true if the peer's release predates the call. The protocol has no error code for this case, so the text must not change. */
export function isUnsupported(failure: RequestFailure): boolean {
  return failure.kind === 'error' && failure.error.message === 'this node does not support this kind of call';
}

/** Checks that a reply has the right type for its call. If it doesn't, the outcome of the call is unknown. */
export function typedOutcome<Name extends CallName>(name: Name, outcome: CallOutcome): RequestOutcome<Name> {
  if (outcome.kind !== 'reply') return outcome;
  const { reply } = outcome;
  if (reply.$case === 'error') return { kind: 'error', error: reply.value };
  if (reply.$case !== peerCalls[name].reply) return { kind: 'lost', reason: 'malformed' };
  return { kind: 'reply', value: reply.value as ReplyTo<Name> };
}
