/** Builds the coordinator, and the relay that passes writes from other regions on to the replicas in this one. */

import type { NodeContext } from '../context/node-context.ts';
import type { ClusterState, Membership } from '../membership/build-membership.ts';
import { SiblingAlarm } from '../observe/sibling-alarm.ts';
import type { RecordAccess, ReplicaParts } from '../replica/build-replica.ts';
import { type RecordBatchCalls, recordBatchCalls } from '../replica/record-batches.ts';
import { ClaimKeeper } from './claims/claim-keeper.ts';
import { Claims } from './claims/claims.ts';
import { LocalClaims } from './claims/local-claims.ts';
import { Coordinator, type CoordinatorDependencies } from './coordinator.ts';
import { LocalReplica, type LocalReplicaDependencies } from './local-replica.ts';
import { RegionRelay } from './region-relay.ts';
import { RelaySender } from './relay-sender.ts';
import { replicaBatches } from './replica-batches.ts';
import { replicaClients } from './replica-clients.ts';

export interface CoordinatorFeature {
  readonly local: LocalReplica;
  readonly coordinator: Coordinator;
  readonly relay: RegionRelay;
  readonly batchCalls: RecordBatchCalls;
  readonly claims: Claims;
  readonly claimKeeper: ClaimKeeper;
  readonly claimCalls: LocalClaims['calls'];
}

/** What the coordinator needs from the repair feature. */
type RepairHooks = Pick<CoordinatorDependencies, 'hints' | 'discardCorrupt'> &
  Pick<LocalReplicaDependencies, 'storeState'>;

/** The maximum number of keys that can wait for a repair. */
const repairsMax = 10_000;

export function buildCoordinator(
  node: NodeContext & ReplicaParts & RecordAccess & ClusterState & Membership,
  { hints, discardCorrupt, storeState }: RepairHooks,
): CoordinatorFeature {
  const { self, env, log, metrics, layout, records, peers } = node;
  const disk = node.store.load;
  const onUnexpected = (error: unknown): void => log.error({ error }, 'a replica call failed unexpectedly');
  const local = new LocalReplica(self, {
    records,
    layout,
    timers: env.timers,
    disk,
    storeState,
    onUnexpected,
  });
  const batchCalls = recordBatchCalls({ ...node, disk, storeState });
  const claimKeeper = new ClaimKeeper(node);
  const { table } = claimKeeper;
  const localClaims = new LocalClaims({ clock: node.clock, table, records, storeState, peers });
  const claims = new Claims({ env, table, local: localClaims, peers });
  const siblingAlarm = new SiblingAlarm({
    monotonicMs: () => env.clock.monotonicMs(),
    count: (bucket) => metrics.manySiblings(bucket).add(),
    warn: (fields, message) => log.warn(fields, message),
  });
  const coordinator = new Coordinator(
    {
      self,
      env,
      clusterTime: node.clusterTime,
      hash64: node.keyHash64,
      layout,
      clientOf: replicaClients(layout, local, (peer) => peers.link(peer)),
      replica: node.replica,
      storeState,
      claims,
      hints,
      batches: replicaBatches({
        self,
        env,
        local: batchCalls,
        linkOf: (peer) => peers.link(peer),
        onUnexpected,
      }),
      relays: new RelaySender({ env, peers, metrics: metrics.wan }),
      health: peers,
      disks: node.disks,
      slow: peers.slow,
      disk,
      onBypass: () => metrics.slowDiskWrites.add(),
      metrics,
      siblingAlarm,
      repairThrottle: node.background.throttle('urgent'),
      discardCorrupt,
    },
    { ...node.config.reads, repairsMax },
  );
  const repairLater = coordinator.repairLater.bind(coordinator);
  const relay = new RegionRelay({ clock: env.clock, layout, records, peers, hints, storeState, repairLater });
  return { local, coordinator, relay, batchCalls, claims, claimKeeper, claimCalls: localClaims.calls };
}
