/** Where a write goes and what it needs. The coordinator makes a new plan under each cluster map. */

import type { ResponseGroup } from '../core/coordinator/consistency-level.ts';
import type { NodeId } from '../core/identity.ts';
import type { Placed } from './replica-client.ts';

export interface WritePlan {
  readonly placed: Placed;
  readonly groups: readonly ResponseGroup[];
  /** With sloppy hand-off: the nodes that may stand in for homes, best first. */
  readonly fallbacks: readonly NodeId[];
  /** How many nodes could take the write when it arrived. Used in errors. */
  readonly alive: number;
  /** Whether this node may keep the write although it does not own the key. */
  readonly standsIn: boolean;
}

/** The map changed before the write began. Nothing was done. */
export interface MisplacedWrite {
  readonly kind: 'misplaced';
  readonly placed: Placed;
}
