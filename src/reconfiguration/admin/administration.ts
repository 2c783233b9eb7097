/**
 * The operator's interface to the cluster map. Any member can serve it, whether or not it is a voter.
 * - `plan` previews a change. A plan's ID is a hash of its content and the map version, so all members compute the same ID.
 * - `apply` starts a plan and resolves when the first map is chosen. The voters drive the rest. Members gossip their latest plans.
 * - `abort` resolves when the abort is decided. `status` shows when the cleanup has finished.
 * - `recover` names new voters after a majority of them is permanently lost.
 * - `createBucket`, `updateBucket` and `changeAccess` resolve when every available member has adopted the new map. Other members
 *   adopt it before they serve again. Changing a replication factor starts a membership change, which can be aborted.
 *
 * Operator errors are returned as a `Rejection`. A call rejects only if this node's disk fails.
 */

import type { AccessChange } from '../../access/core/change-access.ts';
import type { AccessPolicy } from '../../core/cluster-map/access-policy.ts';
import type { Arrangement, ClusterMap, MapMember } from '../../core/cluster-map/cluster-map.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import type { ChangeProgress } from '../../gen/kindred/peer/v1/peer.ts';
import type { BucketSettings } from '../core/change-bucket.ts';
import type { CopiesLeft } from '../core/copies-left.ts';
import type { PlannedMoves } from '../core/planned-moves.ts';
import type { RegionLoss } from '../core/region-loss.ts';
import type { RegionRequest } from '../core/region-plan.ts';

export interface Administration {
  plan(wish: ChangeSpec): Promise<ChangePlan | Rejection>;
  /** Starts the plan with this `ChangePlan.id`, and resolves with the first cluster map of the membership change. */
  apply(planId: string): Promise<DecidedMap | Rejection>;
  /**
   * Aborts the change in progress. `lost` lists nodes that are permanently down, which the change must not wait for. A change in
   * the cleanup phase can't be aborted, but it can still finish without those nodes. A lost node that remains a member can then be
   * replaced.
   */
  abort(options?: { readonly lost?: readonly NodeId[] }): Promise<DecidedMap | Rejection>;
  /** Chooses new voters. Every member that is not declared lost must be up. */
  recover(wish: RecoveryRequest): Promise<RecoveredCluster | Rejection>;
  status(): Promise<ClusterStatus>;
  /** `bucket` must have all defaults filled in. */
  createBucket(bucket: Bucket): Promise<DecidedMap | Rejection>;
  /** Permanently deletes a bucket. The bucket's name can be reused once all members have dropped the bucket's data. */
  deleteBucket(name: string): Promise<DecidedMap | Rejection>;
  updateBucket(name: string, settings: BucketSettings): Promise<DecidedMap | Rejection>;
  /** Returns a revision greater than any that this node's partitions have issued. */
  recentRevision(): number;
  /** Makes all later revisions of linearizable keys greater than `revision`. */
  advanceRevisions(revision: number): Promise<DecidedMap | Rejection>;
  /** Changes the access policy. See access/core/map-with-access.ts for `keepsAdministering`. */
  changeAccess(
    changes: readonly AccessChange[],
    keepsAdministering: (policy: AccessPolicy) => boolean,
    ifMapVersion?: number,
  ): Promise<DecidedMap | Rejection>;
}

/** A set of membership changes that are applied together, so data moves only once. New nodes report their own zone and address. */
export interface ChangeSpec extends RegionRequest {
  /** Nodes from `ClusterStatus.waiting`. */
  readonly add?: readonly NodeId[];
  readonly remove?: readonly NodeId[];
  /** Pairs of a member and the waiting node that replaces it. The new node takes over exactly that member's partitions. */
  readonly replace?: readonly (readonly [member: NodeId, by: NodeId])[];
  readonly weights?: Readonly<Record<string, number>>;
  readonly zones?: Readonly<Record<string, string>>;
  /** The removed or replaced nodes that are permanently down. Any data stored only on them is lost. */
  readonly lost?: readonly NodeId[];
  /** True if all members of `removeRegions` are permanently down. */
  readonly regionsLost?: boolean;
  /**
   * The cluster ID. It is required if the plan declares a whole region lost, either by naming the region or
   * by listing all of its members.
   */
  readonly confirm?: string;
}

export interface ChangePlan {
  readonly kind: 'planned';
  /** Six lowercase hex digits. */
  readonly id: string;
  /** The map version that the plan was made for. The plan can't be applied to any other version. */
  readonly mapVersion: number;
  readonly moves: PlannedMoves;
  /** The arrangements before and after the change. */
  readonly present: Arrangement;
  readonly next: Arrangement;
  /** What the loss of each region would mean after the change. */
  readonly regionLosses: readonly RegionLoss[];
  /** Warnings that the operator should read before applying the plan. */
  readonly notes: readonly string[];
}

export interface DecidedMap {
  readonly kind: 'decided';
  readonly map: ClusterMap;
}

export interface RecoveryRequest {
  /**
   * Members that are permanently down. Any data stored only on them is lost. The list is empty if the voters
   * are up but have lost their disks.
   */
  readonly lost?: readonly NodeId[];
  /** Regions whose members are all permanently down. */
  readonly lostRegions?: readonly string[];
  /** The cluster ID. The operator must supply it as confirmation, because data on the lost nodes can't be restored afterward. */
  readonly confirm: string;
}

export interface RecoveredCluster {
  readonly kind: 'recovered';
  readonly map: ClusterMap;
  readonly left: CopiesLeft;
}

export interface Rejection {
  readonly kind: 'rejected';
  /**
   * The cause of the rejection.
   * - `request`: the request is invalid.
   * - `state`: the request conflicts with the cluster's current state.
   * - `unreachable`: too few members responded, so a retry may succeed.
   */
  readonly cause: 'request' | 'state' | 'unreachable';
  /** A human-readable sentence that explains the problem and the remedy. */
  readonly reason: string;
  /** Set if the outcome is unknown, so the change may still take effect. */
  readonly mayFollow?: true;
}

export interface ClusterStatus {
  readonly map: ClusterMap;
  /** All members, including joining and leaving ones, sorted by ID. */
  readonly members: readonly MemberStatus[];
  /** The nodes that are waiting to be added. */
  readonly waiting: readonly MapMember[];
  /** The reasons that the change can't advance yet. Empty if there is no change or its next phase is ready to start. */
  readonly waitsFor: readonly string[];
  /** The latest change that this node has seen since it started, whether running or finished. */
  readonly change: ObservedChange | undefined;
}

export interface MemberStatus {
  readonly member: MapMember;
  /** The member's role in the change in progress. */
  readonly role: 'member' | 'coming' | 'leaving';
  readonly isVoter: boolean;
  /** `undefined` if the member didn't respond. */
  readonly progress: ChangeProgress | undefined;
}

export interface ObservedChange {
  readonly state: 'running' | 'done' | 'aborted';
  /** The version of the change's latest map. */
  readonly mapVersion: number;
  /** How long the change has been running, or how long it ran. Measured from when this node learned of the change. */
  readonly durationMs: number;
}

export function rejected(cause: Rejection['cause'], reason: string): Rejection {
  return { kind: 'rejected', cause, reason };
}
