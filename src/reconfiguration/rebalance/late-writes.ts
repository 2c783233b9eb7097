/**
 * Remembers the records that this node has stored while old and new owners decided together. When it hands its partitions over
 * afterwards, the new owners can lack nothing else, because each of them has compared itself with this node under that map.
 * Comparing everything again would find every key that clients have written since, and would hardly end under load.
 */

import { mapKeyOf } from '../../core/bytes.ts';
import { type ClusterMap, membersOf } from '../../core/cluster-map/cluster-map.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import { hasSameOwners } from '../../core/layout/same-owners.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';

type Change = Pick<ClusterMap, 'number' | 'present' | 'change'>;

export interface LateWritesDependencies {
  readonly layout: Pick<ClusterLayout, 'leavingPartitions'>;
  /** See `ExchangeLog`. */
  readonly exchanges: { lastStoreOf(node: NodeId): number | undefined };
}

interface Known {
  readonly leaving: ReadonlySet<PartitionId>;
  /** The stores that the members had at that time. */
  readonly stores: ReadonlyMap<NodeId, number | undefined>;
  readonly names: Set<string>;
}

/** If there are more keys, a full comparison is faster. */
const keysMax = 200_000;

export class LateWrites {
  readonly #deps: LateWritesDependencies;
  /** `undefined`: some of the keys are not known. */
  #known: Known | undefined;

  constructor(dependencies: LateWritesDependencies) {
    this.#deps = dependencies;
  }

  /** Follows each new cluster map before anything is served by it. */
  layoutChanged(map: Change, before: Change): void {
    if (map.change?.step === 'both') {
      // Each such map begins all comparisons again.
      const { layout, exchanges } = this.#deps;
      const stores = new Map(membersOf(map).map(({ id }) => [id, exchanges.lastStoreOf(id)]));
      this.#known = { leaving: layout.leavingPartitions, stores, names: new Set() };
    } else if (!haveNewOwnersTakenOver(map, before)) this.forget();
  }

  /** Follows each change of a record. */
  changed(place: { readonly partition: PartitionId; readonly recordKey: Uint8Array }): void {
    if (this.#known?.leaving.has(place.partition) !== true) return;
    const { names } = this.#known;
    names.add(mapKeyOf(place.recordKey));
    if (names.size > keysMax) this.forget();
  }

  /** The remembered keys are not enough, so everything has to be compared. */
  forget(): void {
    this.#known = undefined;
  }

  /**
   * The keys whose records a member may lack, including keys of other members. `undefined`: it may lack any key, because this
   * node has restarted since, or the member has another disk.
   */
  keysFor(member: NodeId): readonly Uint8Array[] | undefined {
    if (this.#known === undefined) return undefined;
    const { stores, names } = this.#known;
    const store = this.#deps.exchanges.lastStoreOf(member);
    if (store === undefined || store !== stores.get(member)) return undefined;
    return [...names].map((name) => Buffer.from(name, 'latin1'));
  }
}

/** False if the change was taken back, or if a map was missed. */
function haveNewOwnersTakenOver(map: Change, before: Change): boolean {
  const isNext = map.number === before.number + 1;
  if (!isNext || map.change?.step !== 'tidy' || before.change?.step !== 'both') return false;
  const settled = ({ present }: Change): Omit<Change, 'number'> => ({ present, change: undefined });
  return !hasSameOwners(settled(map), settled(before));
}
