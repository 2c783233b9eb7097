/** Encodes the state of a partition in replies. */

import type { PartitionState } from '../core/partition-state.ts';
import { ReplicaError_Kind, PartitionState as StateNumber } from '../gen/kindred/peer/v1/peer.ts';
import { type ReplyBody, replicaError } from './peer-calls.ts';

export interface StateFields {
  readonly state?: StateNumber | undefined;
}

export const stateFields: Readonly<Record<PartitionState, StateFields>> = {
  complete: {},
  provisional: { state: StateNumber.PARTITION_STATE_PROVISIONAL },
  regional: { state: StateNumber.PARTITION_STATE_REGIONAL },
  rebuilding: { state: StateNumber.PARTITION_STATE_REBUILDING },
  empty: { state: StateNumber.PARTITION_STATE_EMPTY },
};

export function stateIn({ state }: StateFields): PartitionState {
  switch (state) {
    case undefined:
    case StateNumber.PARTITION_STATE_UNSPECIFIED:
      return 'complete';
    case StateNumber.PARTITION_STATE_PROVISIONAL:
      return 'provisional';
    case StateNumber.PARTITION_STATE_REGIONAL:
      return 'regional';
    case StateNumber.PARTITION_STATE_EMPTY:
      return 'empty';
    default:
      return 'rebuilding';
  }
}

/** The reply to a read that the partition's state doesn't allow. */
export const notSynced: ReplyBody = replicaError(
  ReplicaError_Kind.KIND_SYNCING,
  'the store is new and has not synced with the other replicas yet',
);
