/**
 * The log of comparisons that ended well, as collection of tombstones asks it: what has arrived here before which moment is
 * known to be at every other home, and what of that has been so for long enough. Kept through restarts, because what a
 * comparison told stays true as long as the peer's store is no earlier state of itself; `greeted` is told of every greeting
 * and forgets what is not. The rules are core/repair/peer-comparisons.ts and store-fence.ts.
 *
 * Whoever tells of a comparison vouches for four things:
 * - `startedAtMs` is `TombstonePolicy.exchangeStart()` of a moment before the first hash was read: what had arrived by then is
 *   not on its way to the disk any more, so that a listing shows it;
 * - every key that differed was made equal on both sides; one that is damaged on either was not, and then it has not ended well;
 * - one and the same process of the peer answered from the first question to the end;
 * - the peer brought all it held to stable storage before it stored, and told, `peerMark`.
 */

import { type ClusterMap, encodeMap } from '../../core/cluster-map/cluster-map.ts';
import { type NodeId, storeOf } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import type { HandshakeStore } from '../../core/membership/store-process.ts';
import {
  collectableBefore,
  type EndedExchange,
  matureExchange,
  noExchanges,
  type PeerExchanges,
  relyOn,
  settledExchange,
  stillHolds,
  stillValid,
  withEnded,
  withOwnMark,
} from '../../core/repair/peer-exchanges.ts';
import {
  completeFence,
  type Fence,
  type FencedStore,
  isOutdated,
  newestOpenFence,
  stricterFence,
} from '../../core/repair/store-fence.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import type { ExchangeStore, StoredExchangeLog } from '../../storage/stores/exchange-store.ts';
import type { IdentityStore } from '../../storage/stores/identity-store.ts';

export interface ExchangeLogDependencies {
  readonly store: ExchangeStore;
  /** Running time of this node's store. */
  readonly runningMs: () => number;
  readonly identity: Pick<IdentityStore, 'storedMark'>;
  readonly layout: Pick<ClusterLayout, 'map' | 'others'>;
  /** Called with background errors of the store. The store's own listeners stop the node. */
  readonly onError: (error: unknown) => void;
}

/** The most ids that are remembered of one node. Beyond that, what the node holds counts as unknown. */
const storesMax = 1_024;

interface Peer {
  readonly node: NodeId;
  readonly ownerClass: OwnerClass;
  kept: PeerExchanges;
  /** The last comparison that ended well, of all replications. */
  latest: EndedExchange | undefined;
}

/**
 * What is known of all other homes of a partition together. `undefined`: nothing is known about one of them. Infinity: there are
 * no others.
 */
export interface ReplicasCompared {
  /** Everything that arrived before this time is at every other home. */
  readonly confirmedBeforeMs: number | undefined;
  /** The same, and it has been there for a grace, and the fences stand. */
  readonly collectableBeforeMs: number | undefined;
  /** The same, and the others have had time to find that out. */
  readonly deletableBeforeMs: number | undefined;
  /** Before anything is deleted on this basis, hints from before this mark of this node's store must be refused. */
  readonly collectedMark: number;
}

/** Opens the log. Rejects with EngineError. */
export async function openExchangeLog(deps: ExchangeLogDependencies, graceMs: number): Promise<ExchangeLog> {
  // Earlier exchanges covered neither a bucket that has since been recreated nor a node that has since become a replica.
  await deps.store.keepUnder(rulesOf(deps.layout.map));
  return new ExchangeLog(deps, graceMs, await deps.store.read());
}

/** Identifies the map under which exchanges ran. The digest is stored on disk, so it must never change for map 1. */
function rulesOf(map: ClusterMap): Uint8Array {
  return digest64(new TextEncoder().encode(map.number === 1 ? map.origin : encodeMap(map)));
}

export class ExchangeLog {
  /** Counts the exchanges on which garbage collection has come to rely. */
  readonly counters: { reliedOn: number } = { reliedOn: 0 };
  readonly #deps: ExchangeLogDependencies;
  readonly #graceMs: number;
  /** The stores (`storeOf`) of other nodes that have greeted since this process started. */
  readonly #stores = new Map<NodeId, Set<number>>();
  /**
   * All ids under which each node has ever come, the newest last. When a later store is relied on, the earlier ones are fenced
   * completely.
   */
  readonly #everStores: Map<NodeId, readonly number[]>;
  readonly #fences: Map<number, Fence>;
  readonly #peers = new Map<OwnerClass, Map<NodeId, Peer>>();
  /** Counts the changes of the cluster map. */
  #layouts = 0;
  #advancing: Promise<void> | undefined;

  /** Use `openExchangeLog`. */
  constructor(deps: ExchangeLogDependencies, graceMs: number, stored: StoredExchangeLog) {
    this.#deps = deps;
    this.#graceMs = graceMs;
    this.#fences = new Map(stored.fences);
    this.#everStores = new Map(stored.stores);
    for (const { peer: node, ownerClass, kept } of stored.comparisons) {
      const peer = this.#peer(ownerClass, node);
      peer.kept = kept;
      peer.latest = kept.maturing.at(-1) ?? kept.relied.at(-1);
    }
  }

  /** The greatest running time that anything stored here mentions. The store's own running time cannot be earlier. */
  get latestMs(): number {
    let latestMs = 0;
    for (const { kept } of this.#all()) {
      for (const each of kept.maturing) latestMs = Math.max(latestMs, each.endedAtMs, each.ownMarkAtMs);
      for (const each of kept.relied) latestMs = Math.max(latestMs, each.reliedAtMs);
    }
    return latestMs;
  }

  /**
   * The marks that stores of peers are known to have held. They show whether a store was put back to an earlier state, and are
   * noted in hints.
   */
  *knownMarks(): Iterable<{
    readonly nodeId: NodeId;
    readonly replicaId: number;
    readonly generation: number;
    readonly mark: number;
  }> {
    for (const { node, kept } of this.#all()) {
      for (const { process, peerMark } of [...kept.relied, ...kept.maturing]) {
        const { replicaId, generation } = process;
        yield { nodeId: node, replicaId, generation, mark: peerMark };
      }
    }
  }

  /** A comparison with a peer over everything that is shared under this replication has just ended well. */
  told(node: NodeId, ownerClass: OwnerClass, exchange: Omit<EndedExchange, 'endedAtMs'>): void {
    // The present time, and not the time of the last answer, because what counts is a lower bound of its age.
    const ended = { ...exchange, endedAtMs: this.#deps.runningMs() };
    const peer = this.#peer(ownerClass, node);
    this.#isStoreOf(node, ended.process.replicaId);
    peer.latest = ended;
    this.#keep(peer, withEnded(peer.kept, ended, this.#graceMs));
  }

  /**
   * Forgets all comparisons, because keys have other owners now. Fences stay, and so does what is known of stores, except those
   * of nodes that are no longer members.
   */
  ownersChanged(): void {
    const { store, layout, onError } = this.#deps;
    this.#layouts++;
    for (const peer of this.#all()) {
      peer.latest = undefined;
      this.#keep(peer, noExchanges);
    }
    store.putRules(rulesOf(layout.map)).catch(onError);
    const members = new Set(layout.others.map(({ id }) => id));
    for (const node of this.#stores.keys()) if (!members.has(node)) this.#stores.delete(node);
  }

  /**
   * A peer greets, or answers a greeting, with this store. Returns why nodes must not talk to it, or `undefined`. Also forgets
   * the comparisons that do not apply to this store.
   */
  greeted(node: NodeId, store: HandshakeStore): string | undefined {
    // For a store that has come before, the facts are known exactly. It must not be accused by a mark, which follows a wall clock.
    const isKnown = this.#everStores.get(node)?.includes(store.replicaId) === true;
    const ofNode = isKnown ? undefined : this.#fenceOf(node);
    if (isOutdated(store, (replicaId) => this.#fences.get(replicaId), ofNode)) {
      return (
        `the data of ${node} are older than deletions that this node has since forgotten: listened to, it would bring ` +
        'deleted values back'
      );
    }
    const stores = this.#stores.get(node) ?? new Set();
    for (const id of [store.replicaId, store.formerReplicaId]) {
      // The hints that a store made under its former id came with its directory.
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

  /** The fences around the stores of all other members. */
  fences(): readonly FencedStore[] {
    return this.#deps.layout.others.flatMap(({ id: node }) =>
      (this.#everStores.get(node) ?? []).flatMap((id) => {
        const fence = this.#fences.get(id);
        return fence === undefined ? [] : { node, ...fence };
      }),
    );
  }

  /** Refuses the stores that another node refuses. Resolves when that would survive a crash. Rejects with EngineError. */
  async takeFences(told: readonly FencedStore[]): Promise<void> {
    const stored: Promise<void>[] = [];
    for (const { id: node } of this.#deps.layout.others) {
      const fences = told.filter((fence) => fence.node === node);
      const before = this.#everStores.get(node) ?? [];
      const ever = [...before];
      // If the order is not known, stores that came to this node itself count as the later ones, and those before them are fenced
      // completely.
      let place = 0;
      for (const { process, mark } of fences) {
        const { replicaId } = process;
        if (!ever.includes(replicaId)) ever.splice(place, 0, replicaId);
        place = ever.indexOf(replicaId) + 1;
        stored.push(this.#raiseFence(replicaId, { process, mark }));
      }
      if (ever.length === before.length) continue;
      this.#everStores.set(node, ever.slice(-storesMax));
      stored.push(this.#deps.store.putStores(node, ever.slice(-storesMax)));
    }
    await Promise.all(stored);
  }

  /** What is known of these other homes together. */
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

  /** The replica id under which the node came last. `undefined`: not known. */
  lastStoreOf(node: NodeId): number | undefined {
    return this.#everStores.get(node)?.at(-1);
  }

  /**
   * Whether the store of this replica may belong to a member that is none of these homes. Such a store makes its own dots for
   * writes at ANY. It may keep a write that nobody else has seen, while clients have already passed its context on (ADR 14).
   */
  mayBeElsewhere(replicaId: number, otherReplicas: readonly NodeId[]): boolean {
    let isReplica = false;
    for (const [node, stores] of this.#stores) {
      if (!stores.has(storeOf(replicaId))) continue;
      if (!otherReplicas.includes(node)) return true;
      isReplica = true;
    }
    // The store of an id that nobody uses any more is gone, with its hints. But some node may not have greeted yet.
    return (
      !isReplica &&
      this.#deps.layout.others.some(({ id }) => !otherReplicas.includes(id) && !this.#stores.has(id))
    );
  }

  /**
   * Whether the store of this replica certainly belongs to a member that is none of these homes and that has greeted since this
   * process started.
   */
  isElsewhere(replicaId: number, otherReplicas: readonly NodeId[]): boolean {
    for (const [node, stores] of this.#stores) {
      if (stores.has(storeOf(replicaId))) return !otherReplicas.includes(node);
    }
    return false;
  }

  /**
   * Begins to rely on comparisons that are old enough, after their fences stand. Never rejects: a store that fails tells its own
   * listeners.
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
      // The fences stand before anything is awaited. A store that they refuse cannot make the comparison untrue meanwhile.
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
      // Other comparisons may have ended meanwhile.
      const late = peer.kept.maturing.filter((each) => each.startedAtMs > mature.startedAtMs);
      peer.kept = { maturing: late, relied: relied.relied };
      this.counters.reliedOn++;
    }
  }

  /** Resolves when the fence is on stable storage, if it is stricter than the present one. */
  async #raiseFence(replicaId: number, raised: Fence): Promise<void> {
    const before = this.#fences.get(replicaId);
    const fence = stricterFence(before, raised);
    if (fence === before) return;
    this.#fences.set(replicaId, fence);
    await this.#deps.store.putFence(replicaId, fence);
  }

  /** The stores that the node had before this one. A later store holds what this one held, or it could not be relied on. */
  #storesBefore(node: NodeId, replicaId: number): readonly number[] {
    const ever = this.#everStores.get(node) ?? [];
    return ever.slice(0, Math.max(0, ever.lastIndexOf(replicaId)));
  }

  /** Notes that the node has come with this store, or has come back with it. */
  #isStoreOf(node: NodeId, replicaId: number): void {
    const ever = this.#everStores.get(node) ?? [];
    if (ever.at(-1) === replicaId) return;
    const now = [...ever.filter((each) => each !== replicaId), replicaId].slice(-storesMax);
    this.#everStores.set(node, now);
    this.#deps.store.putStores(node, now).catch(this.#deps.onError);
  }

  #keep(peer: Peer, kept: PeerExchanges): void {
    if (kept === peer.kept) return;
    peer.kept = kept;
    const { node, ownerClass } = peer;
    this.#deps.store
      .putExchanges({ peer: node, ownerClass, kept }, { sync: false })
      .catch(this.#deps.onError);
  }

  /** The newest fence of any store of the node. */
  #fenceOf(node: NodeId): Fence | undefined {
    // The stores that came before it are fenced completely.
    return newestOpenFence((this.#everStores.get(node) ?? []).map((id) => this.#fences.get(id)));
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
