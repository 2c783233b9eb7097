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
 * Cycles overlap, so that an epoch doesn't also have to wait for the previous cycle's grace period. The state survives restarts. It is
 * valid only while replica placement stays the same and the store loses no record. All times are in running time (this store's total
 * uptime).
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

type Epochs = readonly (readonly [replica: number, epoch: number])[];

interface Wait {
  readonly epochs: Epochs;
  /** Replica IDs that appear in vector clocks, but that no member had reported as its own when this cycle began. */
  readonly unknown: readonly number[];
  readonly step: 'hints' | 'records';
  /** The current step counts only exchanges that started after this time. */
  readonly sinceMs: number;
  readonly compared: readonly string[];
}

/** The state of a `CompleteHistory`. Stores keep it as JSON, so the names must not change. */
export interface SavedHistory {
  readonly newest: Epochs;
  readonly stores: readonly (readonly [node: string, replica: number])[];
  readonly complete: Epochs;
  readonly unknown: readonly number[];
  readonly waits: readonly Wait[];
}

/**
 * The compaction limit for a store that has been replaced. All of its epochs may be compacted except the newest one of each key,
 * which is kept in case the store comes back.
 */
const allButTheNewest = lastEpoch - 1;
/** The maximum number of unknown stores tracked at once. Any others are recorded later. */
const unknownMax = 10_000;
const cyclesPerGrace = 8;
/** The state of a large cluster is too big to be saved after each exchange, so only this many exchanges of a step count as progress. */
const savedExchangesMax = 16;

export class CompleteHistory {
  /** Changes whenever there is progress to save. */
  revision = 0;
  readonly #rules: HistoryRules;
  /** The newest epoch of each store, by replica ID. */
  readonly #newest: Map<number, number>;
  /** The replica ID of each node's store. */
  readonly #stores: Map<string, number>;
  readonly #complete: Map<number, number>;
  readonly #unknown: Set<number>;
  /** The cycles in progress, oldest first. Only the first one counts exchanges. */
  readonly #waits: Wait[];

  constructor(rules: HistoryRules, saved?: SavedHistory) {
    this.#rules = rules;
    this.#newest = new Map(saved?.newest);
    this.#stores = new Map(saved?.stores);
    this.#complete = new Map(saved?.complete);
    this.#unknown = new Set(saved?.unknown);
    this.#waits = [...(saved?.waits ?? [])];
  }

  /** The result may be stored only after the records that this node holds now are durable. */
  save(): SavedHistory {
    return {
      newest: [...this.#newest],
      stores: [...this.#stores],
      complete: [...this.#complete],
      unknown: [...this.#unknown],
      waits: [...this.#waits],
    };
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
    return this.#waits[0]?.step;
  }

  /** Returns true if starting an exchange with the peer now would help complete the current step. */
  waitsFor(peer: string, nowMs: number): boolean {
    const [wait] = this.#waits;
    return wait === undefined || (nowMs > wait.sinceMs && !wait.compared.includes(peer));
  }

  /** Records which store a node currently uses. The node may be a peer or this node. */
  isStoreOf(node: string, replica: number, newestEpoch: number): void {
    const before = this.#stores.get(node);
    if (before !== undefined && before !== replica) this.#newest.set(before, allButTheNewest);
    this.#stores.set(node, replica);
    // The store was presumed gone, but has returned.
    if (this.#newest.get(replica) === allButTheNewest) {
      this.#complete.delete(replica);
      this.revision++;
    }
    this.#newest.set(replica, newestEpoch);
    this.#unknown.delete(replica);
  }

  /** Records a successful exchange with the peer. */
  compared(peer: string, startedAtMs: number, store: ReportedStore): void {
    this.isStoreOf(peer, store.replica, store.newestEpoch);
    const [wait] = this.#waits;
    if (wait === undefined || startedAtMs <= wait.sinceMs || wait.compared.includes(peer)) return;
    if (wait.step === 'hints' && store.keepsHints) return;
    this.#waits[0] = { ...wait, compared: [...wait.compared, peer] };
    if (wait.compared.length < savedExchangesMax) this.revision++;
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
    this.#step(nowMs, peers, keepsHints);
    const { graceMs } = this.#rules;
    // A later cycle proves more, so the next one is the last whose grace period has passed.
    while ((this.#waits[2]?.sinceMs ?? nowMs) < nowMs) this.#waits.splice(1, 1);
    const last = this.#waits.at(-1);
    const isDue = last === undefined || nowMs + graceMs - last.sinceMs > graceMs / cyclesPerGrace;
    if (isDue && this.#waits.length < 2 * cyclesPerGrace) this.#begin(nowMs, lost);
  }

  #step(nowMs: number, peers: readonly string[], keepsHints: boolean): void {
    const [wait] = this.#waits;
    if (wait === undefined || nowMs <= wait.sinceMs) return;
    const compared = new Set(wait.compared);
    if (!peers.every((peer) => compared.has(peer)) || (wait.step === 'hints' && keepsHints)) return;
    this.revision++;
    if (wait.step === 'hints') {
      this.#waits[0] = { ...wait, step: 'records', sinceMs: nowMs, compared: [] };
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
    this.#waits.shift();
  }

  #begin(nowMs: number, lost: readonly number[]): void {
    const epochs = new Map(this.#newest);
    for (const replica of lost) epochs.set(replica, lastEpoch);
    this.revision++;
    this.#waits.push({
      epochs: [...epochs],
      unknown: [...this.#unknown],
      step: 'hints',
      sinceMs: nowMs + this.#rules.graceMs,
      compared: [],
    });
  }
}
