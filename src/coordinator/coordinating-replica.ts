/** This node's own replica in its role as the maker of new versions, as the coordinator sees it. */

import type { Dot } from '../core/causality/clocks.ts';
import type { ClientIntent } from '../core/causality/coordinated-update.ts';
import type { CoordinatedWrite, Queued } from '../core/coordinator/write-outcome.ts';
import type { PartitionId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';

export interface CoordinatingReplica {
  /**
   * Changes whenever the stored record is found damaged. From then on, other replicas may have restored it from what they hold.
   */
  corruptionOf(recordKey: Uint8Array): number;
  /** Resolves when `coordinate` can be called, unless another call is quicker. `undefined`: now. */
  prepare(): Promise<void> | undefined;
  /** Makes a version and queues it for the disk. */
  coordinate(
    key: { readonly recordKey: Uint8Array; readonly partition: PartitionId; readonly bucket: Bucket },
    intent: ClientIntent,
    options: {
      readonly sync: boolean;
      /** Whether the other homes were asked for what they hold. */
      readonly hasAsked: boolean;
      /** Whether this replica has merged what a quorum of the homes holds. */
      readonly hasQuorum: boolean;
      /** An earlier attempt at the same request that one of the homes remembers. */
      readonly attempt?: Dot | undefined;
      readonly forgetCorrupt: boolean;
    },
  ): Queued<CoordinatedWrite>;
}
