import type { WriteReport, WriteResult } from '../coordinator/operation.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import { type GetResponse, GetResponse_State, type PutResponse } from '../gen/kindred/v1/kv.ts';
import type { OperationDependencies } from './operation.ts';
import { requirePrevious } from './previous-states.ts';
import { getResponseOf } from './read-response.ts';
import { achievedMessage } from './request-options.ts';

type Written = Extract<WriteResult, { readonly kind: 'written' }>;

/** Builds the response to a put or delete that this node coordinated, and counts replayed writes. */
export function writeResponse(
  written: Written,
  recordKey: Uint8Array,
  node: OperationDependencies,
  returnsPrevious: boolean | undefined,
): PutResponse {
  const { context, dot, report, versionsHeld } = written;
  if (report.replayed) node.metrics.replayedWrites.add();
  return {
    context: node.tokens.encode(context, recordKey),
    dot,
    report: writeReportMessage(report),
    versionsHeld,
    previous: returnsPrevious === true ? previousOf(written, recordKey, node) : undefined,
  };
}

/** Throws OperationError. */
function previousOf(
  { dot, report, record, before }: Written,
  recordKey: Uint8Array,
  node: OperationDependencies,
): GetResponse {
  if (report.replayed) return requirePrevious(node.previousStates?.recall(recordKey, dot, record));
  const previous = stateMessage(before, recordKey, node);
  node.previousStates?.remember(recordKey, dot, before, previous);
  return previous;
}

/** Returns a record as a get would, but without a report. */
export function stateMessage(
  record: VersionedRecord | undefined,
  recordKey: Uint8Array,
  { tokens, clusterTime }: OperationDependencies,
  nowMicros: number = clusterTime.nowMicros(),
): GetResponse {
  return getResponseOf(
    record,
    undefined,
    { recordKey, nowMicros, onConflict: 'return-all', omitData: false },
    tokens,
  );
}

export function existedIn(previous: GetResponse | undefined): boolean | undefined {
  return previous && previous.state !== GetResponse_State.STATE_ABSENT;
}

export function writeReportMessage(report: WriteReport): PutResponse['report'] {
  return {
    achieved: achievedMessage(report.achieved),
    acked: report.acked,
    hinted: report.hinted,
    synced: report.synced,
    replayed: report.replayed,
    coordinator: report.coordinator,
    topologyEpoch: report.mapVersion,
    region: report.achieved.region,
  };
}
