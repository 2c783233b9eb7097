/** What the replicas' responses to a request ID lookup show about a retry's earlier attempts. */

import { sameDot } from '../../core/causality/clocks.ts';
import { fairLoss } from '../../core/causality/request-history.ts';
import type { FoundAttempt } from '../../core/causality/request-memory.ts';
import { countIn, quorumOf, type ResponseGroup } from '../../core/consistency-level.ts';
import type { NodeId } from '../../core/identity.ts';

export interface UnseenAttempt {
  readonly kind: 'unseen';
  /** It is undefined if the replica doesn't track its gaps. */
  readonly hasGap?: boolean | undefined;
  /** See `RequestHistory.isImported`. */
  readonly isImported?: boolean | undefined;
}

export type LookupResponse = (FoundAttempt & { readonly kind: 'found' }) | UnseenAttempt;

export type LookupResponses = ReadonlyMap<NodeId, LookupResponse>;

/** Returns true if the source of an import may have applied an attempt. One replica's word is enough, because a quorum has noted it. */
export function isImported(responses: LookupResponses): boolean {
  return [...responses.values()].some(
    (response) => response.kind === 'unseen' && response.isImported === true,
  );
}

/** Returns true if a quorum may have stored an attempt that none of these replicas has reported, because their histories have gaps. */
export function isForgotten(groups: readonly ResponseGroup[], responses: LookupResponses): boolean {
  const hasGap = (node: NodeId): boolean => {
    const response = responses.get(node);
    return response?.kind === 'unseen' && response.hasGap === true;
  };
  return groups.some((group) => {
    const gaps = countIn(group, hasGap);
    const silent = countIn(group, (node) => !responses.has(node));
    return gaps > 0 && gaps + silent >= quorumOf(group.nodes.length);
  });
}

/**
 * Under last-write-wins, decides what a retry must do if a version with the timestamp `latestAt` has replaced its first attempt.
 *
 * - `replaced`: the attempt had read a quorum, or a majority had it before that version. Either way, the version's write can't have
 *   finished before this one began.
 * - `outranked`: no majority had the attempt first, so no reader has seen it. It must get a later timestamp.
 * - `unknown`: the result depends on a replica that didn't respond.
 */
export function rankOfAttempt(
  groups: readonly ResponseGroup[],
  responses: LookupResponses,
  latestAt: number,
): 'replaced' | 'outranked' | 'unknown' {
  const found = [...responses.values()].filter((response) => response.kind === 'found');
  if (found.some(({ outrankedAt }) => outrankedAt === fairLoss)) return 'replaced';
  // A second version was created after a quorum read, so it follows every write that had finished.
  if (found.some(({ dot }) => !sameDot(dot, (found[0] as FoundAttempt).dot))) return 'replaced';
  const hadItFirst = (node: NodeId): boolean => {
    const response = responses.get(node);
    if (response?.kind === 'found') return (response.outrankedAt ?? 0) < latestAt;
    return response !== undefined && response.hasGap === undefined;
  };
  const isUnknown = (node: NodeId): boolean => {
    const response = responses.get(node);
    return response === undefined || (response.kind === 'unseen' && response.hasGap === true);
  };
  // The replica that created the attempt had it first, even if it hasn't responded.
  const silentCreators = found.some(({ isOwn }) => isOwn === true) ? 0 : 1;
  let rank: 'replaced' | 'unknown' = 'replaced';
  for (const group of groups) {
    const [first, unknown] = [countIn(group, hadItFirst), countIn(group, isUnknown)];
    const quorum = quorumOf(group.nodes.length);
    if (first + unknown < quorum) return 'outranked';
    if (first + Math.min(unknown, silentCreators) < quorum) rank = 'unknown';
  }
  return rank;
}
