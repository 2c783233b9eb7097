/** Implements Update for linearizable buckets. The leader applies changes serially, so counters are exact. */

import { invalid, OperationError } from '../../core/failure.ts';
import type { ContentChange } from '../../core/linearizable/key-content.ts';
import {
  contextOfRevision,
  dotOfRevision,
  type LinearizableRecord,
} from '../../core/linearizable/linearizable-record.ts';
import { shownRecord } from '../../core/linearizable/shown-record.ts';
import type { UpdateRequest, UpdateResponse } from '../../gen/kindred/v1/kv.ts';
import type { ChangedValue, KeyRequest } from '../../linearizable/core/key-request.ts';
import { requestSumOf } from '../expiry-sum.ts';
import { responseValue } from '../merged-value.ts';
import type { NamedKey } from '../named-key.ts';
import type { OperationRun } from '../operation.ts';
import type { WireExpiry } from '../request-options.ts';
import { writerIdOf } from '../update-changes.ts';
import { type UncountedTotal, updatedValue } from './key-changes.ts';
import { writeChoices } from './linearizable-options.ts';
import { rejection, reportMessage } from './linearizable-writes.ts';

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
  const { tokens, metrics } = node;
  const { changes } = asked;
  const causality = { $case: 'context', value: context } as const;
  const choices = writeChoices({ causality, options }, key, {
    tokens,
    isRetry: how.isRetry,
    ...requestSumOf(asked.fingerprint, asked.ttl),
  });
  const condition = choices.from === 'context' ? choices.condition : undefined;
  let rejected: OperationError | UncountedTotal | undefined;
  let made: LinearizableRecord | undefined;
  const change = (state: LinearizableRecord, stamp: number, nowMicros: number): ChangedValue | undefined => {
    const changed = updatedValue(state, asked, { bucket: key.bucket, stamp, nowMicros }, node);
    if (typeof changed === 'string' || changed instanceof OperationError) {
      rejected = changed;
      return undefined;
    }
    rejected = undefined;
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
    default:
      throw rejected ?? rejection('conflict', state);
  }
}

function isNewWriter(change: ContentChange): boolean {
  return change.type === 'runningTotal' && change.writer === 0;
}

function isCountedTotal(change: ContentChange): boolean {
  return change.type === 'runningTotal' && change.writer !== 0;
}
