import type { ReadReport, ReadResult } from '../coordinator/operation.ts';
import { hasExpiry } from '../core/causality/record.ts';
import type { ContextTokens } from '../core/causality/record-codec.ts';
import type { GetResponse } from '../gen/kindred/v1/kv.ts';
import { ConflictMode as WireConflictMode } from '../gen/kindred/v1/types.ts';
import { getLinearizable } from './linearizable/linearizable-reads.ts';
import type { ClientOperation } from './operation.ts';
import { type ConflictMode, getResponseOf, hasSiblings, type ReadView } from './read-response.ts';
import { achievedMessage, choiceOf } from './request-options.ts';
import { agreedMicros } from './request-time.ts';

export const get: ClientOperation<'get'> = {
  name: 'get',
  kind: 'read',
  verb: 'read',
  async execute({ key, options }, run) {
    const { clusterTime, coordination, tokens, metrics } = run.node;
    const named = run.key(key);
    if (named.bucket.conflictPolicy === 'linearizable') return await getLinearizable(named, options, run);
    const read = run.read(named, options);
    let nowMicros = clusterTime.nowMicros();
    const { isInDoubt, pauses } = clusterTime;
    let result = await coordination.read(read);
    // The time must precede the read, which could otherwise miss a touch that was in time.
    if ((isInDoubt || clusterTime.pauses !== pauses) && hasExpiry(result.record)) {
      nowMicros = agreedMicros(run.node);
      result = await coordination.read(read);
    }
    const view = {
      recordKey: read.recordKey,
      nowMicros,
      onConflict: conflictModeOf(options?.onConflict ?? 0),
      omitData: options?.omitData ?? false,
    };
    if (run.how.call !== undefined && hasSiblings(result.record, view.nowMicros))
      metrics.clientOperations.readsWithSiblings++;
    const response = responseOf(result, view, tokens);
    metrics.siblingsPerRead.observe(response.versions.length);
    return response;
  },
};

let lastResult: ReadResult | undefined;
let lastView: ReadView | undefined;
let lastResponse: GetResponse | undefined;

/** Builds the Get response. The latest response is cached, because concurrent reads of a hot key often share one result. */
function responseOf(result: ReadResult, view: ReadView, tokens: ContextTokens): GetResponse {
  const isKnown =
    result === lastResult && view.onConflict === lastView?.onConflict && view.omitData === lastView.omitData;
  if (isKnown && lastResponse !== undefined) return lastResponse;
  lastResponse = getResponseOf(result.record, readReportMessage(result.report), view, tokens);
  lastResult = result;
  lastView = view;
  return lastResponse;
}

const conflictModes = {
  'return-all': WireConflictMode.CONFLICT_MODE_RETURN_ALL,
  'pick-latest': WireConflictMode.CONFLICT_MODE_PICK_LATEST,
  fail: WireConflictMode.CONFLICT_MODE_FAIL,
};

export function conflictModeOf(wire: WireConflictMode): ConflictMode {
  return choiceOf(conflictModes, wire, 'options.on_conflict', 'conflict mode') ?? 'return-all';
}

function readReportMessage(report: ReadReport): GetResponse['report'] {
  return {
    achieved: achievedMessage(report.achieved),
    replicasAsked: report.asked,
    replicasAnswered: report.answered,
    replicasAgreed: report.agreed,
    repairStarted: report.repairStarted,
    coordinator: report.coordinator,
    topologyEpoch: report.mapVersion,
    region: report.achieved.region,
  };
}
