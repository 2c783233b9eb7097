/**
 * Linearizable keys: this node as their owner, as their leader, and as the node that clients ask. Part of the composition root.
 */

import type { KeyValueService } from '../../api/key-value/key-value-service.ts';
import { MalformedError } from '../../core/binary.ts';
import { bucketsToForget } from '../../core/cluster-map/deleted-buckets.ts';
import { keyRecoveryAdvice } from '../../core/cluster-map/recovery-advice.ts';
import type { NodeId } from '../../core/identity.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { NotLeadingError } from '../../core/linearizable/not-leading.ts';
import { Deadlines } from '../../env/deadlines.ts';
import type { KeyLed } from '../../gen/kindred/peer/v1/peer.ts';
import { KeyCollection } from '../../linearizable/key-collection.ts';
import { KeyCoordinator } from '../../linearizable/key-coordinator.ts';
import { KeyMaintenance } from '../../linearizable/key-maintenance.ts';
import { Leaders } from '../../linearizable/leaders.ts';
import { type OwnerClient, OwnOwner } from '../../linearizable/owner-client.ts';
import type { OwnersQuery } from '../../linearizable/owners-query.ts';
import { ownerCalls, PeerOwner } from '../../linearizable/peer-owner.ts';
import type { StoreRebuild } from '../../linearizable/store-rebuild.ts';
import { VotingOwners } from '../../linearizable/voting-owners.ts';
import type { Peers } from '../../membership/peers.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';
import { EngineError } from '../../storage/engine.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

export interface LinearizableParts {
  readonly keyCoordinator: KeyCoordinator;
  readonly leaders: Leaders;
  readonly keyMaintenance: KeyMaintenance;
  readonly keyCollection: KeyCollection;
}

type Rebuilt = { readonly storeRebuild: Pick<StoreRebuild, 'isCopying'> };

/**
 * A node with more bytes than this waiting for its disk does not lead. Followers accept as much from one leader: see
 * `PeerServerOptions`.
 */
const queuedBytesMax = 64 * 2 ** 20;
/** A node that has missed this many heartbeats does not lead. */
const heartbeatsMissed = 2.5;
const nothing = new Uint8Array(0);

export function wireLinearizable(
  { env, log, layout, keyHash64, background, metrics }: Foundation,
  { replica, peers, storeRebuild }: { readonly replica: ReplicaParts; readonly peers: Peers } & Rebuilt,
  options: { readonly startedAtMicros: number; readonly heartbeatMs: number; readonly graceMs: number },
): LinearizableParts {
  const { store, agreed } = replica;
  const { replicaId } = store.identity;
  const { id: self } = layout.self;
  const owners = new VotingOwners(layout);
  const own = new OwnOwner({
    records: agreed,
    store: replicaId,
    serving: () => layout.serving,
    isStorageFailure: (error) => error instanceof EngineError,
  });
  const clientOf = (node: NodeId): OwnerClient => (node === self ? own : new PeerOwner(peers.link(node)));
  const isUp = (node: NodeId): boolean => peers.isUp(node);
  const isResponding = (node: NodeId): boolean => {
    const silentMs = peers.heartbeatAgoMs(node) ?? 0;
    return isUp(node) && silentMs < heartbeatsMissed * options.heartbeatMs;
  };
  const storeOf = (node: NodeId): number | undefined =>
    node === self ? replicaId : peers.link(node).peer?.replicaId;
  const recoveryAdvice = (replicas: readonly NodeId[]): string | undefined =>
    keyRecoveryAdvice(layout.map, replicas, storeOf);
  const shared = { env, clock: env.clock, self, owners, clientOf, layout, storeOf, records: agreed };
  const leaders = new Leaders({
    ...shared,
    queries: new Deadlines<OwnersQuery>(env, (query) => query.end()),
    leader: { store: replicaId, process: options.startedAtMicros },
    promiseOf: (place) => store.promises.get(place),
    isUp: isResponding,
    isDiskBehind: () => store.queuedBytes > queuedBytesMax || storeRebuild.isCopying,
    onCorrupt: ({ recordKey, replication }, corruption) =>
      keyMaintenance.damaged(recordKey, replication, corruption),
    onTaken: () => metrics.linearizable.taken(),
    onEnded: (why) => metrics.linearizable.ended(why),
    onContended: () => metrics.linearizable.contended(),
    onUnsettled: ({ recordKey, replication }) => keyMaintenance.later(recordKey, replication),
  });
  layout.onChange((map, before) => leaders.forgetBuckets(bucketsToForget(map, before)));
  const keyCoordinator = new KeyCoordinator({
    ...shared,
    isUp,
    isResponding,
    recoveryAdvice,
    latencyMs: (node) => peers.latencyMs(node),
    hash64: keyHash64,
    partitions: layout.partitions,
    leaders,
    linkOf: (node) => peers.link(node),
  });
  const keyMaintenance: KeyMaintenance = new KeyMaintenance({
    env,
    coordinator: keyCoordinator,
    throttle: background.throttle('urgent'),
    isKept: (recordKey) => layout.bucketOf(recordKey)?.conflictPolicy === 'linearizable',
    isCopying: () => layout.step === 'copy',
    onError: (error) => {
      // Listeners of the store know of its failure already, and the node is stopping.
      if (error instanceof EngineError) log.debug({ error }, 'a linearizable key could not be written again');
      else log.error({ error }, 'a linearizable key could not be written again');
    },
  });
  store.records.onCorrupt((recordKey) => {
    const bucket = layout.bucketOf(recordKey);
    if (bucket?.conflictPolicy === 'linearizable') keyMaintenance.damaged(recordKey, bucket.replication);
  });
  const keyCollection = new KeyCollection(
    { env, self, owners, leaders, ownersChange: () => layout.step !== undefined },
    options,
  );
  return { keyCoordinator, leaders, keyMaintenance, keyCollection };
}

/** What other nodes ask of this one as an owner and as a leader. */
export function linearizableCalls(
  { env, layout }: Foundation,
  { store, agreed }: ReplicaParts,
  { keyCoordinator, keyMaintenance, storeRebuild }: LinearizableParts & Rebuilt,
  { executeOperation }: Pick<KeyValueService, 'executeOperation'>,
): Required<Pick<PeerCallHandlers, 'askOwner' | 'leadKey'>> {
  const replicationOf = (recordKey: Uint8Array): number => {
    const bucket = layout.bucketOf(recordKey);
    if (bucket?.conflictPolicy === 'linearizable') return bucket.replication;
    throw new MalformedError(`no linearizable bucket ${JSON.stringify(bucketNameOf(recordKey))}`);
  };
  return {
    ...ownerCalls({
      records: agreed,
      store: store.identity.replicaId,
      abstains: () => storeRebuild.isCopying,
      partitions: layout.partitions,
      placeOf: (recordKey) => keyCoordinator.keyOf(recordKey, replicationOf(recordKey)),
    }),
    leadKey: async (call, { deadlineMs, placedBy }) => {
      const { operation, replaces, relay, key } = call;
      if (operation.length === 0) {
        const leader = await keyMaintenance.lead(call, replicationOf(key));
        const value = leader === undefined ? tended : notLed(leader);
        return { $case: 'keyLed', value };
      }
      const timeoutMs = deadlineMs - env.clock.monotonicMs();
      try {
        const result = await executeOperation(operation, timeoutMs, placedBy, { replaces, relay });
        return { $case: 'keyLed', value: { led: true, result, leader: '', round: 0 } };
      } catch (error) {
        if (!(error instanceof NotLeadingError)) throw error;
        return { $case: 'keyLed', value: notLed(error.leader) };
      }
    },
  };
}

/** The answer to a call without an operation. */
const tended: KeyLed = { led: true, result: nothing, leader: '', round: 0 };

function notLed({ node, round }: NotLeadingError['leader']): KeyLed {
  return { led: false, result: nothing, leader: node ?? '', round };
}
