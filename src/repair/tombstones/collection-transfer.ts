/**
 * What the owners of a partition tell the next owners about the deletions that they have collected. A late hint for a deleted key
 * would make its old value live again. Only a node that knows of the forgotten deletion can refuse such a hint (see
 * `TombstonePolicy.outlives`), or a store that comes back in a state from before the deletion (see core/repair/store-fence.ts).
 */

import type { ChangeStep } from '../../core/cluster-map/cluster-map.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import type { Placement } from '../../core/layout/placement.ts';
import type { FencedStore } from '../../core/repair/store-fence.ts';
import type { TombstoneStore } from '../../storage/stores/tombstone-store.ts';
import type { ExchangeLog } from '../anti-entropy/exchange-log.ts';

export interface CollectionTransferDependencies {
  readonly store: Pick<TombstoneStore, 'collected' | 'raiseCollected'>;
  readonly log: Pick<ExchangeLog, 'fences' | 'takeFences'>;
  /** The step of the change of owners that is under way. */
  readonly step: () => ChangeStep | undefined;
  /** The present owners of each partition. */
  readonly placementFor: (replication: number) => Pick<Placement, 'isReplica'>;
  /** The mark that this node's store holds on stable storage. */
  readonly storedMark: () => number;
}

/** None of the collected deletions of a partition was made after this time of the hybrid clock. */
export interface CollectedPartition {
  readonly partition: PartitionId;
  readonly diedMicros: number;
}

/** What an owner knows about collected deletions. */
export interface ToldHistory {
  readonly collected: readonly CollectedPartition[];
  readonly fences: readonly FencedStore[];
}

const nothing: ToldHistory = { collected: [], fences: [] };

export class CollectionTransfer {
  readonly #deps: CollectionTransferDependencies;

  constructor(dependencies: CollectionTransferDependencies) {
    this.#deps = dependencies;
  }

  /** What a node has to know about the partitions that it will get. `shared`: those that it holds together with this node. */
  toldTo(node: NodeId, replication: number, shared: readonly PartitionId[]): ToldHistory {
    const { store, log, step, placementFor } = this.#deps;
    // Nodes that own the keys under `tidy` have been told before, and nothing is collected meanwhile.
    if (step() !== 'copy' && step() !== 'both') return nothing;
    const placement = placementFor(replication);
    const next = shared.filter((partition) => !placement.isReplica(partition, node));
    if (next.length === 0) return nothing;
    const collected = next
      .map((partition) => ({ partition, diedMicros: store.collected(partition).diedMicros }))
      .filter(({ diedMicros }) => diedMicros > 0);
    return { collected, fences: log.fences() };
  }

  /**
   * Refuses from now on what the others refuse: stores that are older than their fences, and hints from before this moment that
   * may be older than what the others have collected. Rejects with EngineError.
   */
  async take({ collected, fences }: ToldHistory): Promise<void> {
    const { store, log, storedMark } = this.#deps;
    // A store without a mark has never been heard of, so every hint is from before it.
    const mark = Math.max(1, storedMark());
    await Promise.all([
      log.takeFences(fences),
      ...collected
        // Deletions that are already known are refused by the mark of that time. Later hints contain only writes that came after
        // the deletion.
        .filter(({ partition, diedMicros }) => diedMicros > store.collected(partition).diedMicros)
        .map(({ partition, diedMicros }) => store.raiseCollected(partition, { mark, diedMicros })),
    ]);
  }
}
