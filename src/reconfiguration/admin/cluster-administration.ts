/**
 * The operator's interface to the cluster map. Any member can serve it, whether or not it is a voter.
 * - `plan` previews a change. A plan's ID is a hash of its content and the map version, so all members compute the same ID.
 * - `apply` starts a plan and resolves when the first map is chosen. The voters drive the rest. Members gossip their latest plans.
 * - `abort` resolves when the abort is decided. `status` shows when the cleanup has finished.
 * - `recover` names new voters after a majority of them is permanently lost.
 * - `createBucket`, `updateBucket` and `changeAccess` resolve when every available member has adopted the new map. Other members
 *   adopt it before they serve again. Changing a replication factor starts a membership change, which can be aborted.
 *
 * Operator errors are returned as a `Rejection`. A call rejects only if this node's disk fails, or with an OperationError if
 * the node can't tell whether its map is the latest.
 */

import type { AccessChange } from '../../access/core/change-access.ts';
import { splitHostProblem } from '../../config/shared-hosts.ts';
import type { NodeContext } from '../../context/node-context.ts';
import type { AccessPolicy } from '../../core/cluster-map/access-policy.ts';
import {
  type ClusterMap,
  type MapMember,
  memberIdsOf,
  membersOf,
  targetOf,
} from '../../core/cluster-map/cluster-map.ts';
import { clusterRecoveryAdvice } from '../../core/cluster-map/recovery-advice.ts';
import { machineEntries } from '../../core/cluster-map/shards.ts';
import { type Electorate, nextElectorate } from '../../core/cluster-map/voters.ts';
import type { DiskLevels } from '../../core/disk-reserve.ts';
import { OperationError } from '../../core/failure.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { shortNames } from '../../core/layout/machines.ts';
import { hasSameOwners } from '../../core/layout/same-owners.ts';
import { revisionFloor } from '../../core/linearizable/revision-floor.ts';
import { shellWord } from '../../core/shell-words.ts';
import type { ChangeProgress } from '../../gen/kindred/peer/v1/peer.ts';
import type { PromiseStore } from '../../storage/stores/promise-store.ts';
import type { MapFreshness } from '../cluster-map/map-freshness.ts';
import type { WaitingNodes } from '../cluster-map/waiting-nodes.ts';
import {
  addBucket,
  advanceRevisions,
  type BucketChange,
  type BucketSettings,
  changeBucket,
  deleteBucket,
  hasBucket,
} from '../core/change-bucket.ts';
import { planChange, startPlan } from '../core/change-plan.ts';
import { abortChange, type MapDraft, nextStepOf } from '../core/change-steps.ts';
import { listingAdvice } from '../core/founding-rules.ts';
import { lowDiskNotes } from '../core/full-replicas.ts';
import { mapWithAccess } from '../core/map-with-access.ts';
import { plannedLosses } from '../core/region-loss.ts';
import { type Rejection, rejected } from '../core/rejection.ts';
import { type AskMember, MemberReports } from '../member-calls.ts';
import type {
  ChangePlan,
  ChangeSpec,
  ClusterStatus,
  DecidedMap,
  MemberStatus,
  RecoveredCluster,
  RecoveryRequest,
} from './administration.ts';
import { aliveProblem, readyToAdd, requestOf } from './change-request.ts';
import {
  givenUpProblem,
  lastStoresOf,
  lostRegionsProblem,
  type RecoveryDependencies,
  recoverCluster,
  withMembersOf,
} from './cluster-recovery.ts';
import { ChangeObserver } from './observed-change.ts';
import type { PlannedChanges } from './planned-changes.ts';

export interface AdministrationDependencies
  extends RecoveryDependencies,
    Pick<NodeContext, 'env' | 'clusterTime' | 'layout'> {
  readonly config: Pick<NodeContext['config'], 'initialClusterState'>;
  readonly promises: Pick<PromiseStore, 'highestRound'>;
  readonly ask: AskMember;
  readonly disks: Pick<DiskLevels, 'of'>;
  readonly plans: PlannedChanges;
  readonly freshness: Pick<MapFreshness, 'confirm'>;
  /** The nodes that are waiting to be added. */
  readonly waitingNodes: { readonly list: readonly MapMember[] } & Pick<WaitingNodes, 'addressProblem'>;
}

/** `mayBeApplied` is true if the map may already contain the result of an earlier attempt. */
type MapChange = (map: ClusterMap, mayBeApplied: boolean) => BucketChange;

/** The maximum number of attempts at a bucket or access change. If another proposal wins, the change is retried on the new map. */
const attemptsMax = 5;

export class ClusterAdministration {
  readonly #deps: AdministrationDependencies;
  readonly #reports: MemberReports;
  readonly #observer: ChangeObserver;

  constructor(dependencies: AdministrationDependencies) {
    const { env, layout, ask } = dependencies;
    this.#deps = dependencies;
    this.#reports = new MemberReports(ask, env.clock);
    this.#observer = new ChangeObserver(layout, env.clock);
  }

  async plan(wish: ChangeSpec): Promise<ChangePlan | Rejection> {
    const { config, layout, plans, disks, waitingNodes } = this.#deps;
    const { map } = layout;
    const joining = [...(wish.add ?? []), ...(wish.replace ?? []).map(([, by]) => by)];
    if (joining.length > 0 && config.initialClusterState === 'standalone')
      return rejected('state', `a standalone node cannot add members: ${listingAdvice(layout.self)}`);
    const request = requestOf(this.#deps, wish);
    if ('kind' in request) return request;
    const planned = planChange(layout.locatedMap, request, layout.hash64);
    if (planned.kind === 'rejected') return planned;
    const { next, moves } = planned;
    const split = splitHostProblem(machineEntries(next.members), machineEntries(layout.members));
    if (split !== undefined) return rejected('request', split);
    const lost = request.lost ?? [];
    const obstacle = lostRegionsProblem(this.#deps, wish, lost);
    if (obstacle !== undefined) return obstacle;
    const addressProblem = await waitingNodes.addressProblem(joining);
    if (addressProblem !== undefined) return rejected('state', addressProblem);
    const { id } = plans.add(map, request);
    const notes = [...planned.notes, ...this.#awayNotes({ ...wish, lost }), ...lowDiskNotes(moves, disks)];
    const regionLosses = plannedLosses(map, next);
    return { ...planned, id, mapVersion: map.number, notes, regionLosses };
  }

  /** Warns about departing nodes that are down. The change will wait for them to transfer their data. */
  #awayNotes({
    remove = [],
    replace = [],
    lost = [],
    removeRegions = [],
    regionsLost,
  }: ChangeSpec): readonly string[] {
    const { layout, handshakeOf } = this.#deps;
    const named = [...remove, ...replace.map(([node]) => node)];
    const leaving = withMembersOf(layout.map, regionsLost === true ? [] : removeRegions, named);
    const away = leaving.filter(
      (node) => node !== layout.self.id && !lost.includes(node) && handshakeOf(node) === undefined,
    );
    return shortNames(membersOf(layout.map), away).map(
      (node) =>
        `${node} is not responding, and the change will wait for it; if it is permanently down, add --lost ${shellWord(node)}`,
    );
  }

  /** Starts the plan with this `ChangePlan.id`, and resolves with the first cluster map of the membership change. */
  async apply(planId: string): Promise<DecidedMap | Rejection> {
    const { layout, plans } = this.#deps;
    const { map } = layout;
    const plan = plans.find(planId, map);
    if (plan === undefined) {
      return rejected(
        'request',
        `this node does not know plan ${planId}; a new plan takes a few seconds to reach the other nodes, and restarts can discard it. Try again, or create a new plan`,
      );
    }
    if (plan.mapNumber !== map.number) {
      const reason =
        `plan ${planId} was already applied, or another change came first: it was created for map ${plan.mapNumber}, but the cluster is at map ${map.number}. ` +
        'Check "kindred cluster status", and plan again only if the change is still needed';
      return rejected('state', reason);
    }
    const planned = planChange(layout.locatedMap, plan.request, layout.hash64);
    if (planned.kind === 'rejected') return planned;
    const { lost = [] } = plan.request;
    // Check again that the lost nodes are down, because they may have come back since the plan was made.
    const alive = aliveProblem(this.#deps, lost);
    if (alive !== undefined) return alive;
    // If the new plan omits a node that was joining, mark that node's store as lost. Otherwise the node could join later with stale
    // copies of the data.
    const staying = new Set([...map.present.members, ...planned.next.members].map(({ id }) => id));
    const dropped = membersOf(map).filter(({ id }) => !staying.has(id));
    const stores = lastStoresOf(this.#deps, [...lost, ...dropped.map(({ id }) => id)]);
    return this.#decide(startPlan(map, plan.request, planned, { nodes: lost, stores }));
  }

  /**
   * Aborts the change in progress. `lost` lists nodes that are permanently down, which the change must not wait for. A change in
   * the cleanup phase can't be aborted, but it can still finish without those nodes. A lost node that remains a member can then be
   * replaced.
   */
  async abort(wish: { readonly lost?: readonly NodeId[] } = {}): Promise<DecidedMap | Rejection> {
    const { map } = this.#deps.layout;
    const lost = withMembersOf(map, [], wish.lost ?? []);
    const { change } = map;
    if (change === undefined) return rejected('state', 'no change is in progress');
    if (change.step === 'cleanup' && lost.length === 0) {
      const reason =
        'the change is already in its cleanup phase or is being aborted; wait for it to finish, then plan any remaining changes';
      return rejected('state', reason);
    }
    const members = membersOf(map);
    for (const node of lost) {
      if (!members.some(({ id }) => id === node)) return rejected('request', `${node} is not a member`);
    }
    // Mark only the stores of departing nodes as lost. A node that remains a member may come back with its data.
    const leaving = lost.filter((node) => map.present.members.every(({ id }) => id !== node));
    const stores = lastStoresOf(this.#deps, leaving);
    return aliveProblem(this.#deps, lost) ?? this.#decide(abortChange(map, { nodes: lost, stores }));
  }

  /** Chooses new voters. Every member that is not declared lost must be up. */
  recover(wish: RecoveryRequest): Promise<RecoveredCluster | Rejection> {
    return recoverCluster(this.#deps, wish);
  }

  async status(): Promise<ClusterStatus> {
    const { layout, waitingNodes } = this.#deps;
    const map = layout.locatedMap;
    const responses = await this.#reports.ask(map);
    const present = new Set(map.present.members.map(({ id }) => id));
    const other = new Set((map.change?.other ?? map.present).members.map(({ id }) => id));
    const isFormer = map.change?.step === 'cleanup';
    const roleOf = (id: NodeId): MemberStatus['role'] => {
      if (present.has(id) && other.has(id)) return 'member';
      return present.has(id) === isFormer ? 'coming' : 'leaving';
    };
    // Ignore the report of a member that has not adopted this map yet, because the report refers to the previous map.
    const progressOf = (id: NodeId): ChangeProgress | undefined => {
      const response = responses.get(id);
      return response !== undefined && response.number >= map.number ? response : undefined;
    };
    const step = map.change && nextStepOf(map, { reports: responses, awayMs: this.#reports.awayMs });
    return {
      map,
      members: membersOf(map).map((member) => ({
        member,
        role: roleOf(member.id),
        isVoter: map.deciders.some(({ node }) => node === member.id),
        progress: progressOf(member.id),
      })),
      waiting: readyToAdd(waitingNodes.list),
      waitsFor: step?.kind === 'wait' ? step.for : [],
      change: this.#observer.last,
    };
  }

  /** `bucket` must have all defaults filled in. */
  async createBucket(bucket: Bucket): Promise<DecidedMap | Rejection> {
    const outcome = await this.#changeMap((map, mayBeApplied) =>
      // Either an earlier attempt or an identical request created the bucket, and both count as success.
      mayBeApplied && hasBucket(map, bucket) ? { kind: 'unchanged' } : addBucket(map, bucket),
    );
    // If a concurrent request created the bucket first, this caller will probably use the bucket right away.
    // Distribute the map first, because the other request may not have notified every member yet.
    const { map } = this.#deps.layout;
    if (outcome.kind === 'rejected' && map.present.buckets.some(({ name }) => name === bucket.name))
      await this.#distribute(map);
    return outcome;
  }

  updateBucket(name: string, settings: BucketSettings): Promise<DecidedMap | Rejection> {
    return this.#changeMap((map) => {
      const changed = changeBucket(map, name, settings, this.#nowMicros());
      if (changed.kind !== 'changed') return changed;
      const movesKeys = !hasSameOwners(
        { present: targetOf(map), change: undefined },
        { present: targetOf(changed.map), change: undefined },
      );
      return (movesKeys ? givenUpProblem(this.#deps, changed.map) : undefined) ?? changed;
    });
  }

  /** Permanently deletes a bucket. The bucket's name can be reused once all members have dropped the bucket's data. */
  deleteBucket(name: string): Promise<DecidedMap | Rejection> {
    return this.#changeMap((map) => deleteBucket(map, name, this.recentRevision(), this.#nowMicros()));
  }

  /** Returns a revision greater than any that this node's partitions have issued. */
  recentRevision(): number {
    const { layout, promises } = this.#deps;
    return revisionFloor(Math.max(layout.map.roundsFrom ?? 0, promises.highestRound));
  }

  /** Makes all later revisions of linearizable keys greater than `revision`. */
  advanceRevisions(revision: number): Promise<DecidedMap | Rejection> {
    const nowMicros = this.#nowMicros();
    // The bound only grows, so even an outdated map can show that it is high enough.
    return this.#decideChange((map) => advanceRevisions(map, revision, nowMicros));
  }

  /**
   * Returns the time from which revisions continue. A restored cluster must derive a later one, or its fencing tokens would go back.
   * While the cluster's time is in doubt, one slow peer can set it back, so the node uses its own clock.
   */
  #nowMicros(): number {
    const { env, clusterTime } = this.#deps;
    const nowMicros = clusterTime.nowMicros();
    return clusterTime.isInDoubt ? env.clock.wallMicros() : nowMicros;
  }

  /** Changes the access policy. See reconfiguration/core/map-with-access.ts for `keepsAdministering`. */
  changeAccess(
    changes: readonly AccessChange[],
    keepsAdministering: (policy: AccessPolicy) => boolean,
    ifMapVersion?: number,
  ): Promise<DecidedMap | Rejection> {
    return this.#changeMap((map) => mapWithAccess(map, changes, keepsAdministering, ifMapVersion));
  }

  /** A vote reveals an outdated map. A request that needs no vote, such as one for a missing bucket, has to check for that. */
  async #changeMap(change: MapChange): Promise<DecidedMap | Rejection> {
    const { layout, freshness } = this.#deps;
    const needsVote = change(layout.map, false).kind === 'changed';
    const failure = needsVote ? undefined : await freshness.confirm(Number.POSITIVE_INFINITY);
    if (failure !== undefined) throw new OperationError(failure);
    return await this.#decideChange(change);
  }

  async #decideChange(change: MapChange): Promise<DecidedMap | Rejection> {
    let outcome: DecidedMap | Rejection | undefined;
    /** The error from an earlier attempt that may or may not have taken effect. */
    let open: Rejection | undefined;
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const { map } = this.#deps.layout;
      const changed = change(map, open !== undefined);
      // If an earlier attempt took effect, it may be the cause of this rejection (for example, "bucket does not exist"). In that
      // case, report that the outcome is unknown.
      if (changed.kind === 'rejected') return open ?? changed;
      if (changed.kind === 'unchanged') {
        await this.#distribute(map);
        return { kind: 'decided', map };
      }
      outcome = await this.#decide(changed.map);
      if (outcome.kind === 'rejected' && outcome.mayFollow === true) open = outcome;
      // Retry only if a different map was chosen.
      if (outcome.kind === 'decided') return outcome;
      if (this.#deps.layout.map === map) break;
    }
    return open ?? outcome ?? rejected('unreachable', 'other changes were decided first; try again');
  }

  /** Waits until every available member has the map. Another request may still be distributing it. */
  async #distribute(map: ClusterMap): Promise<void> {
    // Each member builds the first map from its own configuration.
    if (map.number === 1) return;
    await this.#deps.next.notify(map, memberIdsOf(map));
  }

  async #decide(draft: MapDraft): Promise<DecidedMap | Rejection> {
    const rejection = this.#membersProblem(draft);
    if (rejection !== undefined) return rejection;
    const outcome = await this.#deps.next.decide(draft);
    if (outcome.kind === 'undecided') {
      const { mayFollow, reason } = outcome;
      const then = mayFollow
        ? 'It may still take effect, so check the status before you try again'
        : 'Nothing has changed; try again';
      const recovery = clusterRecoveryAdvice(this.#deps.layout.map, this.#deps.storeOf);
      const rejection = rejected(
        'unreachable',
        `the cluster could not agree on the change because ${reason}. ${recovery ?? then}`,
      );
      return mayFollow ? { ...rejection, mayFollow } : rejection;
    }
    if (outcome.isOwn) return { kind: 'decided', map: outcome.map };
    if (outcome.mayIncludeOwn) {
      const reason =
        'other changes were decided at the same time, and this one may have taken effect; check the status before you try again';
      return { ...rejected('unreachable', reason), mayFollow: true };
    }
    return rejected('state', 'another change was decided first; check the status and plan again');
  }

  /** Checks that this node is a member, and that the first map can get its votes. */
  #membersProblem(draft: MapDraft): Rejection | undefined {
    const { change } = draft;
    const { layout, storeOf } = this.#deps;
    const { map, self } = layout;
    const members = memberIdsOf(map);
    if (!members.includes(self.id))
      return rejected('state', `${self.id} is no longer a member; send the request to another node`);
    const lost = change?.without ?? [];
    return map.number === 1 ? firstVoteProblem(nextElectorate(layout, storeOf, lost), storeOf) : undefined;
  }
}

function firstVoteProblem(
  { voters, needed }: Electorate,
  storeOf: AdministrationDependencies['storeOf'],
): Rejection | undefined {
  const down = voters.filter(({ node }) => storeOf(node) === undefined);
  if (voters.length - down.length >= needed) return undefined;
  const reason =
    voters.length < needed
      ? 'the first change requires a majority of the members, and enough of the stores that founded the cluster; start the members that are down, or run "kindred cluster recover"'
      : `${down[0]?.node} is down, and the first change requires its vote; start it, or replace it and declare it lost`;
  return rejected('state', reason);
}
