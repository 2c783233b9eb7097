/**
 * Touch in linearizable buckets. A touch keeps the revision and never shortens a lifetime, because a late touch must not end a
 * lock early.
 */

import type { ChangedValue } from '../../core/linearizable/key-request.ts';
import { contextOfRevision, type LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import type { TouchRequest, TouchResponse } from '../../gen/kindred/v1/kv.ts';
import type { NamedKey } from '../key-value/named-key.ts';
import type { OperationRun } from '../key-value/operation.ts';
import { bodySum, expiresAt, writeChoices } from './linearizable-options.ts';
import { rejection, reportMessage } from './linearizable-writes.ts';

export async function touchLinearizable(
  { context, expiry, options }: TouchRequest,
  key: NamedKey,
  run: OperationRun<'touch'>,
): Promise<TouchResponse> {
  const { node, how } = run;
  const { tokens, metrics } = node;
  const causality = { $case: 'context', value: context } as const;
  const asked = { tokens, isRetry: how.isRetry, body: bodySum('touch') };
  const choices = writeChoices({ causality, options }, key, asked);
  // Without a context, the bucket's own rule for blind writes would refuse to touch an existing value.
  const condition = choices.from === 'context' ? choices.condition : undefined;
  const change = (state: LinearizableRecord, _stamp: number, nowMicros: number): ChangedValue | undefined => {
    const { value } = state;
    if (value === undefined) return undefined;
    const asked = expiresAt(expiry, key.bucket, state, nowMicros);
    return { value, expiresAt: later(state.expiresAt, asked), keepsRevision: true };
  };
  const result = await node.keyOperations.execute(run.keyOperation(key, { ...choices, condition, change }));
  if (result.kind === 'forwarded') return run.forwarded(result);
  if (result.kind === 'unchanged') {
    const { state } = result;
    if (state.value !== undefined) throw rejection('conflict', state);
    const seen = tokens.encode(contextOfRevision(state.revision), key.recordKey);
    return { applied: false, context: seen, report: undefined };
  }
  const { revision, isReplayed, report } = result;
  if (isReplayed) metrics.replayedWrites.add();
  return {
    applied: true,
    context: tokens.encode(contextOfRevision(revision), key.recordKey),
    report: reportMessage(report, isReplayed),
  };
}

/** `undefined`: never. */
function later(one: number | undefined, other: number | undefined): number | undefined {
  return one === undefined || other === undefined ? undefined : Math.max(one, other);
}
