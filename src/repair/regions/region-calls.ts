/**
 * Wraps the read and exchange handlers so that they enforce the rules for regions and new stores. Also adds the handler for
 * barrier steps.
 */

import type { NodeId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import type { PartitionState } from '../../core/partition-state.ts';
import { Origin } from '../../gen/kindred/peer/v1/peer.ts';
import type { ReplyBody } from '../../peer-link/peer-calls.ts';
import type { PeerCallHandlers, PeerResponse } from '../../peer-link/served-calls.ts';
import { notSynced, stateFields } from '../../peer-link/state-fields.ts';
import type { StoreState } from '../store-state.ts';
import type { BarrierSteps } from './barrier-steps.ts';
import type { HintBacklog } from './hint-backlog.ts';

type Reply = ReplyBody | Promise<ReplyBody>;

/** Even an empty partition reports a corrupt record, because it can't finish syncing until read repair has restored that record. */
function statedRead(reply: Reply, state: PartitionState, isRepair: boolean): Reply {
  if (state === 'complete') return reply;
  if (reply instanceof Promise) return reply.then((later) => statedRead(later, state, isRepair));
  if (reply.$case !== 'stored') return reply;
  if (state === 'empty' && !isRepair) return notSynced;
  return { $case: 'stored', value: { ...reply.value, ...stateFields[state] } };
}

function statedMerge(response: PeerResponse, state: PartitionState): PeerResponse {
  const stated = (reply: ReplyBody): ReplyBody =>
    reply.$case === 'merged' ? { $case: 'merged', value: { ...reply.value, ...stateFields[state] } } : reply;
  return 'after' in response ? { ...response, reply: stated(response.reply) } : stated(response);
}

interface RegionCallsDependencies {
  readonly store: { readonly hints: { readonly hasMadeHere: boolean } };
  readonly storeState: StoreState;
  readonly backlog: Pick<HintBacklog, 'isReplayingTo' | 'isReceiving' | 'received'>;
  readonly barrierSteps: Pick<BarrierSteps, 'calls'>;
}

export function withRegionCalls(
  calls: PeerCallHandlers & Required<Pick<PeerCallHandlers, 'followChanges'>>,
  { store, storeState, backlog, barrierSteps }: RegionCallsDependencies,
): PeerCallHandlers {
  const { read, find, merge, listLeaf, readTree, followChanges } = calls;
  return {
    ...calls,
    ...barrierSteps.calls,
    read: (call, context) =>
      statedRead(read(call, context), storeState.ofKey(call.key), call.repair === true),
    find: (call, context) => {
      const reply = find(call, context);
      // A reply is delayed only if the write was found, and then the state doesn't matter.
      if (reply instanceof Promise || reply.$case !== 'found' || reply.value.found) return reply;
      return { $case: 'found', value: { ...reply.value, ...stateFields[storeState.ofKey(call.key)] } };
    },
    merge: (call, context) => {
      // A new store must not postpone its exchanges, because quorum reads wait for them.
      if (call.origin === Origin.ORIGIN_HINT && storeState.isComplete)
        backlog.received(context.node, call.record.length);
      const response = merge(call, context);
      const state = storeState.ofKey(call.key);
      if (state === 'complete') return response;
      return response instanceof Promise
        ? response.then((later) => statedMerge(later, state))
        : statedMerge(response, state);
    },
    listLeaf: async (call, context) => {
      const reply = await listLeaf(call, context);
      return reply.$case === 'leafEntries' && backlog.isReceiving
        ? { ...reply, value: { ...reply.value, replaying: true } }
        : reply;
    },
    followChanges: (call, context) =>
      storeState.ofKey(call.from) === 'empty' ? notSynced : followChanges(call, context),
    readTree: (call, context) => {
      if (call.level !== 0) return readTree(call, context);
      const state = storeState.sharedWith(context.node as NodeId, call.replication as OwnerClass);
      const replaying = backlog.isReplayingTo(context.node);
      const syncing = storeState.isJoiningRegions;
      const hasStrandedWrites = store.hints.hasMadeHere;
      if (state === 'complete' && !replaying && !syncing && !hasStrandedWrites)
        return readTree(call, context);
      const fields = { ...stateFields[state], syncing, replaying, hasStrandedWrites };
      return Promise.resolve(readTree(call, context)).then((reply) =>
        reply.$case === 'treeHashes' ? { ...reply, value: { ...reply.value, ...fields } } : reply,
      );
    },
  };
}
