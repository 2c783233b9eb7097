import { decodeRecord } from '../core/causality/record-codec.ts';
import { bulkLevelOf, inRegion, type Strength } from '../core/consistency-level.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { splitRecordKey } from '../core/layout/record-key.ts';
import { type Permission, rangeTarget } from '../core/permission.ts';
import { crc32 } from '../env/crc32.ts';
import {
  ExportedRecord,
  ExportRequest,
  type ExportResponse,
  ExportServiceDefinition,
} from '../gen/kindred/v1/export.ts';
import type { DeadlineOptions } from '../grpc-server/deadline.ts';
import { encodeMessage } from '../grpc-server/encode-message.ts';
import { type Service, type StreamingCall, service } from '../grpc-server/service.ts';
import { mergedVersion } from '../key-value/merged-value.ts';
import { execute, fromThisNode, type OperationDependencies } from '../key-value/operation.ts';
import { versionMessage } from '../key-value/read-response.ts';
import { forTransfer } from '../key-value/stored-limits.ts';
import { appendedFields, transferGet } from '../key-value/transfer-get.ts';
import { decodeLinearizableRecord } from '../linearizable/core/linearizable-record-codec.ts';
import { shownRecord } from '../linearizable/core/shown-record.ts';
import { namedRange } from '../scan/api/named-range.ts';
import { type ScanningNode, type ScanStreamOptions, serveScan } from '../scan/api/scan-stream.ts';
import { exportedRecord, exportedValue } from './exported-record.ts';
import { type ImportDependencies, ImportRecords } from './import-records.ts';
import { hasHadTransactions } from './past-transactions.ts';

export function exportService(
  dependencies: ScanningNode & ImportDependencies,
  options: DeadlineOptions,
): Service {
  return service(
    ExportServiceDefinition,
    {
      export: (request, call) => exportRecords(request, call, dependencies),
      import(call) {
        call.listen(new ImportRecords(dependencies, call, options));
      },
    },
    // Import is authorized per record, because its records can belong to different buckets.
    { export: exportPermission, import: 'each-operation' },
    { watches: ['Export'], writes: ['Import'] },
  );
}

/** Export also requires `inspect`, because it reveals replication metadata as well as values. */
const exportPermission: Permission<ExportRequest> = {
  verb: 'read',
  also: 'inspect',
  on: ({ range }) => rangeTarget(range),
};

/** The timeout for reading a key whose replicas differ. */
const readMs = 10_000;
const quorum: Strength = { kind: 'level', level: 'quorum' };
const linearizable: Strength = { kind: 'level', level: 'linearizable' };

export async function exportRecords(
  request: ExportRequest,
  call: StreamingCall<ExportResponse>,
  node: ScanningNode,
): Promise<void> {
  const bucket = request.range?.bucket || 'default';
  let isWhole = false;
  try {
    isWhole = await serveScan('Export', bucket, call, node, () => exportOf(request, call, node));
  } finally {
    // Exports are audited, because they give the caller the contents of an entire bucket.
    const identity = call.rights?.describe().identity ?? '';
    const outcome = isWhole ? 'done' : 'failed';
    node.audit?.record({ event: 'administration', method: 'Export', identity, request: { bucket }, outcome });
  }
}

function exportOf(
  { range, resumeToken, local, reportTransactions }: ExportRequest,
  call: StreamingCall<ExportResponse>,
  node: ScanningNode,
): ScanStreamOptions<ExportedRecord, ExportedRecord, ExportResponse> {
  const named = namedRange(range, node.buckets, node.limits);
  const { bucket } = named;
  const isLinearizable = bucket.conflictPolicy === 'linearizable';
  const target = ExportRequest.create({ range: { ...range, bucket: bucket.name } });
  const region = node.region?.();
  const strength =
    region === undefined ? quorum : inRegion({ kind: 'level', level: bulkLevelOf(local) }, region);
  let hadTransactions: boolean | undefined;
  return {
    named,
    strength: isLinearizable ? linearizable : strength,
    resumeToken,
    // The prefix prevents a Scan token for the same range from being used to resume an export.
    target: Buffer.concat([Buffer.from('export '), ExportRequest.encode(target).finish()]),
    records: true,
    withDeleted: !isLinearizable,
    read: (recordKey) => readRecord(bucket, recordKey, strength, node),
    rowOf: (found) => {
      if (found.kind === 'read')
        return { row: found.read, bytes: encodeMessage(ExportedRecord, found.read).length };
      const record = found.record as Uint8Array;
      const row = heldRecord(bucket, found.recordKey, record);
      return row && { row, bytes: record.length };
    },
    // Check only at the end, because the bucket's first transaction may run during the export.
    ...(reportTransactions === true && {
      onEnd: async () => {
        hadTransactions =
          isLinearizable && (await hasHadTransactions(node.scans.scanBucket, bucket.name, call));
      },
    }),
    messageOf: ({ rows: records, progress, ...message }) => ({
      ...message,
      records,
      progress: progress.fraction,
      hadTransactions,
      corrections: [],
      proof: undefined,
    }),
  };
}

/** Exports a record that all queried replicas agree on. */
function heldRecord(
  { conflictPolicy }: Bucket,
  recordKey: Uint8Array,
  bytes: Uint8Array,
): ExportedRecord | undefined {
  if (conflictPolicy !== 'linearizable') return exportedRecord(recordKey, decodeRecord(bytes, crc32));
  const agreed = decodeLinearizableRecord(bytes, crc32);
  const { versions, state } = shownRecord(agreed);
  // The replica that listed the key has already checked that the value has not expired.
  const shown = versions.map((version) => versionMessage(version, 0, false));
  if (state !== undefined) shown.push(mergedVersion(state, false));
  return exportedValue(recordKey, { versions: shown, revision: agreed.revision }, state?.fields);
}

/** Reads and exports a key that its replicas disagree on. */
async function readRecord(
  bucket: Bucket,
  recordKey: Uint8Array,
  strength: Strength,
  node: OperationDependencies,
): Promise<ExportedRecord | undefined> {
  const deadlineMs = node.env.clock.monotonicMs() + readMs;
  if (bucket.conflictPolicy !== 'linearizable') {
    const how = { strength, fallback: [], minContext: undefined, deadlineMs };
    const { record } = await node.coordination.read({ bucket, recordKey, ...how });
    return record && exportedRecord(recordKey, record);
  }
  const request = { key: splitRecordKey(recordKey), options: undefined };
  const response = await execute(transferGet, request, fromThisNode(deadlineMs), forTransfer(node));
  return exportedValue(recordKey, response, appendedFields(response));
}
