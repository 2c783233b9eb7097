/** A replica on release 0.8.0 keeps no claims on request IDs. It can only report the attempts that it has stored. */

import type { ClaimRequests } from '../gen/kindred/peer/v1/peer.ts';
import type { PeerLink } from '../peer-link/peer-link.ts';
import { type RequestFailure, request } from '../peer-link/peer-request.ts';

export async function grantWithoutClaims(
  link: Pick<PeerLink, 'call'>,
  { key, requestIds }: ClaimRequests,
  call: { readonly timeoutMs: number; readonly mapVersion: number; readonly isRetry: boolean },
): Promise<'granted' | 'found' | RequestFailure> {
  if (!call.isRetry) return 'granted';
  const lookups = requestIds.map((requestId) => request(link, 'find', { key, requestId }, call));
  for (const outcome of await Promise.all(lookups)) {
    if (outcome.kind !== 'reply') return outcome;
    if (outcome.value.found) return 'found';
  }
  return 'granted';
}
