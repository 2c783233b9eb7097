/** The requests and results of the operator's interface to the cluster map (cluster-administration.ts). */

import type { ClusterMap, MapMember } from '../../core/cluster-map/cluster-map.ts';
import type { NodeId } from '../../core/identity.ts';
import type { ChangeProgress } from '../../gen/kindred/peer/v1/peer.ts';
import type { ChangeRequest, Plan } from '../core/change-plan.ts';
import type { CopiesLeft } from '../core/copies-left.ts';
import type { RegionLoss } from '../core/region-loss.ts';

/** A set of membership changes that are applied together, so data moves only once. New nodes report their own zone and address. */
export interface ChangeSpec extends Omit<ChangeRequest, 'add' | 'replace'> {
  /** Nodes from `ClusterStatus.waiting`. */
  readonly add?: readonly NodeId[];
  /** Pairs of a member and the waiting node that replaces it. The new node takes over exactly that member's partitions. */
  readonly replace?: readonly (readonly [member: NodeId, by: NodeId])[];
  /** True if all members of `removeRegions` are permanently down. */
  readonly regionsLost?: boolean;
  /**
   * The cluster ID. It is required if the plan declares a whole region lost, either by naming the region or
   * by listing all of its members.
   */
  readonly confirm?: string;
}

export interface ChangePlan extends Plan {
  /** Six lowercase hex digits. */
  readonly id: string;
  /** The map version that the plan was made for. The plan can't be applied to any other version. */
  readonly mapVersion: number;
  /** What the loss of each region would mean after the change. */
  readonly regionLosses: readonly RegionLoss[];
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

export interface ClusterStatus {
  readonly map: ClusterMap;
  /** All members, including joining and leaving ones, sorted by ID. */
  readonly members: readonly MemberStatus[];
  /** The nodes that are waiting to be added. A machine appears once all its shards are waiting. */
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
