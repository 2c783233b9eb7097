/** Implements Rewind for linearizable buckets. It needs no saved history, because an import never changes a key that has a value. */

import { bytesInPlaceMax } from '../core/causality/record-growth.ts';
import type { RewindIntent } from '../core/causality/write-intent.ts';
import { OperationError, tooLarge } from '../core/failure.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { encodeContent, updateContent } from '../core/linearizable/key-content.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import type { RewindRequest } from '../gen/kindred/v1/export.ts';
import { PutResponse } from '../gen/kindred/v1/kv.ts';
import {
  deleteRejection,
  recordingOf,
  replaceRejection,
  tooManyMembers,
} from '../key-value/linearizable/key-changes.ts';
import { writeChoices } from '../key-value/linearizable/linearizable-options.ts';
import { rejection } from '../key-value/linearizable/linearizable-writes.ts';
import type { NamedKey } from '../key-value/named-key.ts';
import type { OperationDependencies, OperationRun } from '../key-value/operation.ts';
import type { ChangedValue } from '../linearizable/core/key-request.ts';

interface Target {
  readonly key: NamedKey;
  readonly run: OperationRun<'put'>;
  readonly encodeForwarded: () => Uint8Array;
}

export async function rewindLinearizable(
  { context, options }: RewindRequest,
  intent: RewindIntent,
  { key, run, encodeForwarded }: Target,
): Promise<PutResponse> {
  const { node } = run;
  const { ifAbsent, isDryRun, isRetry } = intent;
  const causality = { $case: 'context', value: context } as const;
  const choices = writeChoices({ causality, options }, key, { tokens: node.tokens, isRetry, body: 0 });
  const recording = recordingOf(key.bucket, node, () => run.author);
  let changed: ChangedValue | OperationError | undefined;
  const operation = run.keyOperation(key, {
    // The revision of an absent key can change without a write.
    condition: ifAbsent ? { kind: 'absent' } : choices.condition,
    mark: isDryRun ? undefined : choices.mark,
    isRetry,
    change(state, stamp) {
      changed = rewoundValue(state, intent, { bucket: key.bucket, stamp }, node);
      return changed instanceof OperationError || isDryRun ? undefined : { ...changed, recording };
    },
  });
  const result = await node.keyOperations.execute({ ...operation, encodeForwarded });
  if (result.kind === 'forwarded') return run.forwarded(result);
  if (result.kind === 'written') return PutResponse.create();
  if (changed instanceof OperationError) throw changed;
  if (isDryRun && changed !== undefined) return PutResponse.create();
  throw rejection(ifAbsent ? 'key-exists' : 'conflict', result.state);
}

function rewoundValue(
  state: LinearizableRecord,
  { versions: [version], changes, expiresAt }: RewindIntent,
  write: { readonly bucket: Bucket; readonly stamp: number },
  node: OperationDependencies,
): ChangedValue | OperationError {
  if (version?.value !== undefined) {
    const value = encodeContent({ kind: 'plain', value: version.value });
    return replaceRejection(state, value, 0, write.bucket, node) ?? { value, expiresAt: version.expiresAt };
  }
  if (changes.length === 0) return deleteRejection(state, node) ?? { value: undefined, expiresAt: undefined };
  const updated = updateContent({ ...state, value: undefined }, changes, node.membersMax, write.stamp, true);
  if (updated.kind !== 'updated' || updated.content === undefined) return tooManyMembers();
  const value = encodeContent(updated.content);
  if (value.length > Math.max(node.limits.recordBytesMax, state.value?.length ?? 0))
    return tooLarge('record', value.length, node.limits.recordBytesMax);
  return replaceRejection(state, value, bytesInPlaceMax, write.bucket, node) ?? { value, expiresAt };
}
