/** Converts between the record of a key and the result of a transaction's step. */

import { absentSince, type LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import type { KeyStepResult } from '../gen/kindred/peer/v1/transaction.ts';
import type { ChangedValue } from '../linearizable/core/key-request.ts';

/** At most one of `failedCheck`, `rejection` and `changed` is set. None is set if the key passes its checks and has no mutation. */
export interface Evaluation extends Pick<KeyStepResult, 'failedCheck' | 'rejection'> {
  readonly changed?: ChangedValue;
  /** True if the reason for `rejection` is a full disk or a storage quota. */
  readonly needsRoom?: boolean;
}

const nothing = new Uint8Array(0);

export function resultOf(
  { revision, value, expiresAt, lease, intent }: LinearizableRecord,
  { changed, failedCheck, rejection, needsRoom = false }: Evaluation,
  wantsValue: boolean,
): Omit<KeyStepResult, 'writtenAt' | 'isDiskLow' | 'youngestWaiter'> {
  // An earlier copy of the lock request may have staged nothing, for example because the bucket was full at the time.
  const isUnusable = intent === undefined || (changed !== undefined && intent.staged === undefined);
  return {
    isUnknown: false,
    isRunning: false,
    isBlocked: false,
    revision,
    value: wantsValue ? value : value && nothing,
    expiresAt,
    // The key is a view of the record, which would otherwise stay in memory until the transaction ends.
    lease: lease && { ...lease, recordKey: new Uint8Array(lease.recordKey) },
    intentStamp: isUnusable ? 0 : intent.stamp,
    failedCheck,
    rejection,
    needsRoom,
    freesSpace: changed !== undefined && (changed.value?.length ?? 0) < (value?.length ?? 0),
    valueBytes: value?.length ?? 0,
  };
}

/** Returns the part of the key's record that a result includes. */
export function stateOf({
  revision,
  value,
  writtenAt,
  expiresAt,
  lease,
  history,
}: KeyStepResult): LinearizableRecord {
  return { ...absentSince(revision), value, writtenAt, expiresAt, lease, history };
}
