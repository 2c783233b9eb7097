/**
 * The log of successful exchanges. Tombstone collection uses it to learn which records have reached every other replica, and when.
 * The log survives restarts, because an exchange stays valid unless the peer's store is rolled back. `checkHandshake` checks for a
 * rollback on every handshake. The rules are in repair/core/peer-exchanges.ts and store-fence.ts.
 *
 * A caller that reports an exchange guarantees that:
 * - `startedAtMs` came from `TombstonePolicy.exchangeStart()` before the first hash was read, so every earlier record was on disk
 *   and visible to listings.
 * - Every differing key is in sync on both sides. A corrupt record on either side means that the exchange didn't succeed.
 * - A single peer process served all the requests.
 * - The peer flushed all its data before it stored and reported `peerMark`.
 */

import type { ClusterLayout } from '../../config/cluster-layout.ts';
import { equalBytes } from '../../core/bytes.ts';
import { type ClusterMap, encodeMap } from '../../core/cluster-map/cluster-map.ts';
import { type NodeId, storeOf } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { ownersOf } from '../../core/layout/same-owners.ts';
import type { HandshakeStore } from '../../core/store-process.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { KnownMark } from '../../membership/liveness/heartbeats.ts';
import type { EndedExchange, Fence, PeerExchanges } from '../../storage/core/stored-exchanges.ts';
import type { ExchangeStore, StoredExchangeLog } from '../../storage/stores/exchange-store.ts';
import type { IdentityStore } from '../../storage/stores/identity-store.ts';
import { type Coverage, coverageAfter, firstCoverage } from '../core/coverage.ts';
import {
  collectableBefore,
  matureExchange,
  noExchanges,
  relyOn,
  settledExchange,
  stillHolds,
  stillValid,
  withEnded,
  withOwnMark,
} from '../core/peer-exchanges.ts';
import {
  completeFence,
  type FencedStore,
  isOutdated,
  newestOpenFence,
  stricterFence,
} from '../core/store-fence.ts';
import type { TombstoneTimes } from '../core/tombstone.ts';

export interface ExchangeLogDependencies {
  readonly store: ExchangeStore;
  /** Returns the running time of this node's store: its total uptime across restarts. */
  readonly runningMs: () => number;
  readonly identity: Pick<IdentityStore, 'storedMark'> & Partial<Pick<IdentityStore, 'foundingRecord'>>;
  readonly layout: Pick<ClusterLayout, 'map' | 'others'>;
  /**
   * Called with background storage errors. The callback doesn't need to stop the node, because the store's
   * error listeners do that.
   */
  readonly onError: (error: unknown) => void;
}

/** The maximum number of replica IDs remembered per node. Any further stores count as unknown. */
const storesMax = 1_024;

interface Peer {
  readonly node: NodeId;
  readonly ownerClass: OwnerClass;
  kept: PeerExchanges;
  /** The last successful exchange, which may not be among those in `kept`. */
  latest: EndedExchange | undefined;
}

/**
 * The tombstone collection cutoffs for a partition, combined over all its other replicas. A cutoff is
 * `undefined` until this node has completed a qualifying exchange with each of those replicas. If there are
 * no other replicas, the cutoff is infinite.
 */
export interface ReplicasCompared extends Omit<TombstoneTimes, 'arrivedAtMs'> {
  /** Before the store removes a tombstone based on these cutoffs, it must start rejecting hints older than this watermark. */
  readonly collectedMark: number;
}

/** Rejects with EngineError. */
export async function openExchangeLog(deps: ExchangeLogDependencies, graceMs: number): Promise<ExchangeLog> {
  const { store, layout } = deps;
  const stored = store.coverage();
  const isKnown = typeof stored === 'string';
  const coverage = isKnown ? (JSON.parse(stored) as Coverage) : firstCoverage(ownersOf(layout.map));
  const log = new ExchangeLog(deps, graceMs, await store.read(), coverage);
  // A release that stores only a digest doesn't keep the progress of vector clock compaction up to date.
  if (!isKnown) await store.putHistory(undefined);
  await log.followMap(isKnown || (stored !== undefined && equalBytes(stored, digestOf(layout.map))));
  return log;
}

/** The format is on disk, and must not change. */
function digestOf(map: ClusterMap): Uint8Array {
  return digest64(new TextEncoder().encode(map.number === 1 ? map.origin : encodeMap(map)));
}

export class ExchangeLog {
  /** Counts the exchanges that tombstone collection has relied on. */
  readonly counters: { reliedOn: number } = { reliedOn: 0 };
  /** The peers that are back on an earlier store, with its replica ID. repair/store-sync.ts notifies them, and calls `notified`. */
  readonly returnedStores: Map<NodeId, number> = new Map();
  readonly #deps: ExchangeLogDependencies;
  readonly #graceMs: number;
  /** The stores (see `storeOf`) that each peer has reported in its handshakes since this process started. */
  readonly #stores = new Map<NodeId, Set<number>>();
  /**
   * Every replica ID that each node has used, newest last. Once tombstone collection relies on an exchange with a node's store, all
   * of that node's earlier stores are permanently rejected.
   */
  readonly #knownStoreIds: Map<NodeId, readonly number[]>;
  readonly #fences: Map<number, Fence>;
  readonly #peers = new Map<OwnerClass, Map<NodeId, Peer>>();
  /** The number of times that replica placement has changed. */
  #layouts = 0;
  #coverage: Coverage;
  #bucketsSinceMs: ReadonlyMap<string, number> = new Map();
  #advancing: Promise<void> | undefined;

  /** Use `openExchangeLog`. */
  constructor(deps: ExchangeLogDependencies, graceMs: number, stored: StoredExchangeLog, coverage: Coverage) {
    this.#coverage = coverage;
    this.#deps = deps;
    this.#graceMs = graceMs;
    this.#fences = new Map(stored.fences);
    this.#knownStoreIds = new Map(stored.stores);
    for (const { peer: node, ownerClass, kept } of stored.comparisons) {
      const peer = this.#peer(ownerClass, node);
      peer.kept = kept;
      peer.latest = kept.maturing.at(-1) ?? kept.relied.at(-1);
    }
  }

  /** The latest timestamp in the log. The store's running time must be at least this value. */
  get latestMs(): number {
    let latestMs = 0;
    for (const { kept } of this.#all()) {
      for (const each of kept.maturing) latestMs = Math.max(latestMs, each.endedAtMs, each.ownMarkAtMs);
      for (const each of kept.relied) latestMs = Math.max(latestMs, each.reliedAtMs);
    }
    return latestMs;
  }

  /**
   * Yields the known watermarks of peers' stores. This node uses the watermarks to detect rollbacks, and also
   * records them in hints.
   */
  *knownMarks(): Iterable<KnownMark> {
    for (const { node, kept } of this.#all()) {
      for (const { process, peerMark } of [...kept.relied, ...kept.maturing]) {
        const { replicaId, generation } = process;
        yield { nodeId: node, replicaId, generation, mark: peerMark };
      }
    }
  }

  /** Records a successful exchange that covered all shared partitions of this owner class. */
  told(node: NodeId, ownerClass: OwnerClass, exchange: Omit<EndedExchange, 'endedAtMs'>): void {
    // Use the current time rather than the time of the last response, so that the exchange's age is never overestimated.
    const ended = { ...exchange, endedAtMs: this.#deps.runningMs() };
    const peer = this.#peer(ownerClass, node);
    this.#isStoreOf(node, ended.process.replicaId);
    peer.latest = ended;
    this.#keep(peer, withEnded(peer.kept, ended, this.#graceMs));
  }

  /** See `Coverage`. */
  get ownersSinceMs(): number {
    return this.#coverage.ownersSinceMs;
  }

  /** See `Coverage`. */
  get bucketsSinceMs(): ReadonlyMap<string, number> {
    return this.#bucketsSinceMs;
  }

  /** Must be called for each new cluster map before the node serves any request under it. */
  layoutChanged(): void {
    this.followMap(true).catch(this.#deps.onError);
  }

  /** Takes effect at once, and resolves when the result is durable. Rejects with EngineError. */
  followMap(areExchangesValid: boolean): Promise<void> {
    const { store, layout, runningMs } = this.#deps;
    // After a crash, the running time may be behind the log.
    const nowMs = Math.max(runningMs(), this.latestMs);
    const { coverage, keepsExchanges } = coverageAfter(this.#coverage, ownersOf(layout.map), nowMs);
    this.#coverage = coverage;
    this.#bucketsSinceMs = new Map(coverage.bucketsSinceMs);
    if (!keepsExchanges || !areExchangesValid) this.#ownersChanged();
    return store.putCoverage(JSON.stringify(coverage));
  }

  /** Discards all exchanges, and what they have proved. Keeps the fences and the known stores of current members. */
  #ownersChanged(): void {
    const { store, layout, onError } = this.#deps;
    this.#layouts++;
    for (const peer of this.#all()) {
      peer.latest = undefined;
      // A power failure must not keep the new coverage together with the old exchanges.
      this.#keep(peer, noExchanges, true);
    }
    store.putHistory(undefined).catch(onError);
    const members = new Set(layout.others.map(({ id }) => id));
    for (const byNode of [this.#stores, this.returnedStores])
      for (const node of byNode.keys()) if (!members.has(node)) byNode.delete(node);
  }

  /**
   * Checks the store in a peer's handshake. Returns a reason if the store must be rejected. Otherwise, discards any exchanges that
   * the store invalidates.
   */
  checkHandshake(node: NodeId, store: HandshakeStore): string | undefined {
    // Check a known store only against its own fence, not against the newest fence of all the node's stores. Comparing watermarks
    // across stores relies on the wall clock, and could reject a valid store.
    const isKnown = this.#knownStoreIds.get(node)?.includes(store.replicaId) === true;
    const ofNode = isKnown ? undefined : this.#fenceOf(node);
    if (isOutdated(store, (replicaId) => this.#fences.get(replicaId), ofNode)) {
      return (
        `the data on ${node} is older than deletions that this node has garbage-collected, so accepting it would bring ` +
        'deleted values back'
      );
    }
    const stores = this.#stores.get(node) ?? new Set();
    for (const id of [store.replicaId, store.formerReplicaId]) {
      // Record the former ID too, because the data directory still holds the hints that the store wrote under that ID.
      if (id !== 0 && stores.size < storesMax) this.#stores.set(node, stores.add(storeOf(id)));
    }
    this.#isStoreOf(node, store.replicaId);
    for (const peers of this.#peers.values()) {
      const peer = peers.get(node);
      if (peer === undefined) continue;
      if (peer.latest !== undefined && !stillHolds(peer.latest, store)) peer.latest = undefined;
      this.#keep(peer, stillValid(peer.kept, store));
    }
    return undefined;
  }

  /** Returns the fences for the stores of all other members. */
  fences(): readonly FencedStore[] {
    return this.#deps.layout.others.flatMap(({ id: node }) =>
      (this.#knownStoreIds.get(node) ?? []).flatMap((id) => {
        const fence = this.#fences.get(id);
        return fence === undefined ? [] : { node, ...fence };
      }),
    );
  }

  /** Adopts another node's fences, and resolves once they are durable. Rejects with EngineError. */
  async takeFences(reported: readonly FencedStore[]): Promise<void> {
    if (reported.length === 0) return;
    const stored: Promise<void>[] = [];
    for (const { id: node } of this.#deps.layout.others) {
      const fences = reported.filter((fence) => fence.node === node);
      const before = this.#knownStoreIds.get(node) ?? [];
      const ever = [...before];
      // If the order of a node's stores is unknown, assume that the ones this node has seen directly are the newest. The order
      // matters because older stores are permanently rejected.
      let place = 0;
      for (const { process, mark } of fences) {
        const { replicaId } = process;
        if (!ever.includes(replicaId)) ever.splice(place, 0, replicaId);
        place = ever.indexOf(replicaId) + 1;
        stored.push(this.#raiseFence(replicaId, { process, mark }));
      }
      if (ever.length === before.length) continue;
      this.#knownStoreIds.set(node, ever.slice(-storesMax));
      stored.push(this.#saveStores(node));
    }
    await Promise.all(stored);
  }

  /** Returns the combined cutoffs for the given replicas. */
  of(ownerClass: OwnerClass, otherReplicas: readonly NodeId[]): ReplicasCompared {
    const nowMs = this.#deps.runningMs();
    let confirmedBeforeMs: number | undefined = Number.POSITIVE_INFINITY;
    let collectableBeforeMs: number | undefined = Number.POSITIVE_INFINITY;
    let deletableBeforeMs: number | undefined = Number.POSITIVE_INFINITY;
    let collectedMark = 0;
    const peers = this.#peers.get(ownerClass);
    for (const replica of otherReplicas) {
      const peer = peers?.get(replica);
      const settled = peer && settledExchange(peer.kept, nowMs, this.#graceMs);
      confirmedBeforeMs = least(confirmedBeforeMs, peer?.latest?.startedAtMs);
      collectableBeforeMs = least(collectableBeforeMs, peer && collectableBefore(peer.kept));
      deletableBeforeMs = least(deletableBeforeMs, settled?.startedAtMs);
      collectedMark = Math.max(collectedMark, settled?.ownMark ?? 0);
    }
    return { confirmedBeforeMs, collectableBeforeMs, deletableBeforeMs, collectedMark };
  }

  /** Returns the replica IDs that the node has used, newest last. */
  storesOf(node: NodeId): readonly number[] {
    return this.#knownStoreIds.get(node) ?? [];
  }

  /** Returns the replica ID that the node used most recently, if known. */
  lastStoreOf(node: NodeId): number | undefined {
    return this.#knownStoreIds.get(node)?.at(-1);
  }

  /**
   * Whether the store may belong to a member that isn't in `otherReplicas`. When such a member accepts a write at consistency level
   * ANY, it assigns the dot itself and keeps the write as a hint. A client may therefore have used the context of a write that no
   * replica has seen yet (ADR 14).
   */
  mayBeElsewhere(replicaId: number, otherReplicas: readonly NodeId[]): boolean {
    let isReplica = false;
    for (const [node, stores] of this.#stores) {
      if (!stores.has(storeOf(replicaId))) continue;
      if (!otherReplicas.includes(node)) return true;
      isReplica = true;
    }
    // A store that no member uses is gone, and so are its hints. But the store may belong to a member that hasn't connected yet.
    return (
      !isReplica &&
      this.#deps.layout.others.some(({ id }) => !otherReplicas.includes(id) && !this.#stores.has(id))
    );
  }

  /** Whether a handshake since startup has shown that the store belongs to a member outside `otherReplicas`. */
  isElsewhere(replicaId: number, otherReplicas: readonly NodeId[]): boolean {
    for (const [node, stores] of this.#stores) {
      if (stores.has(storeOf(replicaId))) return !otherReplicas.includes(node);
    }
    return false;
  }

  /**
   * Persists the fences of exchanges whose grace period has passed, and then lets tombstone collection rely on those exchanges.
   * Never rejects: storage errors go to `onError`.
   */
  advance(): Promise<void> {
    this.#advancing ??= this.#advanceAll()
      .catch(this.#deps.onError)
      .finally(() => {
        this.#advancing = undefined;
      });
    return this.#advancing;
  }

  async #advanceAll(): Promise<void> {
    const { runningMs, identity, store } = this.#deps;
    const underWhich = this.#layouts;
    for (const peer of [...this.#all()]) {
      this.#keep(peer, withOwnMark(peer.kept, identity.storedMark, runningMs(), this.#graceMs));
      const mature = matureExchange(peer.kept, runningMs(), this.#graceMs);
      if (mature === undefined) continue;
      const { replicaId } = mature.process;
      // Raise the fences before any await. Otherwise a rolled-back store could connect during the await and invalidate the
      // exchange.
      const raised = [this.#raiseFence(replicaId, { process: mature.process, mark: mature.peerMark })];
      for (const gone of this.#storesBefore(peer.node, replicaId)) {
        raised.push(this.#raiseFence(gone, completeFence(gone)));
      }
      await Promise.all(raised);
      if (this.#layouts !== underWhich) return;
      const relied = relyOn(peer.kept, mature, runningMs(), this.#graceMs);
      await store.putExchanges(
        { peer: peer.node, ownerClass: peer.ownerClass, kept: relied },
        { sync: true },
      );
      if (this.#layouts !== underWhich) return;
      // More exchanges may have ended during the awaits.
      const late = peer.kept.maturing.filter((each) => each.startedAtMs > mature.startedAtMs);
      peer.kept = { maturing: late, relied: relied.relied };
      this.counters.reliedOn++;
    }
  }

  /** Durably stores the fence if it's stricter than the current one. */
  async #raiseFence(replicaId: number, raised: Fence): Promise<void> {
    const before = this.#fences.get(replicaId);
    const fence = stricterFence(before, raised);
    if (fence === before) return;
    this.#fences.set(replicaId, fence);
    await this.#deps.store.putFence(replicaId, fence);
  }

  /**
   * Returns the stores that the node used before `replicaId`. Tombstone collection relies on a store only once that store holds
   * everything that its predecessors held.
   */
  #storesBefore(node: NodeId, replicaId: number): readonly number[] {
    const ever = this.#knownStoreIds.get(node) ?? [];
    return ever.slice(0, Math.max(0, ever.lastIndexOf(replicaId)));
  }

  /** Records the store as the node's most recent one. */
  #isStoreOf(node: NodeId, replicaId: number): void {
    const ever = this.#knownStoreIds.get(node) ?? [];
    if (ever.at(-1) === replicaId) return;
    // A founding store precedes every other store of its node, even if this node has never met it.
    const isFounder = this.#deps.identity.foundingRecord?.founders.includes(replicaId) === true;
    if (ever.includes(replicaId) || (isFounder && ever.length > 0)) this.returnedStores.set(node, replicaId);
    else this.returnedStores.delete(node);
    const now = [...ever.filter((each) => each !== replicaId), replicaId].slice(-storesMax);
    this.#knownStoreIds.set(node, now);
    this.#saveStores(node).catch(this.#deps.onError);
  }

  /** Notes that the node has durably stored the notice about its returned store. */
  notified(node: NodeId, replicaId: number): void {
    if (this.returnedStores.get(node) !== replicaId) return;
    this.returnedStores.delete(node);
    this.#saveStores(node).catch(this.#deps.onError);
  }

  /** A returned store is saved as the oldest until it has been notified, so that this node recognizes it again after a restart. */
  #saveStores(node: NodeId): Promise<void> {
    const returned = this.returnedStores.get(node);
    const stores = this.storesOf(node).filter((id) => id !== returned);
    return this.#deps.store.putStores(node, returned === undefined ? stores : [returned, ...stores]);
  }

  #keep(peer: Peer, kept: PeerExchanges, sync = false): void {
    if (kept === peer.kept) return;
    peer.kept = kept;
    const { node, ownerClass } = peer;
    this.#deps.store.putExchanges({ peer: node, ownerClass, kept }, { sync }).catch(this.#deps.onError);
  }

  /** Returns the newest fence for any of the node's stores. */
  #fenceOf(node: NodeId): Fence | undefined {
    // `newestOpenFence` skips the node's earlier stores, which are permanently rejected.
    return newestOpenFence((this.#knownStoreIds.get(node) ?? []).map((id) => this.#fences.get(id)));
  }

  *#all(): Iterable<Peer> {
    for (const peers of this.#peers.values()) yield* peers.values();
  }

  #peer(ownerClass: OwnerClass, node: NodeId): Peer {
    let peers = this.#peers.get(ownerClass);
    if (peers === undefined) {
      peers = new Map();
      this.#peers.set(ownerClass, peers);
    }
    let peer = peers.get(node);
    if (peer === undefined) {
      peer = { node, ownerClass, kept: noExchanges, latest: undefined };
      peers.set(node, peer);
    }
    return peer;
  }
}

function least(one: number | undefined, other: number | undefined): number | undefined {
  return one === undefined || other === undefined ? undefined : Math.min(one, other);
}
