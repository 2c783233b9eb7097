import type { WriteReport, WriteResult } from '../coordinator/operation.ts';
import type { PutResponse } from '../gen/kindred/v1/kv.ts';
import type { OperationDependencies } from './operation.ts';
import { achievedMessage } from './request-options.ts';

type Written = Extract<WriteResult, { readonly kind: 'written' }>;

/** Builds the response to a put or delete that this node coordinated, and counts replayed writes. */
export function writeResponse(
  { context, dot, report, versionsHeld }: Written,
  recordKey: Uint8Array,
  { tokens, metrics }: OperationDependencies,
): PutResponse {
  if (report.replayed) metrics.replayedWrites.add();
  return {
    context: tokens.encode(context, recordKey),
    dot,
    report: writeReportMessage(report),
    versionsHeld,
  };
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
