import { accessService } from '../admin/access-service.ts';
import { addressed } from '../admin/addressed-service.ts';
import { audited } from '../admin/audited-service.ts';
import { bucketService } from '../admin/bucket-service.ts';
import type { HealthSource } from '../admin/cluster-health.ts';
import { clusterService } from '../admin/cluster-service.ts';
import type { ConfirmedTime } from '../admin/core/confirmed-time.ts';
import { memberIdentity } from '../admin/core/discovery.ts';
import { diagnosticService, type NodeSnapshot } from '../admin/diagnostic-service.ts';
import { sampledRecords } from '../admin/divergence.ts';
import { planFetcher } from '../admin/machine-plans.ts';
import type { MemberRequests } from '../admin/member-requests.ts';
import { operationService } from '../admin/operation-service.ts';
import { probeService } from '../admin/probe-service.ts';
import { topologyService } from '../admin/topology-service.ts';
import type { NodeId } from '../core/identity.ts';
import type { Service } from '../grpc-server/service.ts';
import { historyService } from '../history/history-service.ts';
import { linkLimits } from '../peer-link/link-limits.ts';
import { exportService } from '../transfer/export-service.ts';
import { RevisionAdvance } from '../transfer/revision-advance.ts';
import { confirmingBuckets } from './confirming-service.ts';
import { confirmedTimeOfNode } from './node-time.ts';
import { addressesOfNode, viewOfNode } from './node-view.ts';
import { isBehindBlackHole } from './readiness.ts';
import { regionStatusOf } from './region-status.ts';
import type { NodeParts } from './wiring.ts';

/** Builds the gRPC services of the client port. */
export function clientServices(
  parts: NodeParts,
  { health, members }: { readonly health: HealthSource; readonly members: MemberRequests },
  status: { readonly snapshot: NodeSnapshot; readonly unreadyReason: string | undefined },
): readonly Service[] {
  const { env, coordinator, layout, keyValue, streamGuard } = parts;
  const { config, antiEntropy, background } = parts;
  const { administration, confirmMap, plans } = parts.reconfiguration;
  const isReady = (): boolean => status.unreadyReason === undefined;
  const revisions = new RevisionAdvance(administration, layout);
  const topology = {
    clusterId: config.cluster.id,
    layout,
    viewOf: (node: NodeId) => viewOfNode(parts, node),
    onViewChange: (listener: () => void) => parts.peers.onViewChange(listener),
    timers: env.timers,
    addressesOf: (node: NodeId) => addressesOfNode(layout, config, node),
  };
  const identityOf = (node: NodeId): number => identityOfNode(parts, node);
  const discovery = { mode: config.listen.discovery, identityOf };
  const confirmedTime = (): ConfirmedTime => confirmedTimeOfNode(parts);
  const services = [
    keyValue.service,
    parts.watches,
    historyService(keyValue.node),
    topologyService(
      {
        ...topology,
        discovery,
        confirmedTime,
        streamGuard,
        regionStatus: () => regionStatusOf(parts, isReady),
      },
      config.limits,
    ),
    diagnosticService(
      {
        ...parts,
        coordination: coordinator,
        topology,
        snapshot: () => status.snapshot,
        health,
        sampledStore: sampledRecords(layout, parts.store.records, parts.tombstones),
        replicaIdOf: (node) => replicaIdOf(parts, node),
      },
      config.limits,
    ),
    probeService(
      () => parts.peers.offeredMicros,
      identityOf(config.node),
      () => isBehindBlackHole(parts),
      () => parts.store.identity.foundingRecord?.clusterUid,
    ),
    bucketService(layout.buckets, config.dataTypes.membersMax),
    clusterService({
      administration,
      confirmMap,
      identity: parts.store.identity,
      fetchPlan: planFetcher({ env, layout, members, plans }),
      version: parts.version,
      sizeLimits: { ...config.limits, ...config.peers },
      layout,
    }),
    accessService({ clock: env.clock, confirmedTime, administration, layout }),
    operationService({
      ...parts,
      members,
      repair: { env, antiEntropy, throttle: background.throttle('comparison') },
      barrier: { ...parts, steps: parts.barrierSteps },
      deletions: {
        node: keyValue.node,
        operations: keyValue.operations,
        scans: parts.scans,
        throttle: background.throttleWhileUsed('comparison'),
      },
    }),
    exportService(
      {
        ...keyValue.node,
        admission: parts.admission,
        coordinator,
        revisions,
        wholeExports: parts,
        foundingRecord: () => parts.store.identity.foundingRecord,
        confirmedTime,
        version: parts.version,
        peerMessageBytesMax: () => linkLimits(config, layout.map).messageBytesMax,
      },
      config.timeouts,
    ),
  ];
  return services.map((service) =>
    audited(addressed(confirmingBuckets(service, keyValue.node), members), parts.access.audit),
  );
}

/** Returns a member's `ProbeResponse.identity`. */
export function identityOfNode(parts: NodeParts, node: NodeId): number {
  return memberIdentity(parts.layout.hash64, parts.config.cluster.id, node, replicaIdOf(parts, node));
}

function replicaIdOf({ config, store, peers }: NodeParts, node: NodeId): number | undefined {
  return node === config.node ? store.identity.replicaId : peers.link(node).peer?.replicaId;
}
