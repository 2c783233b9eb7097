/**
 * Tracks, for each store, the epochs for which this node has provably seen every write. Vector clock compaction (closed-epochs.ts)
 * needs this proof. Without it, an unseen write would be mistaken for a known one and dropped.
 *
 * A cycle starts by recording each store's newest epoch. Once a store opens an epoch for a key, it never writes that key in an
 * earlier epoch. Every write from those earlier epochs therefore already exists in a record, a hint or a message. Three steps
 * follow, each covering all peers:
 *
 *   messages  A grace period passes, so earlier messages have arrived or never will.
 *   hints     An exchange with each peer succeeds, and the peer has no hints left.
 *   records   A second exchange with each peer starts after the hints step and succeeds. It fetches writes that hints
 *             delivered to a single replica, or that one replica sent to another before losing its disk.
 *
 * The cycle then repeats. The state is kept in memory. It is valid only while the cluster map stays the same
 * and the store loses no data. A restart, a corrupt record or a new map resets it. All times are in running
 * time (this store's total uptime).
 */

import { lastEpoch } from '../../core/causality/closed-epochs.ts';

/** The state of a store, as reported in an exchange. */
export interface ReportedStore {
  /** The store's replica ID, as it appears in dots. */
  readonly replica: number;
  /** The newest epoch that the store has opened, or 0 if it reports none. */
  readonly newestEpoch: number;
  readonly keepsHints: boolean;
}

export interface HistoryRules {
  /** The longest time that a message can be in flight. See `tombstones.grace_ms`. */
  readonly graceMs: number;
}

interface Wait {
  readonly epochs: ReadonlyMap<number, number>;
  /** Replica IDs that appear in vector clocks, but that no member had reported as its own when this cycle began. */
  readonly unknown: readonly number[];
  readonly step: 'hints' | 'records';
  /** The current step counts only exchanges that started after this time. */
  readonly sinceMs: number;
  readonly compared: ReadonlySet<string>;
}

/**
 * The compaction limit for a store that has been replaced. All of its epochs may be compacted except the newest one of each key,
 * which is kept in case the store comes back.
 */
const allButTheNewest = lastEpoch - 1;
/** The maximum number of unknown stores tracked at once. Any others are recorded later. */
const unknownMax = 10_000;

export class CompleteHistory {
  readonly #rules: HistoryRules;
  /** The newest epoch of each store, by replica ID. */
  readonly #newest = new Map<number, number>();
  /** The replica ID of each node's store. */
  readonly #stores = new Map<string, number>();
  readonly #complete = new Map<number, number>();
  readonly #unknown = new Set<number>();
  #wait: Wait | undefined;

  constructor(rules: HistoryRules) {
    this.#rules = rules;
  }

  /**
   * Implements `CompleteTo`. If no member has reported this replica ID, the store is either new or gone, so it is tracked as
   * unknown.
   */
  completeTo(replica: number): number {
    const epoch = this.#complete.get(replica);
    if (epoch !== undefined) return epoch;
    if (!this.#newest.has(replica) && this.#unknown.size < unknownMax) this.#unknown.add(replica);
    return 0;
  }

  get step(): 'hints' | 'records' | undefined {
    return this.#wait?.step;
  }

  /** Returns true if starting an exchange with the peer now would help complete the current step. */
  waitsFor(peer: string, nowMs: number): boolean {
    return this.#wait === undefined || (nowMs > this.#wait.sinceMs && !this.#wait.compared.has(peer));
  }

  /** Records which store a node currently uses. The node may be a peer or this node. */
  isStoreOf(node: string, replica: number, newestEpoch: number): void {
    const before = this.#stores.get(node);
    if (before !== undefined && before !== replica) this.#newest.set(before, allButTheNewest);
    this.#stores.set(node, replica);
    // The store was presumed gone, but has returned.
    if (this.#newest.get(replica) === allButTheNewest) this.#complete.delete(replica);
    this.#newest.set(replica, newestEpoch);
    this.#unknown.delete(replica);
  }

  /** Records a successful exchange with the peer. */
  compared(peer: string, startedAtMs: number, store: ReportedStore): void {
    this.isStoreOf(peer, store.replica, store.newestEpoch);
    const wait = this.#wait;
    if (wait === undefined || startedAtMs <= wait.sinceMs) return;
    if (wait.step === 'hints' && store.keepsHints) return;
    this.#wait = { ...wait, compared: new Set([...wait.compared, peer]) };
  }

  /**
   * Moves to the next step once all `peers` have synced. `keepsHints` is true if this node has hints, and `lost` lists the stores
   * that every member rejects permanently.
   */
  advance(
    nowMs: number,
    peers: readonly string[],
    { keepsHints, lost }: { readonly keepsHints: boolean; readonly lost: readonly number[] },
  ): void {
    const wait = this.#wait;
    if (wait === undefined) {
      this.#begin(nowMs, lost);
      return;
    }
    if (nowMs <= wait.sinceMs || !peers.every((peer) => wait.compared.has(peer))) return;
    if (wait.step === 'hints') {
      if (!keepsHints) this.#wait = { ...wait, step: 'records', sinceMs: nowMs, compared: new Set() };
      return;
    }
    for (const [replica, epoch] of wait.epochs) {
      // Skip a store that was presumed gone but has returned.
      const isBack = epoch === allButTheNewest && this.#newest.get(replica) !== allButTheNewest;
      if (epoch > (this.#complete.get(replica) ?? 0) && !isBack) this.#complete.set(replica, epoch);
    }
    // Every member has reported its store since these IDs were first seen, so any ID that is still unknown belongs to a store that
    // is gone.
    for (const replica of wait.unknown)
      if (this.#unknown.delete(replica)) this.#newest.set(replica, allButTheNewest);
    this.#begin(nowMs, lost);
  }

  #begin(nowMs: number, lost: readonly number[]): void {
    const epochs = new Map(this.#newest);
    for (const replica of lost) epochs.set(replica, lastEpoch);
    this.#wait = {
      epochs,
      unknown: [...this.#unknown],
      step: 'hints',
      sinceMs: nowMs + this.#rules.graceMs,
      compared: new Set(),
    };
  }
}
