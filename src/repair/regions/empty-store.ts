/**
 * Keeps a store that started empty from serving reads of multi-region buckets until it has synced. Otherwise,
 * a region that restarts with empty disks would report every key as absent at local levels. The stores of a
 * new cluster are indistinguishable from wiped stores, so they must sync too.
 *
 * The sync state is stored on disk, because a store that restarts in the middle of the sync is no longer
 * empty. This class does nothing and stores nothing unless the members span at least two regions.
 */

import type { ClusterLayout } from '../../config/cluster-layout.ts';
import type { NodeId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { regionsOf } from '../../core/layout/regions.ts';
import type { ExchangeStore } from '../../storage/stores/exchange-store.ts';
import { unproven } from '../core/region-proofs.ts';
import type { RegionProofs } from './region-proofs.ts';

export interface EmptyStoreDependencies {
  readonly layout: Pick<ClusterLayout, 'self' | 'members' | 'buckets' | 'ownerClassOf' | 'onChange'>;
  readonly proofs: Pick<RegionProofs, 'of' | 'clear' | 'isSynced' | 'replicaSets'>;
  readonly states: Pick<ExchangeStore, 'syncState' | 'putSyncState'>;
  /** Called with background storage errors. */
  readonly onError: (error: unknown) => void;
}

export class EmptyStore {
  readonly #deps: EmptyStoreDependencies;
  readonly #isEnforced: boolean;
  #wasEmpty = false;
  #isSynced = false;
  #isSyncing = false;
  #unsynced: ReadonlySet<OwnerClass> = new Set();

  /** `isEnforced` is `anti_entropy.sync_empty_store`. */
  constructor(deps: EmptyStoreDependencies, isEnforced: boolean) {
    this.#deps = deps;
    this.#isEnforced = isEnforced;
    deps.layout.onChange(() => this.update());
  }

  /** Must be called before the node connects to its peers. Throws EngineError. */
  open({ isEmpty }: { readonly isEmpty: boolean }): void {
    this.#wasEmpty = isEmpty;
    this.update();
  }

  /**
   * True while this store is syncing. During that time, an exchange with this store doesn't bound the
   * replication lag behind its region.
   */
  get isSyncing(): boolean {
    return this.#isSyncing;
  }

  /** The multi-region classes that this store has not synced yet. */
  get unsynced(): ReadonlySet<OwnerClass> {
    return this.#unsynced;
  }

  /** The reason that this node isn't ready, if it rejects any reads. */
  get unreadyReason(): string | undefined {
    if (this.#unsynced.size === 0 || !this.#isEnforced) return undefined;
    const missing = [...this.#unsynced].flatMap((ownerClass) =>
      this.peersOf(ownerClass).filter((peer) => !this.#deps.proofs.of(ownerClass).has(peer)),
    );
    return `the store started empty and has not synced with ${[...new Set(missing)].sort().join(', ')} yet`;
  }

  rejects(ownerClass: OwnerClass): boolean {
    return this.#isEnforced && this.#unsynced.has(ownerClass);
  }

  readonly rejectsKey = (recordKey: Uint8Array): boolean => {
    if (this.#unsynced.size === 0) return false;
    const ownerClass = this.#deps.layout.ownerClassOf(bucketNameOf(recordKey));
    return ownerClass !== undefined && this.rejects(ownerClass);
  };

  /** Returns the other replicas of this node's partitions in the class. */
  peersOf(ownerClass: OwnerClass): readonly NodeId[] {
    const { layout, proofs } = this.#deps;
    const replicas = proofs.replicaSets(ownerClass).flatMap((each) => [...each.values()].flat());
    return [...new Set(replicas)].filter((node) => node !== layout.self.id);
  }

  /** Whether this store still needs an exchange with the peer for this owner class. */
  needs(peer: NodeId, ownerClass: OwnerClass): boolean {
    return (
      this.#unsynced.has(ownerClass) && (this.#deps.proofs.of(ownerClass).get(peer) ?? unproven) === unproven
    );
  }

  /** Updates the sync state. Must be called whenever an exchange is added to `RegionProofs`. */
  update(): void {
    if (this.#isSynced) return;
    const { layout, proofs, states, onError } = this.#deps;
    if (!this.#isSyncing) {
      if (regionsOf(layout.members).length < 2) return;
      const state = states.syncState();
      // If a store was running when the second region was added, it saved its sync state before any bucket
      // spanned regions. A store without a saved state may have been running with an outdated configuration.
      // Under that configuration, neither the store nor its empty peers knew that they had to sync.
      const isOutdated = state === undefined && this.#sharedClasses().length > 0;
      if (isOutdated) proofs.clear();
      this.#isSynced = state === undefined ? !this.#wasEmpty && !isOutdated : state === 'synced';
      this.#isSyncing = !this.#isSynced;
      // Writes reach the disk in order, so the state is stored before any record that arrives under this map.
      if (state === undefined) states.putSyncState(this.#isSynced ? 'synced' : 'syncing').catch(onError);
      if (this.#isSynced) return;
    }
    this.#unsynced = new Set(this.#sharedClasses().filter((ownerClass) => !proofs.isSynced(ownerClass)));
  }

  /** Returns the owner classes of the non-linearizable buckets that span regions. */
  #sharedClasses(): readonly OwnerClass[] {
    const { layout } = this.#deps;
    // Linearizable buckets have their own rules for empty stores (core/cluster-map/voting-stores.ts).
    const shared = [...layout.buckets.values()].filter(
      ({ copies = {}, conflictPolicy }) =>
        conflictPolicy !== 'linearizable' && Object.keys(copies).length > 1,
    );
    return [...new Set(shared.flatMap(({ name }) => layout.ownerClassOf(name) ?? []))];
  }

  /**
   * Ends the sync permanently. The caller must first check that every class is synced and that the current
   * map is recent. Rejects with EngineError.
   */
  finish(): Promise<void> {
    this.#isSynced = true;
    this.#isSyncing = false;
    return this.#deps.states.putSyncState('synced');
  }
}
