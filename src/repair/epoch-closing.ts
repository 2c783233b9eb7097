/**
 * Keeps the clocks of this node's records short. It asks core which epochs may be closed, and whether all members can read such
 * records. A cluster begins to write them only when a clock has become long, so that most clusters can go back to earlier
 * releases.
 */

import { closeEpochs } from '../core/causality/closed-epochs.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import type { NodeId } from '../core/identity.ts';
import { CompleteHistory, type ToldStore } from '../core/repair/complete-history.ts';
import { closedEpochsFormat } from '../storage/stores/identity-format.ts';

export interface EpochClosingDependencies {
  readonly self: NodeId;
  /** All other members, as they are now. */
  readonly others: () => readonly { readonly id: NodeId }[];
  /** Whether keys are getting other owners. Then nothing can be closed. */
  readonly ownersChange: () => boolean;
  /** Stores that every member refuses for ever. */
  readonly lost: () => readonly number[];
  /** This node's store, as other nodes see it. */
  readonly ownStore: () => ToldStore;
  /** Running time of this node's store. */
  readonly runningMs: () => number;
  /** The newest storage format that may be written. */
  readonly writableFormat: () => number;
}

export interface EpochClosingOptions {
  /** A message arrives within this time or never: see `tombstones.grace_ms`. */
  readonly graceMs: number;
  /**
   * Epochs are closed in clocks with at least this many entries. Only then is it worth a new storage format and an extra write.
   */
  readonly longClock: number;
}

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
    return this.#deps.ownStore();
  }

  /** Whether a peer has to be compared with although it shares nothing with this node. */
  waitsFor(peer: NodeId): boolean {
    return !this.#deps.ownersChange() && this.#history.waitsFor(peer, this.#deps.runningMs());
  }

  /** Everything that is shared with the peer was compared in a round that began at this time. */
  compared(peer: NodeId, startedAtMs: number, store: ToldStore): void {
    // An earlier release does not tell which store it has.
    if (store.replica === 0 || this.#deps.ownersChange()) return;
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

  /**
   * Whether the clock of an encoded record is long. The second byte is the number of its entries, if there are fewer than 128.
   */
  hasLongClock(record: Uint8Array): boolean {
    return (record[1] as number) >= this.#options.longClock;
  }

  /** Returns the record with a shorter clock, if its own is long and may be shortened now. Otherwise returns the same object. */
  close(record: VersionedRecord): VersionedRecord {
    return record.clock.length < this.#options.longClock ? record : this.#shorten(record);
  }

  #shorten(record: VersionedRecord): VersionedRecord {
    const { writableFormat, others, ownersChange } = this.#deps;
    if (ownersChange()) return record;
    // Without peers, nobody else triggers the next step.
    if (others().length === 0) this.#advance();
    const closed = closeEpochs(record, (replica) => this.#history.completeTo(replica));
    if (closed === record || writableFormat() >= closedEpochsFormat) return closed;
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
    const { self, others, lost, ownStore, runningMs } = this.#deps;
    const { replica, newestEpoch, keepsHints } = ownStore();
    this.#history.isStoreOf(self, replica, newestEpoch);
    const peers = others().map(({ id }) => id);
    this.#history.advance(runningMs(), peers, { keepsHints, lost: lost() });
  }
}
