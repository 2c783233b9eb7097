/** Compacts the vector clocks of this node's records by closing old epochs, and stores the progress of the proof that allows it. */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import { closeEpochs } from '../core/causality/closed-epochs.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import type { NodeId } from '../core/identity.ts';
import type { ExchangeStore } from '../storage/stores/exchange-store.ts';
import type { HintStore } from '../storage/stores/hint-store.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';
import {
  CompleteHistory,
  type HistoryRules,
  type ReportedStore,
  type SavedHistory,
} from './core/complete-history.ts';

export interface EpochClosingDependencies {
  readonly layout: Pick<ClusterLayout, 'self' | 'others' | 'step' | 'map' | 'serving' | 'replicasOf'>;
  readonly identity: Pick<IdentityStore, 'replicaId' | 'epochs' | 'running'>;
  readonly hints: Pick<HintStore, 'bytes'>;
  readonly saved: Pick<ExchangeStore, 'history' | 'putHistory'>;
  /** Makes all queued writes durable. */
  readonly flush: () => Promise<void>;
  readonly onError: (error: unknown) => void;
}

interface StoredHistory {
  /** A copied or rolled-back store has a new ID, and may lack records that the proof relies on. */
  readonly replicaId: number;
  readonly history: SavedHistory;
}

export interface EpochClosingOptions extends HistoryRules {
  /** The number of entries at which a clock counts as long. Compacting shorter clocks isn't worth an extra write. */
  readonly longClock: number;
}

/** The default for `EpochClosingOptions.longClock`. A clock with 16 entries adds about 170 bytes to each context. */
export const longClock = 16;

/** A node without peers compacts a clock without a proof once it is this many times as long. */
const urgentFactor = 4;

export class EpochClosing {
  readonly #deps: EpochClosingDependencies;
  readonly #options: EpochClosingOptions;
  #history: CompleteHistory;
  #savedRevision = 0;
  #isStored: boolean;
  #isSaving = false;

  /** Must be created after the exchange log, which discards the stored proof if placement has changed. Throws EngineError. */
  constructor(dependencies: EpochClosingDependencies, options: EpochClosingOptions) {
    this.#deps = dependencies;
    this.#options = options;
    const text = dependencies.saved.history();
    const stored = text === undefined ? undefined : (JSON.parse(text) as StoredHistory);
    const isOwn = stored?.replicaId === dependencies.identity.replicaId;
    this.#history = new CompleteHistory(options, isOwn ? stored.history : undefined);
    this.#isStored = stored !== undefined;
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
   * Discards the history that tracks which epochs this node has received in full. Call this after a change
   * of placement, because the node may have gained keys whose history it doesn't know. Also call it after
   * corruption is found, because writes may have been lost.
   */
  resetHistory(): void {
    const { saved, onError } = this.#deps;
    this.#history = new CompleteHistory(this.#options);
    this.#savedRevision = 0;
    if (this.#isStored) saved.putHistory(undefined).catch(onError);
    this.#isStored = false;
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
    // Only its own records and hints can hold the writes of such a node. It still waits for a very long clock, because a durable epoch
    // also keeps counters from gaining rows.
    if (layout.others.length === 0 && record.clock.length >= urgentFactor * this.#options.longClock) {
      const { replica: own, newestEpoch, keepsHints } = this.ownStore;
      if (!keepsHints)
        return closeEpochs(record, (replica) =>
          replica === own ? newestEpoch : this.#history.completeTo(replica),
        );
    }
    return closeEpochs(record, (replica) => this.#history.completeTo(replica));
  }

  #advance(): void {
    const { layout, identity } = this.#deps;
    const { replica, newestEpoch, keepsHints } = this.ownStore;
    this.#history.isStoreOf(layout.self.id, replica, newestEpoch);
    const peers = layout.others.map(({ id }) => id);
    this.#history.advance(identity.running.now(), peers, { keepsHints, lost: layout.map.lost });
    if (!this.#isSaving && this.#history.revision !== this.#savedRevision)
      this.#save().catch(this.#deps.onError);
  }

  async #save(): Promise<void> {
    const { identity, saved, flush } = this.#deps;
    this.#isSaving = true;
    while (this.#history.revision !== this.#savedRevision) {
      const history = this.#history;
      const stored: StoredHistory = { replicaId: identity.replicaId, history: history.save() };
      this.#savedRevision = history.revision;
      // The proof must not outlive the records that the exchanges have fetched.
      await flush();
      if (history !== this.#history) continue;
      this.#isStored = true;
      await saved.putHistory(JSON.stringify(stored));
    }
    this.#isSaving = false;
  }
}
