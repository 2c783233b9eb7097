/** Decides from the replicas' responses whether an attempt at an update has won its request ID. See docs/internals/claims.md. */

import { lackingGroup, quorumOf, type ResponseGroup } from '../../core/consistency-level.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Grant } from './claim-table.ts';

export interface ClaimDemand {
  readonly self: NodeId;
  /** Any rival would need a grant from one of these groups. Without them, only the responses of all nodes can rule a rival out. */
  readonly quorums: readonly ResponseGroup[] | undefined;
  /** The key's replica sets. */
  readonly owners: readonly (readonly NodeId[])[];
  /** The nodes that an attempt may have been sent to. */
  readonly everyone: readonly NodeId[];
  readonly isRetry: boolean;
}

/** `open` means that the responses so far decide nothing. */
export type Verdict = 'won' | 'open' | Extract<Grant, 'forgotten' | 'held' | 'found'>;

/** `isFenced` is true if every responder has checked that no ended process can still send it a write. */
export function verdictOf(
  { self, quorums, owners, everyone, isRetry }: ClaimDemand,
  responses: ReadonlyMap<NodeId, Grant>,
  isFenced: boolean,
): Verdict {
  let verdict: Verdict = 'open';
  for (const grant of responses.values()) {
    if (grant === 'found') return grant;
    if (grant === 'held') verdict = grant;
  }
  if (verdict === 'held') return verdict;
  const hasGranted = (node: NodeId): boolean => responses.get(node) === 'granted';
  // A rival that asks everyone relies on this node's response, so a quorum of the others isn't enough.
  if (quorums !== undefined && hasGranted(self) && lackingGroup(quorums, hasGranted) === undefined)
    return 'won';
  if (!isFenced || !everyone.every((node) => responses.has(node))) return 'open';
  if ([...responses.values()].includes('imported')) return 'forgotten';
  const remembers = (node: NodeId): boolean => responses.get(node) !== 'forgotten';
  return isRetry && lackingGroup(owners.map(majorityOf), remembers) !== undefined ? 'forgotten' : 'won';
}

export function majorityOf(nodes: readonly NodeId[]): ResponseGroup {
  return { nodes, responses: quorumOf(nodes.length) };
}
