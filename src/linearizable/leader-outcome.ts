/** Interprets the response to an operation that was sent to a key's leader. */

import type { NodeId } from '../core/identity.ts';
import { type KeyLed, ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import type { RequestOutcome } from '../peer-link/peer-request.ts';
import type { KnownLeader } from './core/leadership.ts';

/** The result of one attempt to execute an operation on the key's leader. */
export type Led<Result> =
  | { readonly kind: 'led'; readonly result: Result }
  | { readonly kind: 'not-leading'; readonly leader: KnownLeader }
  /**
   * The node did not execute the operation. `isExcused` is true for a timeout that doesn't indicate a node
   * failure. Either the deadline was short, or the node has since responded to other calls.
   */
  | { readonly kind: 'rejected'; readonly isExcused?: boolean }
  /** The node did nothing, because it has a different cluster map. */
  | { readonly kind: 'misplaced' }
  /** The node may have executed the operation. */
  | { readonly kind: 'lost'; readonly isExcused?: boolean }
  /** The node may have executed the operation before it stalled, but it can't start the operation now. */
  | { readonly kind: 'abandoned' };

export function ledOf(outcome: RequestOutcome<'leadKey'>, isExcused: boolean): Led<Uint8Array> {
  switch (outcome.kind) {
    case 'not-sent':
      return { kind: 'rejected' };
    case 'lost':
      return { kind: 'lost' };
    case 'timed-out':
      return { kind: outcome.sent ? 'lost' : 'rejected', isExcused };
    case 'reply':
      return ledResponse(outcome.value);
    case 'error': {
      const { kind } = outcome.error;
      if (kind === ReplicaError_Kind.KIND_WRONG_LAYOUT) return { kind: 'misplaced' };
      if (kind === ReplicaError_Kind.KIND_EXPIRED) return { kind: 'rejected', isExcused };
      return { kind: kind === ReplicaError_Kind.KIND_STORAGE_FAILED ? 'lost' : 'rejected' };
    }
  }
}

function ledResponse({ led, result, leader, round }: KeyLed): Led<Uint8Array> {
  if (led) return { kind: 'led', result };
  return { kind: 'not-leading', leader: { node: leader === '' ? undefined : (leader as NodeId), round } };
}
