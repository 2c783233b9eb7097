/**
 * Tracks the keys written on this node since the start of the joint phase. Each new replica completes an exchange with this node in
 * that phase, so these are the only keys that it can lack in the cleanup phase. A full exchange during cleanup would find a
 * difference for every key that clients have written to the new replicas, and might never finish under load.
 */

import type { ClusterLayout } from '../../config/cluster-layout.ts';
import { mapKeyOf } from '../../core/bytes.ts';
import { type ClusterMap, membersOf } from '../../core/cluster-map/cluster-map.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import { hasSameOwners } from '../../core/layout/same-owners.ts';

type Change = Pick<ClusterMap, 'number' | 'present' | 'change'>;

export interface LateWritesDependencies {
  readonly layout: Pick<ClusterLayout, 'leavingPartitions'>;
  readonly exchanges: { lastStoreOf(node: NodeId): number | undefined };
}

interface Known {
  readonly leaving: ReadonlySet<PartitionId>;
  /** The members' replica IDs at the start of the joint phase. */
  readonly stores: ReadonlyMap<NodeId, number | undefined>;
  readonly names: Set<string>;
}

/** The maximum number of keys to track. With more keys than this, a full exchange is faster. */
const keysMax = 200_000;

export class LateWrites {
  readonly #deps: LateWritesDependencies;
  /** The tracked keys, or `undefined` if some writes weren't tracked. */
  #known: Known | undefined;

  constructor(dependencies: LateWritesDependencies) {
    this.#deps = dependencies;
  }

  /** Must be called for each new cluster map, before any request is served under it. */
  layoutChanged(map: Change, before: Change): void {
    if (map.change?.step === 'joint') {
      // Each new map in the joint phase restarts all exchanges, so tracking can start over.
      const { layout, exchanges } = this.#deps;
      const stores = new Map(membersOf(map).map(({ id }) => [id, exchanges.lastStoreOf(id)]));
      this.#known = { leaving: layout.leavingPartitions, stores, names: new Set() };
    } else if (!haveNewOwnersTakenOver(map, before)) this.forget();
  }

  /** Must be called for each record change. */
  changed(place: { readonly partition: PartitionId; readonly recordKey: Uint8Array }): void {
    if (this.#known?.leaving.has(place.partition) !== true) return;
    const { names } = this.#known;
    names.add(mapKeyOf(place.recordKey));
    if (names.size > keysMax) this.forget();
  }

  /** Discards the tracked keys, which forces a full exchange. */
  forget(): void {
    this.#known = undefined;
  }

  /**
   * Returns a superset of the keys that a member may lack. Returns `undefined` if those keys are unknown, for
   * example because this node has restarted or the member has a new disk.
   */
  keysFor(member: NodeId): readonly Uint8Array[] | undefined {
    if (this.#known === undefined) return undefined;
    const { stores, names } = this.#known;
    const store = this.#deps.exchanges.lastStoreOf(member);
    if (store === undefined || store !== stores.get(member)) return undefined;
    return [...names].map((name) => Buffer.from(name, 'latin1'));
  }
}

/**
 * Whether `map` moves the change from the joint phase to cleanup. False if the change was aborted or this
 * node skipped a map.
 */
function haveNewOwnersTakenOver(map: Change, before: Change): boolean {
  const isNext = map.number === before.number + 1;
  if (!isNext || map.change?.step !== 'cleanup' || before.change?.step !== 'joint') return false;
  const settled = ({ present }: Change): Omit<Change, 'number'> => ({ present, change: undefined });
  return !hasSameOwners(settled(map), settled(before));
}
