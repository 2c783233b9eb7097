/** Summarizes the voting stores of all partitions of a linearizable bucket, so that nodes can compare them. */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import type { AcceptorGroups } from '../core/cluster-map/acceptor-groups.ts';
import { partitionId } from '../core/identity.ts';
import { type OwnerClass, stableClassOf } from '../core/layout/owner-class.ts';
import { digest64 } from '../env/xxhash.ts';
import { VotingOwners } from '../linearizable/voting-owners.ts';

export interface Voters {
  /** Changes if the voting stores of any partition change. */
  readonly digest: Uint8Array;
  /** The voting stores of the partitions, without duplicates. */
  readonly groups: readonly AcceptorGroups[];
}

export class BucketVoters {
  readonly #layout: ClusterLayout;
  readonly #owners: VotingOwners;
  readonly #byClass = new Map<OwnerClass, Voters>();
  #mapVersion = 0;

  constructor(layout: ClusterLayout) {
    this.#layout = layout;
    this.#owners = new VotingOwners(layout);
  }

  /** Returns `undefined` if the current map has no linearizable bucket with this name. */
  of(name: string): Voters | undefined {
    const { buckets, version } = this.#layout;
    const bucket = buckets.get(name);
    if (bucket?.conflictPolicy !== 'linearizable') return undefined;
    if (version !== this.#mapVersion) this.#byClass.clear();
    this.#mapVersion = version;
    const ownerClass = stableClassOf(bucket);
    const voters = this.#byClass.get(ownerClass) ?? this.#summarize(ownerClass);
    this.#byClass.set(ownerClass, voters);
    return voters;
  }

  #summarize(ownerClass: OwnerClass): Voters {
    const all = Array.from({ length: this.#layout.partitions }, (_, partition) =>
      this.#owners.groupsOf({ ownerClass, partition: partitionId(partition) }),
    );
    return { digest: digest64(Buffer.from(JSON.stringify(all))), groups: [...new Set(all)] };
  }
}
