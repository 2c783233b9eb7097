/** Sets up the acceptor, leader and coordinator for linearizable keys. */

import type { ContextTokens } from '../../core/causality/record-codec.ts';
import type { DiskLevels } from '../../core/disk-reserve.ts';
import { stableClassOf } from '../../core/layout/owner-class.ts';
import type { KeyValueService } from '../../key-value/key-value-service.ts';
import { KeyCollection } from '../../linearizable/key-collection.ts';
import { KeyCoordinator } from '../../linearizable/key-coordinator.ts';
import { KeyMaintenance } from '../../linearizable/key-maintenance.ts';
import { Leaders } from '../../linearizable/leaders.ts';
import { type LinearizableCalls, linearizableHandlers } from '../../linearizable/linearizable-calls.ts';
import { OwnerClient } from '../../linearizable/owner-client.ts';
import { PartitionRegions } from '../../linearizable/partition-regions.ts';
import { hasFloor } from '../../linearizable/revision-floors.ts';
import type { StoreRebuild } from '../../linearizable/store-rebuild.ts';
import { VotingOwners } from '../../linearizable/voting-owners.ts';
import type { Peers } from '../../membership/peers.ts';
import { bucketsToForget } from '../../reconfiguration/core/deleted-buckets.ts';
import { logFailure } from '../../storage/log-failure.ts';
import { BlockedRequests } from '../../transaction/blocked-requests.ts';
import { KeySteps } from '../../transaction/key-steps.ts';
import { QuotaSweep } from '../../transaction/quota-sweep.ts';
import { TransactionCoordinator } from '../../transaction/transaction-coordinator.ts';
import { readFromLeader, unlessFailed } from '../../watch/api/watched-reads.ts';
import type { Foundation } from '../foundation.ts';
import { prefetchingKeyOperations } from '../prefetching.ts';
import type { ReplicaParts } from './wire-replica.ts';

export interface LinearizableParts {
  readonly keyCoordinator: KeyCoordinator;
  readonly leaders: Leaders;
  readonly keyMaintenance: KeyMaintenance;
  readonly keyCollection: KeyCollection;
  readonly steps: KeySteps;
  readonly blocked: BlockedRequests;
  readonly transactions: TransactionCoordinator;
  readonly quotaSweep: QuotaSweep;
}

type Rebuilt = { readonly storeRebuild: Pick<StoreRebuild, 'isCopying'> };

export function wireLinearizable(
  foundation: Foundation,
  {
    replica,
    peers,
    storeRebuild,
    disks,
    tokens,
  }: {
    readonly tokens: ContextTokens;
    readonly disks: DiskLevels;
    readonly replica: ReplicaParts;
    readonly peers: Peers;
  } & Rebuilt,
  options: { readonly startedAtMicros: number; readonly heartbeatMs: number; readonly graceMs: number },
): LinearizableParts {
  const { env, log, layout, keyHash64, background, metrics, admission } = foundation;
  const { store: disk, acceptor: records } = replica;
  const store = disk.identity.replicaId;
  const base = { env, self: layout.self.id, layout, peers, records, owners: new VotingOwners(layout) };
  const client = new OwnerClient({ ...base, store, heartbeatMs: options.heartbeatMs });
  const regions = new PartitionRegions({
    ...base,
    regionOf: layout.regionOf,
    roundTripMs: (node) => peers.liveness.regions.roundTripMs(node),
    isResponding: (node) => client.isResponding(node),
  });
  const shared = { ...base, regions };
  const leaders = new Leaders({
    ...shared,
    client,
    disk,
    disks,
    storeRebuild,
    promises: disk.promises,
    leader: { store, process: options.startedAtMicros },
    metrics: metrics.linearizable,
    onCorrupt: (key, corruption) => keyMaintenance.scheduleRepair(key.recordKey, key.ownerClass, corruption),
    onUnsettled: (key) => keyMaintenance.later(key.recordKey, key.ownerClass),
  });
  const { partitions } = layout;
  const space = { disks, self: layout.self.id };
  const steps: KeySteps = new KeySteps({
    ...space,
    env,
    keyOperations: prefetchingKeyOperations(replica.prefetcher, (operation) =>
      keyCoordinator.execute(operation),
    ),
    hasFloor: ({ bucket, recordKey }, revision) =>
      hasFloor({ ...shared, client }, keyCoordinator.keyOf(recordKey, stableClassOf(bucket)), revision),
    onUnlocked: (recordKey) => blocked.unlocked(recordKey),
  });
  const resolving = {
    env,
    steps,
    metrics: metrics.linearizable,
    onError: logFailure(log, 'cleanup of a transaction'),
  };
  const blocked = new BlockedRequests({ ...resolving, regions });
  const transactions = new TransactionCoordinator({ ...resolving, ...space, admission });
  const keyCoordinator = new KeyCoordinator({
    ...shared,
    client,
    leaders,
    blocked,
    partitions,
    hash64: keyHash64,
  });
  const throttle = background.throttle('urgent');
  const keyMaintenance: KeyMaintenance = new KeyMaintenance({ ...shared, log, keyCoordinator, throttle });
  const keyCollection = new KeyCollection({ ...shared, leaders, blocked }, options);
  layout.onChange((map, before) => leaders.forgetBuckets(bucketsToForget(map, before)));
  disk.records.onCorrupt((recordKey) => keyMaintenance.foundCorrupt(recordKey));
  const quotaSweep = wireQuotaSweep(foundation, replica, { steps, keyCoordinator }, tokens);
  return { keyCoordinator, leaders, keyMaintenance, keyCollection, steps, blocked, transactions, quotaSweep };
}

function wireQuotaSweep(
  { env, log, layout, background }: Foundation,
  { store, storedBytes }: ReplicaParts,
  { steps, keyCoordinator: keyOperations }: Pick<LinearizableParts, 'steps' | 'keyCoordinator'>,
  tokens: ContextTokens,
): QuotaSweep {
  const sweep = new QuotaSweep({
    env,
    layout,
    storedBytes,
    steps,
    records: store.records,
    throttle: background.throttle('scan'),
    read: ({ bucket, deadlineMs }, recordKey) =>
      unlessFailed(readFromLeader({ keyOperations, tokens }, { bucket, recordKey }, true, deadlineMs)),
    onError: logFailure(log, 'cleanup of ended leases'),
  });
  background.onMeasurement(() => sweep.poll());
  return sweep;
}

/** The handlers for this node's acceptor and leader roles. */
export function linearizableCalls(
  { env, layout }: Foundation,
  { store, acceptor: records }: ReplicaParts,
  parts: LinearizableParts & Rebuilt,
  { executeOperation, planOf }: Pick<KeyValueService, 'executeOperation' | 'planOf'>,
): LinearizableCalls {
  const { replicaId } = store.identity;
  return linearizableHandlers({
    ...parts,
    env,
    layout,
    records,
    store: replicaId,
    executeOperation,
    serveStep: (target, step) => parts.steps.serve(target, step, planOf),
  });
}
