/**
 * Decides the state of each partition of this store (core/partition-state.ts). store-sync.ts gathers the facts.
 *
 * The stores that founded the cluster are complete from the start. Any other store, and one that has returned, may lack writes that a
 * *predecessor*, another store of its node, acknowledged. Its partitions become complete when it has synced them with every other
 * replica, or when the members confirm that there was no predecessor.
 *
 * A region's quorum must work during a cut, so it waits only for that region's replicas. If the store started without records, a
 * partition that spans regions is empty until `RegionProofs.isSynced`, because its whole region may have lost its disks.
 */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import { quorumOf } from '../core/consistency-level.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import { isOneMachine } from '../core/layout/machines.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import { regionsOf } from '../core/layout/regions.ts';
import { hasSameOwners } from '../core/layout/same-owners.ts';
import { partitionOf, tokenOf } from '../core/layout/token.ts';
import { isReliable, type PartitionState, type PartitionStates } from '../core/partition-state.ts';
import type { ExchangeStore } from '../storage/stores/exchange-store.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';
import type { ReplicaTrees } from './anti-entropy/replica-trees.ts';
import type { RegionProofs } from './regions/region-proofs.ts';

export interface StoreStateDependencies {
  readonly layout: ClusterLayout;
  readonly identity: Pick<IdentityStore, 'replicaId' | 'isFounder' | 'foundingRecord'>;
  readonly saved: Pick<ExchangeStore, 'syncState' | 'putSyncState' | 'completeStore' | 'putCompleteStore'>;
  readonly trees: Pick<ReplicaTrees, 'sharedPartitions'>;
  readonly proofs: Pick<RegionProofs, 'clear' | 'isSynced'>;
  /** Called with background storage errors. */
  readonly onError: (error: unknown) => void;
}

export interface StoreStateOptions {
  /** Whether the store had no records when it was opened. */
  readonly wasEmpty: boolean;
  /** `anti_entropy.sync_empty_store`. Without it, no partition is worse than provisional. */
  readonly isEnforced: boolean;
}

/** What another member knows about this node's past. */
export interface MemberReport {
  readonly mapVersion: number;
  readonly knowsPredecessor: boolean;
  /** Whether the member's own store is complete. Otherwise, it may have forgotten whom its node has met. */
  readonly isComplete: boolean;
  /** Members that it has never met. */
  readonly unmet: readonly string[];
}

/** Saved instead of a replica ID while a store with a predecessor is rebuilding, because the peer that knows may be down at a restart. */
const predecessorMarker = 1;

export class StoreState implements PartitionStates {
  readonly #deps: StoreStateDependencies;
  readonly #options: StoreStateOptions;
  #isComplete: boolean;
  /** `denied` means that a member knows of none. */
  #predecessor: 'unknown' | 'denied' | 'known' = 'unknown';
  readonly #reports = new Map<NodeId, MemberReport>();
  /** The successful exchanges under the current placement, by owner class and peer. */
  readonly #exchanges = new Set<string>();
  /** It stays `undefined` until the members span regions. */
  #regionSync: 'syncing' | 'synced' | undefined;
  #emptyClasses: ReadonlySet<OwnerClass> = new Set();
  #saved: Promise<void> = Promise.resolve();

  /** Throws EngineError. */
  constructor(dependencies: StoreStateDependencies, options: StoreStateOptions) {
    const { layout, identity, saved } = dependencies;
    this.#deps = dependencies;
    this.#options = options;
    const marker = saved.completeStore();
    this.#isComplete = marker === identity.replicaId || (identity.isFounder && !marker);
    // Writes reach the disk in order, so this one is stored before the first watermark.
    if (marker === undefined)
      this.#save(this.#isComplete && !this.#mayChangeCluster ? identity.replicaId : 0);
    // A copy finds the replica ID of its original here.
    else if (marker !== 0 && !this.#isComplete) this.#predecessor = 'known';
    layout.onChange((map, before) => {
      if (!hasSameOwners(map, before)) this.#exchanges.clear();
      this.#updateRegionSync();
    });
    this.#updateRegionSync();
  }

  of(ownerClass: OwnerClass, partition: PartitionId): PartitionState {
    const { isEnforced } = this.#options;
    if (isEnforced && this.#emptyClasses.has(ownerClass)) return 'empty';
    if (this.#isComplete) return 'complete';
    const { layout } = this.#deps;
    const others = layout.ownersOf(ownerClass, partition).replicas.filter((node) => node !== layout.self.id);
    const unsynced = others.filter((node) => !this.#exchanges.has(`${ownerClass} ${node}`));
    if (unsynced.length === 0) return 'complete';
    const awaited = unsynced.filter(
      (node) => this.#predecessor !== 'denied' || this.#mayKnowPredecessor(node),
    );
    if (!isEnforced || awaited.length === 0) return 'provisional';
    return awaited.some((node) => layout.regionOf(node) === layout.region) ? 'rebuilding' : 'regional';
  }

  ofKey(recordKey: Uint8Array): PartitionState {
    if (this.#isSettled) return 'complete';
    const { layout } = this.#deps;
    const ownerClass = layout.ownerClassOf(bucketNameOf(recordKey));
    if (ownerClass === undefined) return 'complete';
    return this.of(ownerClass, partitionOf(tokenOf(layout.hash64, recordKey), layout.partitions));
  }

  worstOf(ownerClass: OwnerClass, partitions: readonly PartitionId[]): PartitionState {
    let worst: PartitionState = 'complete';
    for (const partition of this.#isSettled ? [] : partitions) {
      const state = this.of(ownerClass, partition);
      if (!isReliable(state, true)) return state;
      if (state !== 'complete' && worst !== 'regional') worst = state;
    }
    return worst;
  }

  /** Returns the worst state among the partitions that this node shares with the peer. */
  sharedWith(peer: NodeId, ownerClass: OwnerClass): PartitionState {
    return this.worstOf(ownerClass, this.#deps.trees.sharedPartitions(peer, ownerClass, 'owned'));
  }

  /** True if the store lacks nothing that a predecessor had, including its cluster map. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** True if this process has learned that its node has used another store. */
  get hasPredecessor(): boolean {
    return this.#predecessor === 'known';
  }

  /** While this is true, an exchange with this store doesn't bound the replication lag behind its region. */
  get isJoiningRegions(): boolean {
    return this.#regionSync === 'syncing';
  }

  /** The multi-region classes that this store has not synced yet. */
  get emptyClasses(): ReadonlySet<OwnerClass> {
    return this.#emptyClasses;
  }

  /**
   * Returns the members that the health checks wait for. A member that is down counts only if reads need it, so that an outage of
   * another region doesn't keep this node unhealthy.
   */
  awaitedPeers(isUp: (peer: NodeId) => boolean): readonly NodeId[] {
    if (this.#isComplete || !this.#options.isEnforced) return [];
    const blocksReads = (peer: NodeId): boolean =>
      this.#unsyncedClasses(peer).some((ownerClass) => this.sharedWith(peer, ownerClass) === 'rebuilding');
    return this.#deps.layout.others
      .map(({ id }) => id)
      .filter((peer) => (isUp(peer) ? !this.#hasCaughtUpWith(peer) : blocksReads(peer)));
  }

  needsExchange(peer: NodeId): boolean {
    return !this.#isComplete && this.#predecessor === 'known' && this.#unsyncedClasses(peer).length > 0;
  }

  reported(peer: NodeId, report: MemberReport): void {
    this.#reports.set(peer, report);
    if (this.#predecessor === 'known') this.update();
    else if (report.knowsPredecessor) this.#startRebuild();
    else {
      // A cluster without a founding record may have no complete store, so its stores have to vouch for each other.
      if (report.isComplete || this.#deps.identity.foundingRecord === undefined) this.#predecessor = 'denied';
      this.update();
    }
  }

  /** Notes that a peer has seen this node use another store since it last used the store `replicaId`. */
  returned(replicaId: number): void {
    if (replicaId === this.#deps.identity.replicaId && this.#predecessor !== 'known') this.#startRebuild();
  }

  /** Resolves once a restart can't undo what `returned` has done. Rejects with EngineError. */
  get saved(): Promise<void> {
    return this.#saved;
  }

  /** Records a successful exchange of all shared partitions under the current map. Its records must be on disk, where scans read. */
  synced(peer: NodeId, ownerClass: OwnerClass): void {
    if (!this.#isComplete) this.#exchanges.add(`${ownerClass} ${peer}`);
    this.#updateRegionSync();
    this.update();
  }

  /** Checks whether the store has become complete. */
  update(): void {
    const { layout, identity } = this.#deps;
    if (this.#isComplete) return;
    if (!layout.others.every(({ id }) => this.#hasCaughtUpWith(id) || this.#hasNeverRun(id))) return;
    this.#isComplete = true;
    this.#save(this.#mayChangeCluster ? 0 : identity.replicaId);
  }

  get mayJoinRegions(): boolean {
    const { layout, identity } = this.#deps;
    // Without a founding record, map 1 may come from an outdated configuration file, under which there is nothing to sync.
    const isMapInDoubt = identity.foundingRecord === undefined && layout.version === 1 && !this.#isComplete;
    return this.#emptyClasses.size === 0 && !(isMapInDoubt && this.#spanningClasses().length === 0);
  }

  /** The caller must first check `mayJoinRegions`. Rejects with EngineError. */
  joinedRegions(): Promise<void> {
    this.#regionSync = 'synced';
    return this.#deps.saved.putSyncState('synced');
  }

  /** An empty machine that runs alone may still enter another cluster, in which its stores aren't complete. */
  get #mayChangeCluster(): boolean {
    const { layout } = this.#deps;
    return this.#options.wasEmpty && layout.version === 1 && isOneMachine(layout.members);
  }

  get #isSettled(): boolean {
    return this.#isComplete && this.#emptyClasses.size === 0;
  }

  #startRebuild(): void {
    this.#isComplete = false;
    this.#predecessor = 'known';
    this.#save(predecessorMarker);
    this.update();
  }

  #save(marker: number): void {
    this.#saved = this.#deps.saved.putCompleteStore(marker);
    this.#saved.catch(this.#deps.onError);
  }

  #hasCaughtUpWith(peer: NodeId): boolean {
    // Under an outdated map, the store may seem to have nothing to sync.
    const mapVersion = this.#reports.get(peer)?.mapVersion ?? Number.POSITIVE_INFINITY;
    return mapVersion <= this.#deps.layout.version && !this.needsExchange(peer);
  }

  /** One member's denial isn't enough, because it may have been down for as long as a predecessor ran. A lost member never reports. */
  #mayKnowPredecessor(member: NodeId): boolean {
    const isLost = this.#deps.layout.map.change?.without?.includes(member) === true;
    return !this.#reports.has(member) && !isLost && !this.#hasNeverRun(member);
  }

  /**
   * A member serves nothing until another one has let it into the cluster. That is ruled out only when every member that has run has
   * reported, and no founder has forgotten whom it has met.
   */
  #hasNeverRun(member: NodeId): boolean {
    const { layout, identity } = this.#deps;
    const reports = [...this.#reports.values()];
    const isUnmet = (id: NodeId): boolean => reports.every(({ unmet }) => unmet.includes(id));
    const isAccountedFor = (id: NodeId): boolean =>
      identity.foundingRecord?.voters?.some(({ node }) => node === id)
        ? this.#reports.get(id)?.isComplete === true
        : id === layout.self.id || this.#reports.has(id) || isUnmet(id);
    return (
      this.#predecessor === 'denied' &&
      1 + reports.length >= quorumOf(layout.members.length) &&
      isUnmet(member) &&
      layout.members.every(({ id }) => isAccountedFor(id))
    );
  }

  #unsyncedClasses(peer: NodeId): readonly OwnerClass[] {
    const { layout, trees } = this.#deps;
    return layout.classNumbers.filter(
      (ownerClass) =>
        !this.#exchanges.has(`${ownerClass} ${peer}`) &&
        trees.sharedPartitions(peer, ownerClass, 'owned').length > 0,
    );
  }

  #updateRegionSync(): void {
    const { layout, proofs, saved } = this.#deps;
    if (this.#regionSync === undefined && regionsOf(layout.members).length > 1)
      this.#regionSync = saved.syncState() ?? this.#firstRegionSync();
    if (this.#regionSync === 'syncing')
      this.#emptyClasses = new Set(this.#spanningClasses().filter((each) => !proofs.isSynced(each)));
  }

  #firstRegionSync(): 'syncing' | 'synced' {
    const { identity, proofs, saved, onError } = this.#deps;
    // A store that was running when the second region was added gets here before any bucket spans regions. Any other store may have
    // run with an outdated configuration, under which neither it nor its empty peers knew that they had to sync.
    const isOutdated = this.#spanningClasses().length > 0;
    if (isOutdated) proofs.clear();
    const hasEverything = identity.isFounder && identity.foundingRecord?.isLoneRegion !== true;
    const state = !hasEverything && (this.#options.wasEmpty || isOutdated) ? 'syncing' : 'synced';
    // Writes reach the disk in order, so the state is stored before any record that arrives under this map.
    saved.putSyncState(state).catch(onError);
    return state;
  }

  /** Returns the owner classes of the buckets that span regions. Linearizable buckets follow the voting rule instead. */
  #spanningClasses(): readonly OwnerClass[] {
    const { layout } = this.#deps;
    const spanning = [...layout.buckets.values()].filter(
      ({ copies = {}, conflictPolicy }) =>
        conflictPolicy !== 'linearizable' && Object.keys(copies).length > 1,
    );
    return [...new Set(spanning.flatMap(({ name }) => layout.ownerClassOf(name) ?? []))];
  }
}
