/**
 * Finds a detour: a route to the leader region through a third region.
 *
 * If only the link between two regions fails, each of them can still form a majority with the third region.
 * The two would then take leadership from each other on every request. To prevent this, the region that isn't
 * the leader region forwards its requests through the third region.
 */

import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import type { NodeId } from '../core/identity.ts';
import { LeadKey } from '../gen/kindred/peer/v1/peer.ts';
import { typedOutcome } from '../peer-link/peer-request.ts';
import type { QuorumReadParts } from './quorum-read.ts';

const timeoutMs = 250;

/**
 * Asks the replicas in third regions whether they can reach the leader region. Resolves with the first
 * replica that confirms it can, or with `undefined` if none does.
 */
export function findDetour(
  { peers, layout, regions }: Pick<QuorumReadParts, 'peers' | 'layout' | 'regions'>,
  key: AskedKey,
): Promise<NodeId | undefined> {
  const bystanders = regions.bystandersOf(key);
  const value = LeadKey.create({ key: key.recordKey, relay: true });
  return new Promise((resolve) => {
    let pending = bystanders.length;
    if (pending === 0) resolve(undefined);
    for (const node of bystanders) {
      peers.link(node).call(
        { $case: 'leadKey', value },
        timeoutMs + regions.allowanceMs(key),
        (outcome) => {
          const response = typedOutcome('leadKey', outcome);
          if (response.kind === 'reply' && response.value.leader !== '') resolve(node);
          else if (--pending === 0) resolve(undefined);
        },
        layout.version,
      );
    }
  });
}
