/**
 * What an operator can ask about the cluster map. Any member answers, whether or not it is a decider.
 *
 * - `plan` says what a change would move, and changes nothing. The short id of a plan is computed from its content and the number
 *   of the map, so every member gives the same plan the same id.
 * - `apply` begins a plan. It resolves when the first map of the change is decided, and the deciders do the rest. Any member can
 *   be asked, because members share their newest plans by gossip.
 * - `abort` takes back the change that is under way. It resolves when that is decided; `status` tells when everything is tidied
 *   up.
 * - `recover` names new deciders if most of them are lost for good, so that no change can be decided any more.
 * - `status` describes the cluster, and says what a change waits for and why.
 * - `createBucket`, `updateBucket` and `changeAccess` resolve when every member that is up serves by the new map. Members that
 *   are down learn of it before they serve. Another number of copies begins a change, which `abort` takes back like any other.
 *
 * Nothing here throws for a mistake of an operator: a refusal is a value, and its sentence says what to do. Only a failure of
 * this node's disk rejects.
 */

import type { AccessPolicy } from '../../core/access/access-policy.ts';
import type { AccessChange } from '../../core/access/change-access.ts';
import type { BucketSettings } from '../../core/cluster-map/change-bucket.ts';
import type { PlannedMoves } from '../../core/cluster-map/change-plan.ts';
import type { ClusterMap, MapMember } from '../../core/cluster-map/cluster-map.ts';
import type { CopiesLeft } from '../../core/cluster-map/copies-left.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import type { ChangeProgress } from '../../gen/kindred/peer/v1/peer.ts';

export interface Administration {
  plan(wish: ChangeWish): Promise<ChangePlan | Rejection>;
  /** `planId`: `ChangePlan.id`. Resolves with the map that begins the change. */
  apply(planId: string): Promise<DecidedMap | Rejection>;
  /**
   * `lost`: nodes that nobody has to wait for, because they are down for good. Once the owners have changed (`tidy`), a change
   * cannot be taken back, but it can still end without the lost nodes. A lost node that remains a member can then be replaced.
   */
  abort(options?: { readonly lost?: readonly NodeId[] }): Promise<DecidedMap | Rejection>;
  /** Every member that is not lost must be up. */
  recover(wish: RecoveryWish): Promise<RecoveredCluster | Rejection>;
  status(): Promise<ClusterStatus>;
  /** `bucket`: complete, with all defaults filled in. */
  createBucket(bucket: Bucket): Promise<DecidedMap | Rejection>;
  /** The bucket is gone for good. Its name becomes free when all members have dropped what they hold of it. */
  deleteBucket(name: string): Promise<DecidedMap | Rejection>;
  updateBucket(name: string, settings: BucketSettings): Promise<DecidedMap | Rejection>;
  /** A revision above all that the partitions of this node have issued. */
  recentRevision(): number;
  /** Makes all later revisions of linearizable keys greater than `revision`. */
  advanceRevisions(revision: number): Promise<DecidedMap | Rejection>;
  /** Changes who may do what. `keepsAdministering`: see core/access/map-with-access.ts. */
  changeAccess(
    changes: readonly AccessChange[],
    keepsAdministering: (policy: AccessPolicy) => boolean,
    ifMapNumber?: number,
  ): Promise<DecidedMap | Rejection>;
}

/** All changes at once, so that data move only once. A new node itself provides its zone and addresses. */
export interface ChangeWish {
  /** Nodes that wait to be added: `ClusterStatus.waiting`. */
  readonly add?: readonly NodeId[];
  readonly remove?: readonly NodeId[];
  /** A member, and the waiting node that takes over exactly its partitions. */
  readonly replace?: readonly (readonly [member: NodeId, by: NodeId])[];
  /** By member. */
  readonly weights?: Readonly<Record<string, number>>;
  /** By member. */
  readonly zones?: Readonly<Record<string, string>>;
  /** Removed or replaced nodes that will not come back. What only they had is lost. */
  readonly lost?: readonly NodeId[];
}

export interface ChangePlan {
  readonly kind: 'planned';
  /** Six characters of 0-9 and a-f. */
  readonly id: string;
  /** The number of the map for which it was made. It cannot be applied to another map. */
  readonly mapNumber: number;
  readonly moves: PlannedMoves;
  /** Sentences that an operator should read before applying the plan. Often there are none. */
  readonly notes: readonly string[];
}

export interface DecidedMap {
  readonly kind: 'decided';
  readonly map: ClusterMap;
}

export interface RecoveryWish {
  /** Members that will not come back. What only they had is lost. None: deciders have only lost their disks. */
  readonly lost?: readonly NodeId[];
  /** The id of the cluster, as a confirmation, because what the lost nodes had cannot be brought back afterwards. */
  readonly confirm: string;
}

export interface RecoveredCluster {
  readonly kind: 'recovered';
  readonly map: ClusterMap;
  readonly left: CopiesLeft;
}

export interface Rejection {
  readonly kind: 'refused';
  /**
   * `request`: the request is wrong in any state of the cluster. `state`: the cluster must change first. `unreachable`: too few
   * members answered, so it may succeed later.
   */
  readonly cause: 'request' | 'state' | 'unreachable';
  /** What is wrong and what to do, in one sentence for people. */
  readonly reason: string;
  /** Nobody knows yet whether the change was decided. */
  readonly mayFollow?: true;
}

export interface ClusterStatus {
  readonly map: ClusterMap;
  /** All members, including those that join or leave, sorted by id. */
  readonly members: readonly MemberStatus[];
  /** Nodes that wait to be added. */
  readonly waiting: readonly MapMember[];
  /** Why the change does not go on yet, one sentence for each reason. Empty: no change is under way, or the next step is due. */
  readonly waitsFor: readonly string[];
  /** The last change that this node has seen, even if it has ended. `undefined`: none since the node started. */
  readonly change: ObservedChange | undefined;
}

export interface MemberStatus {
  readonly member: MapMember;
  /** `coming` and `leaving`: in the change that is under way. */
  readonly role: 'member' | 'coming' | 'leaving';
  readonly isVoter: boolean;
  /** The member's progress. `undefined`: it did not answer. */
  readonly progress: ChangeProgress | undefined;
}

export interface ObservedChange {
  readonly state: 'running' | 'done' | 'aborted';
  /** The newest map of the change. */
  readonly mapNumber: number;
  /** The time since this node learned of the first map of the change, up to its end. */
  readonly durationMs: number;
}

export function rejected(cause: Rejection['cause'], reason: string): Rejection {
  return { kind: 'refused', cause, reason };
}
