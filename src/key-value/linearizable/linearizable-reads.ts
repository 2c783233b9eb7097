import { emptyContext } from '../../core/causality/record.ts';
import { OperationError } from '../../core/failure.ts';
import { splitRecordKey } from '../../core/layout/record-key.ts';
import { findRequest } from '../../core/linearizable/applied-requests.ts';
import {
  contextOfRevision,
  dotOfRevision,
  type LinearizableRecord,
} from '../../core/linearizable/linearizable-record.ts';
import { shownRecord } from '../../core/linearizable/shown-record.ts';
import { sleep } from '../../env/async.ts';
import { digest64 } from '../../env/xxhash.ts';
import {
  type GetResponse,
  type GetWriteOutcomeResponse,
  GetWriteOutcomeResponse_Outcome,
} from '../../gen/kindred/v1/kv.ts';
import { ConsistencyLevel, type ReadOptions } from '../../gen/kindred/v1/types.ts';
import { readRequest, revisionUnder } from '../../linearizable/core/key-request.ts';
import type { KeyReport } from '../../linearizable/key-operation.ts';
import type { NamedKey } from '../named-key.ts';
import type { OperationDependencies, OperationRun } from '../operation.ts';
import { decodeResult, encodeOperation } from '../operation-messages.ts';
import { getResponseOf } from '../read-response.ts';
import { checkReadOptions } from './linearizable-options.ts';

/** The delay between attempts to look up a write's outcome while other clients are writing the key. */
const pauseMs = 5;

export async function getLinearizable(
  key: NamedKey,
  options: ReadOptions | undefined,
  run: OperationRun<'get'>,
): Promise<GetResponse> {
  const { node } = run;
  checkReadOptions(options, key.recordKey, node.tokens);
  const result = await node.keyOperations.execute(run.keyOperation(key, readRequest));
  if (result.kind === 'forwarded') return run.forwarded(result);
  if (result.kind === 'written') throw new Error('assertion failed: a read returned a write result');
  return stateResponse(result.state, result.report, options?.omitData ?? false, key, node);
}

export function stateResponse(
  state: LinearizableRecord,
  read: KeyReport | undefined,
  omitData: boolean,
  { recordKey }: NamedKey,
  { tokens }: Pick<OperationDependencies, 'tokens'>,
): GetResponse {
  const report = read && {
    achieved: ConsistencyLevel.CONSISTENCY_LEVEL_LINEARIZABLE,
    replicasAsked: read.acked,
    replicasAnswered: read.acked,
    replicasAgreed: read.acked,
    repairStarted: false,
    coordinator: read.coordinator,
    topologyEpoch: read.mapVersion,
  };
  // The leader has already checked expiration. Checking again with the local clock could give a different result.
  const view = { recordKey, nowMicros: 0, onConflict: 'return-all', omitData } as const;
  return { ...getResponseOf(shownRecord(state), report, view, tokens), revision: state.revision };
}

export async function outcomeOfLinearizable(
  key: NamedKey,
  requestId: Uint8Array,
  options: ReadOptions | undefined,
  run: OperationRun<'getWriteOutcome'>,
): Promise<GetWriteOutcomeResponse> {
  const { tokens, keyOperations, env } = run.node;
  const { recordKey } = key;
  checkReadOptions(options, recordKey, tokens);
  const get = { key: splitRecordKey(recordKey), options: undefined };
  const operation = {
    ...run.keyOperation(key, readRequest),
    recalls: digest64(requestId),
    // If another node is the leader, forward a Get to it. Serving the Get makes the acceptors agree on the key's record, which this
    // node can then read from them.
    encodeForwarded: () => encodeOperation('get', get),
  };
  /** The leader's response to the Get. It omits request IDs, so they are read from a record with the same or a later revision. */
  let led: GetResponse | undefined;
  let isRepaired = false;
  while (env.clock.monotonicMs() < operation.deadlineMs) {
    const result = await keyOperations.execute({ ...operation, seenRevision: led?.revision, isRepaired });
    isRepaired = false;
    if (result.kind === 'unchanged') {
      const { state } = result;
      const found = findRequest(state.requests, { id: operation.recalls });
      const stamp = found.kind === 'applied' ? found.stamp : result.evictedStamp;
      const isApplied = stamp !== undefined;
      // This record may not have reached a majority yet. However, a write listed in the record is known to be committed if the
      // write's revision is at most the one that the leader returned.
      if (led === undefined || !isApplied || stamp <= (led.revision ?? 0)) {
        const context = state.revision === 0 ? emptyContext : contextOfRevision(state.revision);
        return {
          outcome: isApplied
            ? GetWriteOutcomeResponse_Outcome.OUTCOME_APPLIED
            : GetWriteOutcomeResponse_Outcome.OUTCOME_NOT_SEEN,
          dot: isApplied ? dotOfRevision(revisionUnder(stamp, state)) : undefined,
          context: led?.context ?? tokens.encode(context, recordKey),
        };
      }
      led = undefined;
      // A touch doesn't change the revision, so the leader's response doesn't show whether the touch committed. Ask the leader to
      // repair the key so that the acceptors agree on its record.
      isRepaired = true;
    } else if (result.kind === 'forwarded') led = decodeResult('get', result.result);
    await sleep(env.timers, pauseMs);
  }
  throw new OperationError({ kind: 'expired', outcome: 'not-a-write' });
}
