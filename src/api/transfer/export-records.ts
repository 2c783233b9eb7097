/** Export: streams all that is stored of some keys. */

import type { Coordination } from '../../coordinator/operation.ts';
import { type Permission, rangeTarget } from '../../core/access/permission.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import type { Strength } from '../../core/coordinator/consistency-level.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { splitRecordKey } from '../../core/layout/record-key.ts';
import { decodeLinearizableRecord } from '../../core/linearizable/linearizable-record-codec.ts';
import { shownRecord } from '../../core/linearizable/shown-record.ts';
import { crc32 } from '../../env/crc32.ts';
import { ExportedRecord, ExportRequest, type ExportResponse } from '../../gen/kindred/v1/export.ts';
import { encodeMessage } from '../../grpc-server/encode-message.ts';
import type { StreamingCall } from '../../grpc-server/service.ts';
import { itemStatusOfError, reasonText, StatusError } from '../../grpc-server/status.ts';
import { codeText } from '../../grpc-server/status-code.ts';
import type { ForwardedOperations } from '../key-value/forwarded-operation.ts';
import { mergedVersion } from '../key-value/merged-value.ts';
import type { KeyLimits } from '../key-value/named-key.ts';
import type { OperationDependencies } from '../key-value/operation.ts';
import { versionMessage } from '../key-value/read-response.ts';
import { namedRange } from '../scan/named-range.ts';
import { FoundStream, type FoundStreamOptions, type ScanDependencies } from '../scan/scan-stream.ts';
import { exportedRecord, exportedValue } from './exported-record.ts';

export interface ExportDependencies
  extends Pick<OperationDependencies, 'env' | 'buckets' | 'layoutVersion' | 'reportIncident' | 'audit'> {
  readonly scans: ScanDependencies;
  readonly metrics: Pick<OperationDependencies['metrics'], 'requestEnded'>;
  readonly coordination: Pick<Coordination, 'read'>;
  readonly operations: Pick<ForwardedOperations, 'execute'>;
}

/** Also `inspect`, because it shows what replicas store besides values. */
export const exportPermission: Permission<ExportRequest> = {
  verb: 'read',
  also: 'inspect',
  on: ({ range }) => rangeTarget(range),
};

/** For one key whose replicas differ. */
const readMs = 10_000;
const quorum: Strength = { kind: 'level', level: 'quorum' };
const linearizable: Strength = { kind: 'level', level: 'linearizable' };

export async function exportRecords(
  request: ExportRequest,
  call: StreamingCall<ExportResponse>,
  dependencies: ExportDependencies,
  limits: KeyLimits,
): Promise<void> {
  const { env, metrics, buckets, layoutVersion, reportIncident, audit } = dependencies;
  const startedMs = env.clock.monotonicMs();
  const ended = (code: string, reason: string): void => {
    const bucket = request.range?.bucket || 'default';
    const seconds = (env.clock.monotonicMs() - startedMs) / 1000;
    metrics.requestEnded('Export', buckets.has(bucket) ? bucket : '', '', code, reason, seconds);
    // Whoever exports a bucket has all of it.
    const identity = call.rights?.describe().identity ?? '';
    const outcome = code === 'OK' ? 'done' : 'failed';
    audit?.tell({ event: 'administration', method: 'Export', identity, request: { bucket }, outcome });
  };
  try {
    const wanted = exportOf(request, dependencies, limits);
    const isWhole = await new FoundStream(call, env, dependencies.scans, wanted).run();
    ended(isWhole ? 'OK' : 'CANCELLED', '');
  } catch (error) {
    const attempt = { kind: 'read', hasRequestId: false, isRetry: false, encodeContext: undefined } as const;
    const item = itemStatusOfError(error, { ...attempt, layoutVersion: layoutVersion() }, reportIncident);
    ended(codeText(item.code), reasonText(item.detail?.reason ?? 0));
    throw new StatusError(item);
  }
}

/** Throws OperationError. */
function exportOf(
  { range, resumeToken }: ExportRequest,
  dependencies: ExportDependencies,
  limits: KeyLimits,
): FoundStreamOptions<ExportedRecord, ExportedRecord, ExportResponse> {
  const named = namedRange(range, dependencies.buckets, limits);
  const { bucket } = named;
  const isLinearizable = bucket.conflictPolicy === 'linearizable';
  const target = ExportRequest.create({ range: { ...range, bucket: bucket.name } });
  return {
    named,
    strength: isLinearizable ? linearizable : quorum,
    resumeToken,
    // A token of a scan with the same keys is not valid here.
    target: Buffer.concat([Buffer.from('export '), ExportRequest.encode(target).finish()]),
    records: true,
    withDeleted: !isLinearizable,
    read: (recordKey) => readRecord(bucket, recordKey, dependencies),
    rowOf: (found) => {
      if (found.kind === 'read')
        return { row: found.read, bytes: encodeMessage(ExportedRecord, found.read).length };
      const record = found.record as Uint8Array;
      const row = heldRecord(bucket, found.recordKey, record);
      return row && { row, bytes: record.length };
    },
    messageOf: ({ rows: records, progress, ...message }) => ({
      ...message,
      records,
      progress: progress.fraction,
    }),
  };
}

/** All replicas that were asked hold this record. */
function heldRecord(
  { conflictPolicy }: Bucket,
  recordKey: Uint8Array,
  bytes: Uint8Array,
): ExportedRecord | undefined {
  if (conflictPolicy !== 'linearizable') return exportedRecord(recordKey, decodeRecord(bytes, crc32));
  const agreed = decodeLinearizableRecord(bytes, crc32);
  const { versions, state } = shownRecord(agreed);
  // The replica that listed the key has found it alive.
  const shown = versions.map((version) => versionMessage(version, 0, false));
  if (state !== undefined) shown.push(mergedVersion(state, false));
  return exportedValue(recordKey, { versions: shown, revision: agreed.revision });
}

/** For a key whose replicas differ. */
async function readRecord(
  bucket: Bucket,
  recordKey: Uint8Array,
  { coordination, operations, env }: ExportDependencies,
): Promise<ExportedRecord | undefined> {
  const deadlineMs = env.clock.monotonicMs() + readMs;
  if (bucket.conflictPolicy !== 'linearizable') {
    const how = { strength: quorum, fallback: [], minContext: undefined, deadlineMs };
    const { record } = await coordination.read({ bucket, recordKey, ...how });
    return record && exportedRecord(recordKey, record);
  }
  const op = { $case: 'get', value: { key: splitRecordKey(recordKey), options: undefined } } as const;
  const caller = { kind: 'client', rights: undefined } as const;
  const how = { caller, deadlineMs, isRetry: false, fieldPrefix: '' };
  const { status, result } = await operations.execute({ id: 0, op, timeout: undefined }, how);
  if (status !== undefined) throw new StatusError(status);
  return result?.$case === 'get' ? exportedValue(recordKey, result.value) : undefined;
}
