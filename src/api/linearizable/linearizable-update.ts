/** Implements Update for linearizable buckets. The leader applies changes serially, so counters are exact. */

import { bytesInPlaceMax } from '../../core/causality/record-growth.ts';
import { grouped, invalid, OperationError } from '../../core/coordinator/failure.ts';
import { type ContentChange, encodeContent, updateContent } from '../../core/linearizable/key-content.ts';
import type { ChangedValue, KeyRequest } from '../../core/linearizable/key-request.ts';
import {
  contextOfRevision,
  dotOfRevision,
  type LinearizableRecord,
} from '../../core/linearizable/linearizable-record.ts';
import type { TotalRejection } from '../../core/linearizable/running-totals.ts';
import { shownRecord } from '../../core/linearizable/shown-record.ts';
import type { UpdateRequest, UpdateResponse } from '../../gen/kindred/v1/kv.ts';
import { responseValue } from '../key-value/merged-value.ts';
import type { NamedKey } from '../key-value/named-key.ts';
import type { OperationRun } from '../key-value/operation.ts';
import type { WireExpiry } from '../key-value/request-options.ts';
import { writerIdOf } from '../key-value/update-changes.ts';
import { expiresAt, writeChoices } from './linearizable-options.ts';
import { rejection, reportMessage, typeMismatch } from './linearizable-writes.ts';

type Rejection =
  | TotalRejection['kind']
  | 'counted-before'
  | 'type-mismatch'
  | 'too-many-members'
  | 'too-many-bytes'
  | 'bucket-full';

export async function updateLinearizable(
  { context, options }: UpdateRequest,
  asked: {
    readonly changes: readonly ContentChange[];
    readonly ttl: WireExpiry;
    readonly fingerprint: number;
  },
  key: NamedKey,
  run: OperationRun<'update'>,
): Promise<UpdateResponse> {
  const { node, how } = run;
  const { tokens, metrics, membersMax, limits } = node;
  const { changes } = asked;
  const causality = { $case: 'context', value: context } as const;
  const choices = writeChoices({ causality, options }, key, {
    tokens,
    isRetry: how.isRetry,
    body: asked.fingerprint,
  });
  const condition = choices.from === 'context' ? choices.condition : undefined;
  let rejected: Rejection | undefined;
  let made: LinearizableRecord | undefined;
  const change = (state: LinearizableRecord, stamp: number, nowMicros: number): ChangedValue | undefined => {
    const updated = updateContent(state, changes, membersMax, stamp);
    rejected = updated.kind === 'updated' ? undefined : updated.kind;
    if (updated.kind !== 'updated') return undefined;
    const value = updated.content && encodeContent(updated.content);
    const grows = updated.grows || (value?.length ?? 0) > (state.value?.length ?? 0) + bytesInPlaceMax;
    // The size includes the internal state of running totals. A record above the limit might be too large to send to a peer.
    if (grows && (value?.length ?? 0) > limits.recordBytesMax) {
      rejected = 'too-many-bytes';
      return undefined;
    }
    if (grows && node.storedBytes.isFull(key.bucket.name)) {
      rejected = 'bucket-full';
      return undefined;
    }
    // An update sets the expiration time only when it creates the value. After that, only Touch can change it.
    const changed = {
      value,
      expiresAt:
        state.value === undefined ? expiresAt(asked.ttl, key.bucket, state, nowMicros) : state.expiresAt,
    };
    made = { ...state, ...changed };
    return changed;
  };
  const request: KeyRequest = {
    ...choices,
    condition,
    change,
    // A key stores only a few request IDs. Don't store one for a running total, because the counter detects those retries itself.
    // An update with a context still needs its ID stored. Otherwise a retry would fail, because the first attempt made the context
    // stale.
    mark: condition === undefined && changes.every(isCountedTotal) ? undefined : choices.mark,
    joins: condition === undefined,
  };
  const result = await node.keyOperations.execute(run.keyOperation(key, request));
  if (result.kind === 'forwarded') return run.forwarded(result);
  const response = (
    state: LinearizableRecord | undefined,
    revision: number,
    isReplayed: boolean,
  ): UpdateResponse => {
    if (isReplayed) metrics.replayedWrites.add();
    return {
      value: state && responseValue(shownRecord({ ...state, revision }).state, 0),
      context: tokens.encode(contextOfRevision(revision), key.recordKey),
      report: reportMessage(result.report, isReplayed),
      dot: dotOfRevision(revision),
      ...(changes.some(isNewWriter) && { writerId: writerIdOf(revision) }),
    };
  };
  if (result.kind === 'written')
    return response(result.isReplayed ? undefined : made, result.revision, result.isReplayed);
  const { state } = result;
  switch (rejected) {
    case 'counted-before':
      return response(state, state.revision, true);
    case 'writer-expired':
      throw new OperationError({ kind: rejected, outcome: choices.isRetry ? 'unknown' : 'not-applied' });
    case 'other-total':
      throw invalid(
        'changes',
        'the running total differs from the one sent earlier with this sequence number; use the next sequence number',
        'request-id-reused',
      );
    case 'type-mismatch':
      throw typeMismatch(state);
    case 'too-many-members':
      throw invalid(
        'record',
        'the value would have more members and fields than data_types.members_max allows; split it across several keys',
        'too-large',
      );
    case 'too-many-bytes':
      throw invalid(
        'record',
        `the value would exceed ${grouped(limits.recordBytesMax)} bytes; split it across several keys`,
        'too-large',
      );
    case 'bucket-full':
      throw new OperationError({ kind: rejected, bucket: key.bucket.name });
    case undefined:
      throw rejection('conflict', state);
  }
}

function isNewWriter(change: ContentChange): boolean {
  return change.type === 'runningTotal' && change.writer === 0;
}

function isCountedTotal(change: ContentChange): boolean {
  return change.type === 'runningTotal' && change.writer !== 0;
}
