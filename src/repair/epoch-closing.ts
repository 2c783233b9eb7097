/** Compacts the vector clocks of this node's records by closing old epochs. */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import { closeEpochs } from '../core/causality/closed-epochs.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import type { NodeId } from '../core/identity.ts';
import type { HintStore } from '../storage/stores/hint-store.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';
import { CompleteHistory, type HistoryRules, type ReportedStore } from './core/complete-history.ts';

export interface EpochClosingDependencies {
  readonly layout: Pick<ClusterLayout, 'self' | 'others' | 'step' | 'map' | 'serving' | 'replicasOf'>;
  readonly identity: Pick<IdentityStore, 'epochs' | 'running'>;
  readonly hints: Pick<HintStore, 'bytes'>;
}

export interface EpochClosingOptions extends HistoryRules {
  /** The number of entries at which a clock counts as long. Compacting shorter clocks isn't worth an extra write. */
  readonly longClock: number;
}

/** The default for `EpochClosingOptions.longClock`. A clock with 16 entries adds about 170 bytes to each context. */
export const longClock = 16;

export class EpochClosing {
  readonly #deps: EpochClosingDependencies;
  readonly #options: EpochClosingOptions;
  #history: CompleteHistory;

  constructor(dependencies: EpochClosingDependencies, options: EpochClosingOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.#history = new CompleteHistory(options);
  }

  /** The state of the local store, which this node reports to peers during anti-entropy. */
  get ownStore(): ReportedStore {
    const { identity, hints } = this.#deps;
    const { replica, newest } = identity.epochs;
    return { replica, newestEpoch: newest.epoch, keepsHints: hints.bytes > 0 };
  }

  /** Whether clock compaction is waiting for an exchange with the peer. This can happen even if the nodes share no partitions. */
  waitsFor(peer: NodeId): boolean {
    const { layout, identity } = this.#deps;
    return layout.step === undefined && this.#history.waitsFor(peer, identity.running.now());
  }

  /** Records a successful round of exchanges that covered all data shared with the peer. */
  compared(peer: NodeId, startedAtMs: number, store: ReportedStore): void {
    if (this.#deps.layout.step !== undefined) return;
    this.#history.compared(peer, startedAtMs, store);
    this.#advance();
  }

  /**
   * Discards the history that tracks which epochs this node has received in full. Call this after a cluster
   * map change, because the node may have gained keys whose history it doesn't know. Also call it after
   * corruption is found, because writes may have been lost.
   */
  resetHistory(): void {
    this.#history = new CompleteHistory(this.#options);
  }

  /**
   * Whether to try compacting the clock of a record that was read from disk. Without this check, a key that
   * is never written again would keep its long clock.
   */
  shouldClose(recordKey: Uint8Array, record: Uint8Array): boolean {
    const { layout } = this.#deps;
    // The second byte is the number of clock entries, if there are fewer than 128.
    const isLong = (record[1] as number) >= this.#options.longClock;
    // Don't write while a newer cluster map is being stored, because the records of deleted buckets are being dropped.
    if (!isLong || layout.serving === 0) return false;
    // Anti-entropy doesn't cover a record that this node doesn't own, such as one that a deleted bucket left behind.
    return layout.replicasOf(recordKey)?.includes(layout.self.id) === true;
  }

  /** Compacts the record's clock if it's long and can be compacted now. Otherwise returns the same object. */
  close(record: VersionedRecord): VersionedRecord {
    return record.clock.length < this.#options.longClock ? record : this.#shorten(record);
  }

  #shorten(record: VersionedRecord): VersionedRecord {
    const { layout } = this.#deps;
    if (layout.step !== undefined) return record;
    // The history is normally updated after each exchange. A node without peers runs no exchanges, so update it here.
    if (layout.others.length === 0) this.#advance();
    return closeEpochs(record, (replica) => this.#history.completeTo(replica));
  }

  #advance(): void {
    const { layout, identity } = this.#deps;
    const { replica, newestEpoch, keepsHints } = this.ownStore;
    this.#history.isStoreOf(layout.self.id, replica, newestEpoch);
    const peers = layout.others.map(({ id }) => id);
    this.#history.advance(identity.running.now(), peers, { keepsHints, lost: layout.map.lost });
  }
}
