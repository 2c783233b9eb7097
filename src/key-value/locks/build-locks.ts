/** Connects the streams of a lock's waiters with the queue on its leader. */

import { planWatches } from '../../config/memory-budget.ts';
import type { NodeContext } from '../../context/node-context.ts';
import type { AskedKey } from '../../core/cluster-map/voting-stores.ts';
import type { NodeId } from '../../core/identity.ts';
import { stableClassOf } from '../../core/layout/owner-class.ts';
import { partitionOf, tokenOf } from '../../core/layout/token.ts';
import type { LinearizableParts } from '../../linearizable/build-linearizable.ts';
import type { KeyOperations } from '../../linearizable/key-operation.ts';
import type { Membership } from '../../membership/build-membership.ts';
import { request } from '../../peer-link/peer-request.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';
import type { NamedKey } from '../named-key.ts';
import { keepaliveMs } from './lock-leader.ts';
import { LockQueues } from './lock-queues.ts';
import { WaitingStreams } from './waiting-streams.ts';

export interface LockParts {
  readonly lockQueues: LockQueues;
  readonly waitingStreams: WaitingStreams;
  readonly lockCalls: Required<Pick<PeerCallHandlers, 'lockWaiters' | 'wakeWaiter'>>;
}

/** A node takes half as many waiters as watches, within these bounds. The upper one limits the size of a keepalive. */
const streams = { min: 2_000, max: 10_000 };

export function buildLocks(
  node: NodeContext & Membership & LinearizableParts,
  keyOperations: KeyOperations,
): LockParts {
  const { self, env, config, layout, peers, leaders, keyCoordinator, reportIncident } = node;
  const shared = { env, keyOperations, reportIncident };
  const options = { timeoutMs: keepaliveMs };
  const placeOf = ({ recordKey, bucket }: NamedKey): AskedKey =>
    keyCoordinator.keyOf(recordKey, stableClassOf(bucket));
  const keyOf = (recordKey: Uint8Array): NamedKey | undefined => {
    const bucket = layout.bucketOf(recordKey);
    return bucket?.conflictPolicy === 'linearizable' ? { bucket, recordKey } : undefined;
  };
  const lockQueues: LockQueues = new LockQueues({
    ...shared,
    clusterTime: node.clusterTime,
    ledKey(recordKey) {
      const key = keyOf(recordKey);
      return key && leaders.of(placeOf(key)).present && key;
    },
    call(key, { node: to, id }) {
      if (to === self) waitingStreams.wake(key, id);
      // If this call is lost, the reply to the next keepalive wakes the waiter.
      else void request(peers.link(to as NodeId), 'wakeWaiter', { key, id }, options);
    },
  });
  const { watchesMax } = planWatches(config.memory.budgetBytes);
  const waitingStreams: WaitingStreams = new WaitingStreams(
    {
      ...shared,
      keyOf,
      streamGuard: node.streamGuard,
      partitionOf: (recordKey) => partitionOf(tokenOf(layout.hash64, recordKey), layout.partitions),
      likelyLeader: (key) => keyCoordinator.relayTargetOf(placeOf(key)),
      async send(leader, waiters) {
        if (leader === self) return lockQueues.update(self, waiters);
        const outcome = await request(peers.link(leader as NodeId), 'lockWaiters', waiters, options);
        return outcome.kind === 'reply' ? outcome.value : undefined;
      },
    },
    Math.min(streams.max, Math.max(streams.min, Math.floor(watchesMax / 2))),
  );
  const lockCalls: LockParts['lockCalls'] = {
    lockWaiters: (call, from) => ({ $case: 'lockWaitersQueued', value: lockQueues.update(from.node, call) }),
    wakeWaiter({ key, id }) {
      waitingStreams.wake(key, id);
      return { $case: 'waiterWoken', value: {} };
    },
  };
  return { lockQueues, waitingStreams, lockCalls };
}
