/** GetWriteOutcome looks up a write by request ID, so that a client can recover from a lost response. */

import type { Coordination, ReadOperation, ReadResult, WriteOperation } from '../coordinator/operation.ts';
import type { Dot } from '../core/causality/clocks.ts';
import { type CausalContext, contextAfterWrite, contextOf } from '../core/causality/record.ts';
import { findAttempt } from '../core/causality/request-memory.ts';
import { invalid, OperationError } from '../core/failure.ts';
import type { Env } from '../env/env.ts';
import { GetWriteOutcomeResponse_Outcome } from '../gen/kindred/v1/kv.ts';
import { outcomeOfLinearizable } from './linearizable/linearizable-reads.ts';
import type { ClientOperation } from './operation.ts';
import { requestIdOf } from './request-options.ts';

export const getWriteOutcome: ClientOperation<'getWriteOutcome'> = {
  name: 'getWriteOutcome',
  kind: 'read',
  // Accept any permission, because a client that is allowed to write the key might not be allowed to read it.
  verb: 'any',
  async execute(request, run) {
    const { coordination, tokens } = run.node;
    const requestId = requestIdOf(request.requestId, 'request_id');
    if (requestId === undefined) {
      throw invalid('request_id', 'is required; pass the 16-byte request ID that was sent with the write');
    }
    const key = run.key(request.key);
    if (key.bucket.conflictPolicy === 'linearizable')
      return await outcomeOfLinearizable(key, requestId, request.options, run);
    const asked = run.read(key, request.options);
    const found = await coordination.findWrite(asked, requestId);
    const read: ReadOperation = { ...asked, fallback: [], minContext: undefined };
    let dot: Dot | undefined;
    let context: CausalContext;
    if (found.kind === 'applied') {
      dot = found.dot;
      const held = contextOf((await readAfterFound(coordination, read))?.record);
      context = contextAfterWrite(held, dot, held.writtenAt);
    } else {
      const { record } = await coordination.read(read);
      // Check the record too, because the write may have arrived after the lookup above.
      dot = record && findAttempt(record, requestId)?.dot;
      context = contextOf(record);
    }
    return {
      outcome:
        dot === undefined
          ? GetWriteOutcomeResponse_Outcome.OUTCOME_NOT_SEEN
          : GetWriteOutcomeResponse_Outcome.OUTCOME_APPLIED,
      dot,
      context: tokens.encode(context, asked.recordKey),
    };
  },
};

/** Reads the key, but returns `undefined` on failure so that the client still learns that its write was found. */
async function readAfterFound(
  coordination: Coordination,
  read: ReadOperation,
): Promise<ReadResult | undefined> {
  try {
    return await coordination.read(read);
  } catch (error) {
    if (error instanceof OperationError) return undefined;
    throw error;
  }
}

/** A replica that is frozen, but not yet known to be down, delays the response by at most this long. */
const lookupMsMax = 1_000;

/**
 * Returns true if no replica has stored a touch with this request ID. One replica is enough to revive an expired value, so
 * all of them must respond, also in other regions.
 */
export async function isUnseenEverywhere(
  { coordination, env }: { readonly coordination: Coordination; readonly env: Env },
  { bucket, recordKey, deadlineMs, span }: WriteOperation,
  requestId: Uint8Array,
): Promise<boolean> {
  const nowMs = env.clock.monotonicMs();
  try {
    const lookup = {
      bucket,
      recordKey,
      strength: { kind: 'level', level: 'all' },
      fallback: [],
      minContext: undefined,
      deadlineMs: nowMs + Math.min((deadlineMs - nowMs) / 2, lookupMsMax),
      span,
    } as const;
    return (await coordination.findWrite(lookup, requestId)).kind === 'not-seen';
  } catch (error) {
    if (error instanceof OperationError) return false;
    throw error;
  }
}
