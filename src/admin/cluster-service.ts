/** ClusterService: membership changes, cluster recovery and bucket administration. */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import { asWritten, settingsOf } from '../config/config.ts';
import type { NodeContext } from '../context/node-context.ts';
import {
  type ChangeStep,
  type ClusterMap,
  hasRegions,
  type MapMember,
} from '../core/cluster-map/cluster-map.ts';
import { machineEntries } from '../core/cluster-map/shards.ts';
import { invalid, OperationError } from '../core/failure.ts';
import { nodeId } from '../core/identity.ts';
import { revisionFloor } from '../core/linearizable/revision-floor.ts';
import { onBucket, onCluster } from '../core/permission.ts';
import {
  type BucketCopies,
  type ClusterChange,
  ClusterChange_State,
  type ClusterMember,
  ClusterServiceDefinition,
  type ClusterStatus,
  MemberState,
  type PlanChangeRequest,
  ChangeStep as WireStep,
} from '../gen/kindred/v1/cluster.ts';
import { durationOfMs } from '../grpc-server/protobuf-time.ts';
import { type Service, service } from '../grpc-server/service.ts';
import { namedBucket } from '../key-value/named-key.ts';
import { accepted } from '../reconfiguration/admin/accepted-change.ts';
import type { MemberStatus, ObservedChange } from '../reconfiguration/admin/administration.ts';
import type { ClusterAdministration } from '../reconfiguration/admin/cluster-administration.ts';
import type { ConfirmMap } from '../reconfiguration/admin/confirm-map.ts';
import { regionLosses } from '../reconfiguration/core/region-loss.ts';
import { type MessageSizeLimits, newBucket, newSettings, requireHistorySupport } from './bucket-changes.ts';
import type { FetchPlan } from './machine-plans.ts';
import { bucketCopies, changeSpecOf, planMessage } from './plan-messages.ts';

export interface ClusterDependencies extends Pick<NodeContext, 'layout'> {
  readonly version: { readonly isUpgraded: boolean };
  readonly administration: ClusterAdministration;
  readonly confirmMap: ConfirmMap;
  readonly identity: Pick<NodeContext['store']['identity'], 'foundingRecord'>;
  readonly fetchPlan?: FetchPlan;
  readonly sizeLimits: MessageSizeLimits;
}

const cluster = { kind: 'cluster' } as const;

export function clusterService(dependencies: ClusterDependencies): Service {
  const { administration, sizeLimits, layout } = dependencies;
  return service(
    ClusterServiceDefinition,
    {
      // A node that has no cluster yet serves this method from node/waiting-port.ts.
      async initCluster() {
        return { clusterId: layout.map.clusterId, founded: false };
      },
      async planChange(request: PlanChangeRequest) {
        return { plan: planMessage(await accepted(administration.plan(changeSpecOf(request)))) };
      },
      async applyChange({ planId }) {
        if (planId === '') throw invalid('plan_id', 'is required; call PlanChange to get a plan ID');
        await dependencies.fetchPlan?.(planId);
        const { map } = await accepted(administration.apply(planId));
        return { mapNumber: map.number, ...(map.change === undefined && { isComplete: true }) };
      },
      async abortChange({ lost }) {
        const { map } = await accepted(administration.abort({ lost: lost.map(nodeId) }));
        return { mapNumber: map.number };
      },
      async recoverCluster({ lost, lostRegions, confirm }) {
        const { map, left } = await accepted(
          administration.recover({ lost: lost.map(nodeId), lostRegions, confirm }),
        );
        return {
          mapNumber: map.number,
          deciders: map.deciders.map(({ node }) => node),
          copies: left.copies,
          partitions: left.partitions,
          partitionsWithOneCopy: left.one,
          partitionsWithoutCopy: left.none,
        };
      },
      async getClusterStatus() {
        return { status: await statusMessage(dependencies) };
      },
      async createBucket({ name, settings }) {
        const bucket = newBucket(layout.map, name, settings, sizeLimits);
        requireHistorySupport(bucket, dependencies.version.isUpgraded);
        return { mapNumber: (await accepted(administration.createBucket(bucket))).map.number };
      },
      async updateBucket({ name, settings }) {
        const present = namedBucket(name, layout.buckets, 'name');
        const changed = newSettings(layout.map, present, settings, sizeLimits);
        requireHistorySupport(changed, dependencies.version.isUpgraded);
        const { map } = await accepted(administration.updateBucket(present.name, changed));
        const isCopied = changedCopies(map).some((bucket) => bucket.name === present.name);
        return { mapNumber: map.number, isCopied: isCopied && map.change?.step !== 'cleanup' };
      },
      async deleteBucket({ name }, { rights }) {
        // Unlike elsewhere, an empty name does not mean "default" here.
        if (name === '') throw invalid('name', 'is required');
        // Deleting a linearizable bucket advances the revisions of all buckets.
        if (
          layout.buckets.get(name)?.conflictPolicy === 'linearizable' &&
          !rights?.holds('administer', cluster)
        ) {
          const rejection = rights?.rejection('operate', cluster);
          if (rejection !== undefined) throw new OperationError(rejection);
        }
        const { map } = await accepted(administration.deleteBucket(name));
        return { mapNumber: map.number };
      },
      async advanceRevisions({ minRevision }) {
        const { map } = await accepted(administration.advanceRevisions(minRevision));
        return { revisionFloor: revisionFloor(map.roundsFrom) };
      },
      async exportConfiguration({ confirm, local }) {
        if (confirm === true) await accepted(dependencies.confirmMap(local === true));
        return {
          mapNumber: layout.map.number,
          clusterUid: dependencies.identity.foundingRecord?.clusterUid,
          configuration: configurationText(layout.map),
          recentRevision: administration.recentRevision(),
        };
      },
    },
    {
      initCluster: onCluster('administer'),
      planChange: onCluster('administer'),
      applyChange: onCluster('administer'),
      abortChange: onCluster('administer'),
      recoverCluster: onCluster('administer'),
      getClusterStatus: onCluster('inspect'),
      createBucket: onBucket('administer', ({ name }) => name),
      updateBucket: onBucket('administer', ({ name }) => name),
      deleteBucket: onBucket('administer', ({ name }) => name),
      advanceRevisions: onCluster('operate'),
      exportConfiguration: onCluster('inspect'),
    },
    {
      writes: [
        'ApplyChange',
        'AbortChange',
        'RecoverCluster',
        'CreateBucket',
        'UpdateBucket',
        'DeleteBucket',
        'AdvanceRevisions',
      ],
    },
  );
}

async function statusMessage({ administration, layout }: ClusterDependencies): Promise<ClusterStatus> {
  const { map, members, waiting, waitsFor, change } = await administration.status();
  const all = [
    // Progress is only reported while a change is running.
    ...members.map((status) =>
      memberMessage(map.change === undefined ? { ...status, progress: undefined } : status, layout),
    ),
    ...waiting.map((member) => nodeMessage(member, MemberState.MEMBER_STATE_WAITING)),
  ];
  return {
    clusterId: map.clusterId,
    mapNumber: map.number,
    members: all.sort((a, b) => (a.id < b.id ? -1 : 1)),
    change: changeMessage(map, change),
    waitsFor: [...waitsFor],
    droppedBuckets: (map.deleted ?? []).flatMap(({ name, isGone }) => (isGone ? [] : name)),
    regionLosses: regionLosses(map.present, map.deciders),
  };
}

const states: Readonly<Record<MemberStatus['role'], MemberState>> = {
  member: MemberState.MEMBER_STATE_MEMBER,
  coming: MemberState.MEMBER_STATE_JOINING,
  leaving: MemberState.MEMBER_STATE_LEAVING,
};

function memberMessage(
  { member, role, isVoter, progress }: MemberStatus,
  layout: ClusterLayout,
): ClusterMember {
  return {
    ...nodeMessage(member, states[role]),
    ownedFraction: ownedFraction(member, role, layout),
    decides: isVoter,
    progress: progress && {
      done: progress.done,
      partitions: progress.partitions,
      partitionsDone: progress.partitionsDone,
      records: progress.records,
      bytes: progress.bytes,
    },
  };
}

/** Returns the member's share of the partitions. For a joining or leaving node, this is the share it will receive or give up. */
function ownedFraction(
  { id }: MapMember,
  role: MemberStatus['role'],
  { partitions, defaultClass: ownerClass, placementFor, heldPartitions }: ClusterLayout,
): number {
  if (role === 'member') return placementFor(ownerClass).ownedFraction(id);
  return heldPartitions(ownerClass, id).length / partitions;
}

/** Builds the `ClusterMember` message for a node that has no partitions. */
function nodeMessage(
  { id, host, clientPort, peerPort, region, machine, zone, weight }: MapMember,
  state: MemberState,
): ClusterMember {
  const name = host.includes(':') ? `[${host}]` : host;
  return {
    id,
    state,
    address: `${name}:${clientPort}`,
    peerAddress: `${name}:${peerPort}`,
    ...(region !== undefined && { region }),
    ...(machine !== undefined && { machine }),
    zone,
    weight,
    ownedFraction: 0,
    decides: false,
    progress: undefined,
  };
}

const steps: Readonly<Record<ChangeStep, WireStep>> = {
  copy: WireStep.CHANGE_STEP_COPY,
  joint: WireStep.CHANGE_STEP_BOTH,
  cleanup: WireStep.CHANGE_STEP_TIDY,
};

const changeStates: Readonly<Record<ObservedChange['state'], ClusterChange_State>> = {
  running: ClusterChange_State.STATE_RUNNING,
  done: ClusterChange_State.STATE_DONE,
  aborted: ClusterChange_State.STATE_ABORTED,
};

/** Returns the buckets whose copies are changing. */
function changedCopies({ present, change }: ClusterMap): readonly BucketCopies[] {
  if (change === undefined) return [];
  return change.step === 'cleanup'
    ? bucketCopies(change.other, present)
    : bucketCopies(present, change.other);
}

function changeMessage(map: ClusterMap, change: ObservedChange | undefined): ClusterChange | undefined {
  const step = map.change === undefined ? WireStep.CHANGE_STEP_UNSPECIFIED : steps[map.change.step];
  const buckets = [...changedCopies(map)];
  if (change === undefined) {
    // This node has just started, so all it knows about the membership change comes from the cluster map.
    if (map.change === undefined) return undefined;
    const state = ClusterChange_State.STATE_RUNNING;
    return { state, step, mapNumber: map.number, duration: undefined, buckets };
  }
  const { state, mapVersion, durationMs } = change;
  return {
    state: changeStates[state],
    step,
    mapNumber: mapVersion,
    duration: durationOfMs(durationMs),
    buckets,
  };
}

/** Returns the cluster's current configuration in the format of a JSON configuration file. */
function configurationText({ clusterId, replication, partitions, present }: ClusterMap): string {
  // In a configuration file, no bucket's replication factor may exceed the cluster's.
  const most = Math.max(replication, ...present.buckets.map((bucket) => bucket.replication));
  // Omit the default replication factor in a cluster with regions. It would be misleading, because every
  // bucket sets its own copies.
  const settings = { id: clusterId, ...(!hasRegions({ present }) && { replication: most }), partitions };
  // The configuration file has no setting for `ringName`, so omit it. A replacement node gets its ring name from the cluster map.
  const members = machineEntries(present.members).map(({ ringName: _, ...member }) => member);
  return JSON.stringify(asWritten({ cluster: settings, members, buckets: present.buckets.map(settingsOf) }));
}
