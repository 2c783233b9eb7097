/**
 * Keeps the clocks of this node's records short. It asks core which epochs may be closed, and whether all members can read such
 * records. A cluster begins to write them only when a clock has become long, so that most clusters can go back to earlier
 * releases.
 */

import { closeEpochs } from '../core/causality/closed-epochs.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import type { NodeId } from '../core/identity.ts';
import { CompleteHistory, type ToldStore } from '../core/repair/complete-history.ts';
import type { ClusterLayout } from '../layout/cluster-layout.ts';
import type { HintStore } from '../storage/stores/hint-store.ts';
import { closedEpochsFormat } from '../storage/stores/identity-format.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';

export interface EpochClosingDependencies {
  readonly layout: Pick<ClusterLayout, 'self' | 'others' | 'step' | 'map' | 'serving' | 'replicasOf'>;
  readonly identity: Pick<IdentityStore, 'epochs' | 'running' | 'writtenFormat'>;
  readonly hints: Pick<HintStore, 'bytes'>;
}

export interface EpochClosingOptions {
  /** A message arrives within this time or never: see `tombstones.grace_ms`. */
  readonly graceMs: number;
  /**
   * Epochs are closed in clocks with at least this many entries. Only then is it worth a new storage format and an extra write.
   */
  readonly longClock: number;
}

/** The default of `EpochClosingOptions.longClock`. A clock with 16 entries adds about 170 bytes to each context. */
export const longClock = 16;

export class EpochClosing {
  readonly #deps: EpochClosingDependencies;
  readonly #options: EpochClosingOptions;
  #history: CompleteHistory;
  #isWanted = false;
  #onWanted: (() => void) | undefined;

  constructor(dependencies: EpochClosingDependencies, options: EpochClosingOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.#history = new CompleteHistory(options);
  }

  /** Whether there is a long clock that could be shortened if records with closed epochs might be written. */
  get isFormatWanted(): boolean {
    return this.#isWanted;
  }

  /** Calls back when `isFormatWanted` becomes true. */
  onFormatWanted(listener: () => void): void {
    this.#onWanted = listener;
  }

  /** What this node tells about its store in a comparison. */
  get ownStore(): ToldStore {
    const { identity, hints } = this.#deps;
    const { replica, newest } = identity.epochs;
    return { replica, newestEpoch: newest.epoch, keepsHints: hints.bytes > 0 };
  }

  /** Whether a peer has to be compared with although it shares nothing with this node. */
  waitsFor(peer: NodeId): boolean {
    const { layout, identity } = this.#deps;
    return layout.step === undefined && this.#history.waitsFor(peer, identity.running.now());
  }

  /** Everything that is shared with the peer was compared in a round that began at this time. */
  compared(peer: NodeId, startedAtMs: number, store: ToldStore): void {
    // An earlier release does not tell which store it has.
    if (store.replica === 0 || this.#deps.layout.step !== undefined) return;
    this.#history.compared(peer, startedAtMs, store);
    this.#advance();
  }

  /**
   * Starts from the beginning. Another cluster map may bring keys whose history is not known here, and a damaged record may have
   * lost a part of its own.
   */
  beginAnew(): void {
    this.#history = new CompleteHistory(this.#options);
  }

  /** Whether to try closing the epochs of a record that was read from disk. This shortens the clocks of keys that get no writes. */
  shouldClose(recordKey: Uint8Array, record: Uint8Array): boolean {
    const { layout } = this.#deps;
    // The second byte is the number of clock entries, if there are fewer than 128.
    const isLong = (record[1] as number) >= this.#options.longClock;
    // While a newer map is being stored, records of deleted buckets are dropped, and nothing may be written.
    if (!isLong || layout.serving === 0) return false;
    // Anti-entropy doesn't cover a record that this node doesn't own, such as one that a deleted bucket left behind.
    return layout.replicasOf(recordKey)?.includes(layout.self.id) === true;
  }

  /** Returns the record with a shorter clock, if its own is long and may be shortened now. Otherwise returns the same object. */
  close(record: VersionedRecord): VersionedRecord {
    return record.clock.length < this.#options.longClock ? record : this.#shorten(record);
  }

  #shorten(record: VersionedRecord): VersionedRecord {
    const { layout, identity } = this.#deps;
    if (layout.step !== undefined) return record;
    // Without peers, nobody else triggers the next step.
    if (layout.others.length === 0) this.#advance();
    const closed = closeEpochs(record, (replica) => this.#history.completeTo(replica));
    if (closed === record || identity.writtenFormat >= closedEpochsFormat) return closed;
    this.wantFormat();
    return record;
  }

  /** There is a long clock that could be shortened, here or on another node. */
  wantFormat(): void {
    if (this.#isWanted) return;
    this.#isWanted = true;
    this.#onWanted?.();
  }

  #advance(): void {
    const { layout, identity } = this.#deps;
    const { replica, newestEpoch, keepsHints } = this.ownStore;
    this.#history.isStoreOf(layout.self.id, replica, newestEpoch);
    const peers = layout.others.map(({ id }) => id);
    this.#history.advance(identity.running.now(), peers, { keepsHints, lost: layout.map.lost });
  }
}
