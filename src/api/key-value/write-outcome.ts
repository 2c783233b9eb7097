/** GetWriteOutcome: tells what became of a write if its answer was lost. The client names the write by its request id. */

import type { Coordination, ReadOperation, ReadResult } from '../../coordinator/operation.ts';
import type { Dot } from '../../core/causality/clocks.ts';
import {
  type CausalContext,
  contextAfterWrite,
  contextOf,
  versionOfRequest,
} from '../../core/causality/record.ts';
import { invalid, OperationError } from '../../core/coordinator/failure.ts';
import { updateOfRequest } from '../../core/crdt/typed-state.ts';
import { GetWriteOutcomeResponse_Outcome } from '../../gen/kindred/v1/kv.ts';
import { outcomeOfLinearizable } from '../linearizable/linearizable-reads.ts';
import type { ClientOperation } from './operation.ts';
import { requestIdOf } from './request-options.ts';

export const getWriteOutcome: ClientOperation<'getWriteOutcome'> = {
  name: 'getWriteOutcome',
  kind: 'read',
  // A client that may write is not always allowed to read.
  verb: 'any',
  async execute(request, run) {
    const { coordination, tokens } = run.node;
    const requestId = requestIdOf(request.requestId, 'request_id');
    if (requestId === undefined) {
      throw invalid('request_id', 'is required: the 16 bytes that the write carried');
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
      // The write may have arrived since the replicas were asked.
      dot = record && (versionOfRequest(record, requestId)?.dot ?? updateOfRequest(record.state, requestId));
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

/** What the key holds. `undefined`: the read failed. The client should still learn that the write was found. */
export async function readAfterFound(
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
