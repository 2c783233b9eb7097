import type { ConfirmedTime } from '../admin/core/confirmed-time.ts';
import { decodeRecord } from '../core/causality/record-codec.ts';
import type { FoundingRecord } from '../core/cluster-uid.ts';
import { bulkLevelOf, inRegion, type Strength } from '../core/consistency-level.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { splitRecordKey } from '../core/layout/record-key.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import { decodeLinearizableRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { type Permission, rangeTarget } from '../core/permission.ts';
import { crc32 } from '../env/crc32.ts';
import {
  ExportedRecord,
  type ExportProof,
  ExportRequest,
  type ExportResponse,
  ExportServiceDefinition,
} from '../gen/kindred/v1/export.ts';
import type { DeadlineOptions } from '../grpc-server/deadline.ts';
import { encodeMessage } from '../grpc-server/encode-message.ts';
import { type Service, type StreamingCall, service } from '../grpc-server/service.ts';
import { execute, fromClient, fromThisNode, type OperationDependencies } from '../key-value/operation.ts';
import { readRecord as readWithHistory } from '../key-value/read-record.ts';
import { forTransfer } from '../key-value/stored-limits.ts';
import { appendedFields, transferGet } from '../key-value/transfer-get.ts';
import { type NamedRange, namedRange } from '../scan/api/named-range.ts';
import {
  type FoundRow,
  type MaybePromise,
  messageBytes,
  type ScanningNode,
  type ScanStreamOptions,
  serveScan,
} from '../scan/api/scan-stream.ts';
import { recentDeletion, recentExpiry } from './core/dead-keys.ts';
import { isExpiredRecord } from './core/expired-record.ts';
import { boundToken, unboundToken } from './core/export-token.ts';
import { withReadableHistory } from './exported-history.ts';
import { exportedLinearizable, exportedRecord, exportedValue } from './exported-record.ts';
import { type ImportDependencies, ImportRecords } from './import-records.ts';
import { replicaMerge, withAvailableLease } from './merged-replicas.ts';
import { hasHadTransactions } from './past-transactions.ts';
import { rewindKey } from './rewind-key.ts';
import { type DeadKeyRow, readMs, WholeExport, type WholeExportDependencies } from './whole-export.ts';

export interface ExportingNode extends ScanningNode {
  readonly wholeExports: WholeExportDependencies;
  readonly confirmedTime: () => ConfirmedTime;
  readonly foundingRecord: () => FoundingRecord | undefined;
}

export function exportService(
  dependencies: ExportingNode & ImportDependencies,
  options: DeadlineOptions,
): Service {
  return service(
    ExportServiceDefinition,
    {
      export: (request, call) => exportRecords(request, call, dependencies),
      rewind: (request, call) => rewindKey(request, fromClient(call, ''), dependencies),
      import(call) {
        call.listen(new ImportRecords(dependencies, call, options));
      },
    },
    // Import is authorized per record, because its records can belong to different buckets.
    { export: exportPermission, import: 'each-operation', rewind: 'each-operation' },
    { watches: ['Export'], writes: ['Import', 'Rewind'] },
  );
}

/** Export also requires `inspect`, because it reveals replication metadata as well as values. */
const exportPermission: Permission<ExportRequest> = {
  verb: 'read',
  also: 'inspect',
  on: ({ range }) => rangeTarget(range),
};

const quorum: Strength = { kind: 'level', level: 'quorum' };
const linearizable: Strength = { kind: 'level', level: 'linearizable' };

export async function exportRecords(
  request: ExportRequest,
  call: StreamingCall<ExportResponse>,
  node: ExportingNode,
): Promise<void> {
  const bucket = request.range?.bucket || 'default';
  let whole: WholeExport | undefined;
  let isComplete = false;
  try {
    isComplete = await serveScan('Export', bucket, call, node, () => {
      const named = namedRange(request.range, node.buckets, node.limits);
      const needsProof = request.wholeTransactions === true && request.allowIncomplete !== true;
      if (needsProof && named.bucket.conflictPolicy === 'linearizable')
        whole = new WholeExport(
          node.wholeExports,
          named,
          (key) => readRecord(named.bucket, key, linearizable, node),
          deadKeyRowOf(request, named.bucket, () => cutoffOf(node)),
        );
      return exportOf(request, named, whole, call, node);
    });
  } finally {
    whole?.witnesses.close();
    // Exports are audited, because they give the caller the contents of an entire bucket.
    const identity = call.rights?.describe().identity ?? '';
    const outcome = isComplete ? 'done' : 'failed';
    node.audit?.record({ event: 'administration', method: 'Export', identity, request: { bucket }, outcome });
  }
}

/** Without a confirmed time, nothing counts as expired or old. An import handles such records. */
function cutoffOf(node: ExportingNode): number {
  const time = node.confirmedTime();
  return time.kind === 'confirmed' ? time.micros : 0;
}

function deadKeyRowOf(
  request: ExportRequest,
  bucket: Bucket,
  nowMicros: () => number,
): DeadKeyRow | undefined {
  if (request.includeRecentDeadKeys !== true) return undefined;
  return (recordKey, state) => {
    const deletion = recentDeletion(state, nowMicros(), bucket);
    return deletion && exportedRecord(recordKey, deletion);
  };
}

function exportOf(
  request: ExportRequest,
  named: NamedRange,
  whole: WholeExport | undefined,
  call: StreamingCall<ExportResponse>,
  node: ExportingNode,
): ScanStreamOptions<ExportedRecord, ExportedRecord, ExportResponse> {
  const { range, resumeToken, local, reportTransactions, omitExpired, allowIncomplete = false } = request;
  const { bucket } = named;
  const isLinearizable = bucket.conflictPolicy === 'linearizable';
  const target = ExportRequest.create({ range: { ...range, bucket: bucket.name } });
  const region = node.region?.();
  const strength =
    region === undefined ? quorum : inRegion({ kind: 'level', level: bulkLevelOf(local) }, region);
  // Only voting stores count for a linearizable bucket, and its leaders resolve the differences.
  const replicas = isLinearizable && !allowIncomplete ? undefined : replicaMerge(bucket, allowIncomplete);
  const corrections: ExportedRecord[] = [];
  let proof: ExportProof | undefined;
  let hadTransactions: boolean | undefined;
  let expiredMicros = cutoffOf(node);
  const deadKeyRow = deadKeyRowOf(request, bucket, () => expiredMicros);
  const founding = node.foundingRecord();
  return {
    named,
    strength: isLinearizable ? linearizable : strength,
    resumeToken: unboundToken(resumeToken, founding),
    // The prefix prevents a Scan token for the same range from being used to resume an export.
    target: Buffer.concat([Buffer.from('export '), ExportRequest.encode(target).finish()]),
    byPartition: true,
    records: true,
    // A replica would otherwise omit the keys that have expired on its own clock.
    withDeleted: true,
    replicas,
    witnesses: whole?.witnesses,
    read: async (recordKey) => {
      const record = await (whole?.read(recordKey) ?? readRecord(bucket, recordKey, strength, node));
      if (record !== undefined || !isLinearizable || deadKeyRow === undefined) return record;
      // The response of a get doesn't say when an absent key was last written.
      const scope = { bucket, deadlineMs: node.env.clock.monotonicMs() + readMs };
      return deadKeyRow(recordKey, await node.wholeExports.steps.readFromLeader(scope, recordKey));
    },
    rowOf: (found) => {
      if (found.kind === 'read')
        return { row: found.read, bytes: encodeMessage(ExportedRecord, found.read).length };
      const { recordKey } = found;
      const record = found.record as Uint8Array;
      if (isLinearizable) return linearizableRow(node, bucket, recordKey, record, expiredMicros, deadKeyRow);
      const isExpired = omitExpired === true && isExpiredRecord(record, expiredMicros);
      if (isExpired && request.includeRecentDeadKeys !== true) return undefined;
      const decoded = decodeRecord(record, crc32);
      const kept = isExpired ? recentExpiry(decoded, expiredMicros, bucket) : decoded;
      return kept && { row: exportedRecord(recordKey, kept), bytes: record.length };
    },
    onStart: async () => {
      if (resumeToken.length === 0) await whole?.witnesses.mark();
      else whole?.witnesses.fail('the export was interrupted and resumed', true);
    },
    onEnd: async (send) => {
      proof = whole && (await sendCorrections(whole, corrections, send, call));
      // Check only at the end, because the bucket's first transaction may run during the export. A proof makes the scan unnecessary.
      if (reportTransactions === true && proof?.proven !== true)
        hadTransactions =
          isLinearizable && (await hasHadTransactions(node.scans.scanBucket, bucket.name, call, replicas));
      if (isLinearizable && allowIncomplete && hadTransactions !== false)
        proof = { proven: false, reason: 'it was read without a quorum', retryable: false };
    },
    messageOf: ({ rows: records, progress, ...message }) => {
      expiredMicros = cutoffOf(node);
      const nowMicros = node.clusterTime.nowMicros();
      const readable = (record: ExportedRecord): ExportedRecord =>
        withReadableHistory(record, bucket, nowMicros);
      return {
        ...message,
        resumeToken: boundToken(message.resumeToken, founding?.clusterUid),
        records: records.map(readable),
        progress: progress.fraction,
        hadTransactions,
        corrections: corrections.splice(0).map(readable),
        proof,
      };
    },
  };
}

/** Adds the corrections to `queued`, which each message empties. */
async function sendCorrections(
  whole: WholeExport,
  queued: ExportedRecord[],
  send: (bytes: number) => Promise<void>,
  call: StreamingCall<ExportResponse>,
): Promise<ExportProof> {
  // Send the remaining records first, so that they don't share a message with corrections.
  await send(0);
  let bytes = 0;
  const flush = (): Promise<void> => {
    const sent = send(bytes);
    bytes = 0;
    return sent;
  };
  const proof = await whole.correct((correction) => {
    queued.push(correction);
    bytes += encodeMessage(ExportedRecord, correction).length;
    return bytes >= messageBytes ? flush() : undefined;
  }, call);
  // End the pause before waiting for the client.
  whole.witnesses.close();
  if (queued.length > 0) await flush();
  return proof;
}

/** Returns `undefined` if the key is omitted. Only an incomplete export lists attached keys. */
function linearizableRow(
  { scans }: ScanningNode,
  bucket: Bucket,
  recordKey: Uint8Array,
  bytes: Uint8Array,
  expiredMicros: number,
  deadKeyRow: DeadKeyRow | undefined,
): MaybePromise<FoundRow<ExportedRecord> | undefined> {
  const stored = decodeLinearizableRecord(bytes, crc32);
  const rowOf = (record: LinearizableRecord | undefined): FoundRow<ExportedRecord> | undefined => {
    const isLive = record !== undefined && (record.expiresAt ?? Number.POSITIVE_INFINITY) > expiredMicros;
    const row =
      (isLive ? exportedLinearizable(recordKey, record) : undefined) ?? deadKeyRow?.(recordKey, stored);
    return row && { row, bytes: bytes.length };
  };
  return stored.lease === undefined ? rowOf(stored) : withAvailableLease(scans, bucket, stored).then(rowOf);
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
  if (bucket.history !== undefined) {
    const { state } = await readWithHistory(request, fromThisNode(deadlineMs), forTransfer(node));
    return state && exportedLinearizable(recordKey, state);
  }
  const response = await execute(transferGet, request, fromThisNode(deadlineMs), forTransfer(node));
  return exportedValue(recordKey, response, appendedFields(response));
}
