import { invalid } from '../core/failure.ts';
import type { PastWrite } from '../core/history/key-history.ts';
import type { GetHistoryRequest, GetHistoryResponse } from '../gen/kindred/v1/history.ts';
import { ConflictMode, type ReadOptions } from '../gen/kindred/v1/types.ts';
import { timestampOf } from '../grpc-server/protobuf-time.ts';
import type { Call } from '../grpc-server/service.ts';
import { namedKey } from '../key-value/named-key.ts';
import { fromClient, type OperationDependencies } from '../key-value/operation.ts';
import {
  checkPoint,
  cutMessages,
  entryMessage,
  requireHistory,
  stateAtPoint,
  unknownState,
} from './history-messages.ts';
import { contextToken, readHistory } from './key-revert.ts';

/** Rejects with OperationError or StatusError. */
export async function getHistory(
  { key, options, at, limit, omitData }: GetHistoryRequest,
  call: Call,
  node: OperationDependencies,
): Promise<GetHistoryResponse> {
  const { bucket } = namedKey(key, node.buckets, node.limits);
  requireHistory(bucket);
  checkOptions(options);
  if (at !== undefined) checkPoint(at, 'at');
  const read = await readHistory({ key, options }, fromClient(call, ''), node);
  const { history, nowMicros } = read;
  let writes: readonly PastWrite[] = history.entries;
  if (at !== undefined) {
    const past = stateAtPoint(history, at, 'at', nowMicros);
    if (past.kind !== 'known') throw unknownState(history, past.kind, at, 'at');
    writes = past.entries;
  }
  if (limit > 0) writes = writes.slice(0, limit);
  const omitsData = omitData || options?.omitData === true;
  if (call.rights?.isCounted === true && !omitsData)
    call.rights.moved(
      bucket.name,
      writes.reduce((sum, { value }) => sum + (value?.length ?? 0), 0),
    );
  return {
    entries: writes.map((write) => entryMessage(write, omitsData)),
    reaches: timestampOf(Math.max(0, history.reaches)),
    cut: cutMessages[history.cut],
    context: contextToken(read, node),
  };
}

function checkOptions(options: ReadOptions | undefined): void {
  if (options === undefined) return;
  const problem = 'cannot be used with a history; omit it';
  if (options.minContext.length > 0) throw invalid('options.min_context', problem);
  if (options.fallback.length > 0) throw invalid('options.fallback', problem);
  if (options.onConflict !== ConflictMode.CONFLICT_MODE_UNSPECIFIED)
    throw invalid('options.on_conflict', problem);
}
