/**
 * An Import stream handles one message at a time, imports its records as a batch where it can, and responds in message order. It pauses
 * reading while it works, so HTTP/2 flow control blocks the client.
 */

import type { Coordinator } from '../coordinator/coordinator.ts';
import { type ImportOperation, type ImportResult, importTooLarge } from '../coordinator/record-import.ts';
import { withHistory } from '../core/causality/record.ts';
import { needsHistory, recentChange } from '../core/causality/request-history.ts';
import { type Failure, invalid, OperationError, tooLarge } from '../core/failure.ts';
import { revisionOfContext } from '../core/linearizable/linearizable-record.ts';
import type { Verb } from '../core/permission.ts';
import { forEachConcurrently } from '../env/async.ts';
import {
  ExportedRecord,
  type ImportRequest,
  type ImportResponse,
  RewindRequest,
} from '../gen/kindred/v1/export.ts';
import type { ItemStatus } from '../gen/kindred/v1/types.ts';
import type { Admission } from '../grpc-server/admission.ts';
import type { CallerRights } from '../grpc-server/core/caller-rights.ts';
import { type DeadlineOptions, workMs } from '../grpc-server/deadline.ts';
import { measureRequest } from '../grpc-server/method.ts';
import type { DuplexCall, DuplexListener } from '../grpc-server/service.ts';
import {
  type Attempt,
  itemStatusOf,
  itemStatusOfError,
  reasonText,
  StatusError,
} from '../grpc-server/status.ts';
import { codeText } from '../grpc-server/status-code.ts';
import { auditWrite } from '../key-value/audit-write.ts';
import { authorOf } from '../key-value/caller.ts';
import { confirmedError, namedKey, UnknownBucketError } from '../key-value/named-key.ts';
import { fromClient, type OperationDependencies } from '../key-value/operation.ts';
import { agreedMicros } from '../key-value/request-time.ts';
import { forTransfer, storedLimits } from '../key-value/stored-limits.ts';
import type { ClusterVersion } from '../membership/cluster-version.ts';
import { historyOfExport } from './exported-history.ts';
import { recordOfExport } from './exported-record.ts';
import { GrowingBuffer } from './growing-buffer.ts';
import { importLinearizable } from './import-linearizable.ts';
import type { RevisionAdvance } from './revision-advance.ts';
import { rewindKey } from './rewind-key.ts';
import { slicesOf } from './value-size.ts';

export interface ImportDependencies extends OperationDependencies {
  readonly admission: Admission;
  readonly revisions: Pick<RevisionAdvance, 'pass'>;
  readonly coordinator: Pick<Coordinator, 'import' | 'importBatch'>;
  readonly version: Pick<ClusterVersion, 'isUpgraded' | 'hasOlderPeer'>;
  /** Returns the maximum size of a call to another node. */
  readonly peerMessageBytesMax: () => number;
}

type Call = DuplexCall<ImportRequest, ImportResponse>;

interface Message {
  readonly records: readonly ExportedRecord[];
  readonly rewind?: RewindRequest;
  /** The bytes that must be admitted before the message is processed. This is 0 for a piece, which is admitted on arrival. */
  readonly bytes: number;
  /** For the last piece of a record, the bytes that admission control holds for all of its pieces. */
  readonly heldBytes: number;
}

interface CheckedRecord extends Pick<ImportOperation, 'bucket' | 'recordKey' | 'record'> {
  /** The record's position in its message. */
  readonly index: number;
}

type Result = PromiseSettledResult<ImportResult | 'kept'>;

const recordsMax = 1_000;
/** An exported record can be this many times as large as a stored one, because a CRDT is exported as both value and state. */
const exportedGrowth = 2;
/** The space that is reserved for the key and the other fields in a peer call that carries a record. */
const callOverheadBytes = 4 * 1024;
const messageBytesMax = 4 * 1024 * 1024;
/** A smaller piece counts as this many bytes, which limits the number of pieces. */
const pieceBytesMin = 256;
const retryAfterMs = 500;
/** The limit for the records that are imported alone. */
const concurrency = 64;
/**
 * An import needs all of these permissions, because it can replace and delete values, and it writes causal history as a repair
 * does.
 */
const verbs: readonly Verb[] = ['write', 'delete', 'operate'];

const attempt = {
  kind: 'write',
  hasRequestId: true,
  isImport: true,
  isRetry: false,
  encodeContext: undefined,
} as const;

export class ImportRecords implements DuplexListener<ImportRequest> {
  readonly #deps: ImportDependencies;
  readonly #options: DeadlineOptions;
  readonly #call: Call;
  /** The message being processed, followed by any messages that arrived after the stream was paused. */
  readonly #messages: Message[] = [];
  /** The pieces of a record that is too large for one message. */
  #pieces: GrowingBuffer | undefined;
  #pieceBytes = 0;
  /** The bytes that admission control holds for `#pieces`. */
  #heldBytes = 0;
  /** The number of merged records per bucket. */
  readonly #merged = new Map<string, number>();
  #isWorking = false;
  #isBlocked = false;
  #isHalfClosed = false;
  #isDraining = false;
  readonly #ending = new AbortController();

  constructor(dependencies: ImportDependencies, call: Call, options: DeadlineOptions) {
    this.#deps = dependencies;
    this.#call = call;
    this.#options = options;
  }

  message(request: ImportRequest, bytes: number, countedBytes: number): void {
    if (this.#ending.signal.aborted) return;
    const message = this.#messageOf(request, bytes, countedBytes);
    if (message instanceof OperationError) {
      this.#fail(message.failure);
      return;
    }
    this.#messages.push(message);
    this.#call.pause();
    this.#next();
  }

  #messageOf(request: ImportRequest, bytes: number, countedBytes: number): Message | OperationError {
    const { records, rewindPiece, continues } = request;
    const isRewind = rewindPiece !== undefined && rewindPiece.length > 0;
    if (isRewind && request.piece.length > 0) return invalid('piece', 'must be empty if rewind_piece is set');
    const piece = isRewind ? rewindPiece : request.piece;
    const { length } = records;
    if (bytes > messageBytesMax) return tooLarge('records', bytes, messageBytesMax);
    if (piece.length === 0 && this.#pieces === undefined) {
      if (length === 0) return invalid('records', `must not be empty; provide 1 to ${recordsMax} records`);
      if (length > recordsMax) return tooLarge('records', length, recordsMax, 'items');
      return { records, bytes: countedBytes, heldBytes: 0 };
    }
    if (length > 0)
      return invalid('records', 'must be empty until the last piece of the current record has been sent');
    // The record's bucket isn't known until the last piece arrives. To limit who can make the node buffer
    // pieces, require the `operate` permission on at least one bucket.
    const { rights } = this.#call;
    const rejection =
      rights?.grants().some((grant) => grant.verbs.includes('operate')) === false
        ? rejectionOf(rights, '*')
        : undefined;
    if (rejection !== undefined) return new OperationError(rejection);
    const pieceBytes = this.#pieceBytes + Math.max(pieceBytesMin, piece.length);
    const bytesMax = exportedGrowth * this.#recordBytesMax;
    if (pieceBytes > bytesMax) return importTooLarge('piece', pieceBytes, bytesMax);
    const { admission } = this.#deps;
    // Reject instead of waiting. Streams that each hold a part of a record would wait for each other forever.
    const heldBytes = admission.grow(this.#heldBytes, pieceBytes);
    if (heldBytes === undefined) {
      admission.reportFull();
      const problem = 'the node has no memory to spare for a large record';
      return new OperationError({ kind: 'overloaded', retryAfterMs, problem });
    }
    this.#pieceBytes = pieceBytes;
    this.#heldBytes = heldBytes;
    this.#pieces ??= new GrowingBuffer(bytesMax);
    this.#pieces.append(piece);
    if (continues) return { records: [], bytes: 0, heldBytes: 0 };
    const whole = this.#pieces.bytes;
    this.#pieces = undefined;
    const type = isRewind ? 'RewindRequest' : 'ExportedRecord';
    const measured = measureRequest(`kindred.v1.${type}`, whole, admission);
    if (typeof measured !== 'number') return new OperationError(measured);
    try {
      const content = isRewind
        ? { records: [], rewind: RewindRequest.decode(whole) }
        : { records: [ExportedRecord.decode(whole)] };
      this.#pieceBytes = 0;
      this.#heldBytes = 0;
      return { ...content, bytes: 0, heldBytes };
    } catch {
      return invalid('piece', `the pieces do not form a valid ${type}`);
    }
  }

  /** Merges can grow a record beyond the limit for writes, so an import accepts any record that nodes can send to each other. */
  get #recordBytesMax(): number {
    return this.#deps.peerMessageBytesMax() - callOverheadBytes;
  }

  halfClosed(): void {
    this.#isHalfClosed = true;
    this.#next();
  }

  cancelled(): void {
    if (!this.#ending.signal.aborted) this.#end('failed');
  }

  drained(): void {
    this.#isBlocked = false;
    this.#next();
  }

  shutdown(): void {
    this.#isDraining = true;
    this.#next();
  }

  #next(): void {
    if (this.#isWorking || this.#isBlocked || this.#ending.signal.aborted) return;
    // It is safe to fail the stream, because the client resends unacknowledged messages to another node.
    if (this.#isDraining) {
      this.#fail({ kind: 'draining' });
      return;
    }
    const message = this.#messages[0];
    if (message === undefined) {
      if (this.#isHalfClosed && this.#pieces !== undefined)
        this.#fail(invalid('piece', 'the stream ended before the last piece of a record').failure);
      else if (this.#isHalfClosed) {
        this.#end('done');
        this.#call.end();
      } else this.#call.resume();
      return;
    }
    this.#isWorking = true;
    const { admission, reportIncident } = this.#deps;
    if (message.bytes === 0) admission.extend();
    else if (!admission.enter(message.bytes)) {
      this.#call.keep(message.bytes);
      admission.onRoom(() => {
        this.#isWorking = false;
        this.#next();
      });
      return;
    }
    this.#messages.shift();
    this.#call.keep(0);
    (message.rewind === undefined ? this.#import(message.records) : this.#rewind(message.rewind))
      .then((response) => {
        if (message.heldBytes > 0) admission.release(message.heldBytes);
        admission.leave(message.bytes);
        this.#isWorking = false;
        if (!this.#ending.signal.aborted) this.#isBlocked = !this.#call.send(response);
        this.#next();
      })
      .catch(reportIncident);
  }

  async #import(records: readonly ExportedRecord[]): Promise<ImportResponse> {
    const response: ImportResponse = { merged: 0, contained: 0, kept: 0, failures: [] };
    for (const [from, to] of slicesOf(records)) {
      // A slice whose records are all rejected would never wait, so let other calls run first.
      if (from > 0) await new Promise<void>((resolve) => this.#deps.env.timers.endOfTick(resolve));
      if (from > 0 && this.#ending.signal.aborted) break;
      await this.#importSlice(records, from, to, response);
    }
    response.failures.sort((a, b) => a.index - b.index);
    return response;
  }

  /** Imports `records[from, to)`, and adds their results to `response`. */
  async #importSlice(
    records: readonly ExportedRecord[],
    from: number,
    to: number,
    response: ImportResponse,
  ): Promise<void> {
    const startedMs = this.#deps.env.clock.monotonicMs();
    const ended = (index: number, result: Result): void => {
      const status = this.#count(records[index] as ExportedRecord, index, result, startedMs);
      if (status !== undefined) response.failures.push({ index, status });
      if (result.status === 'rejected') return;
      response[result.value === 'kept' ? 'kept' : 'merged']++;
      if (result.value === 'contained') response.contained++;
    };
    const batched: CheckedRecord[] = [];
    const single: CheckedRecord[] = [];
    const unknown: [index: number, error: UnknownBucketError][] = [];
    for (let index = from; index < to; index++) {
      try {
        const checked = this.#check(records[index] as ExportedRecord, index);
        (checked.bucket.conflictPolicy === 'linearizable' ? single : batched).push(checked);
      } catch (reason) {
        if (reason instanceof UnknownBucketError) unknown.push([index, reason]);
        else ended(index, { status: 'rejected', reason });
      }
    }
    // Concurrent confirmations share one round of calls.
    const confirm = async ([index, error]: (typeof unknown)[number]): Promise<void> =>
      ended(index, {
        status: 'rejected',
        reason: await confirmedError(error, this.#deps, this.#deadlineMs()),
      });
    if (unknown.length > 0) await Promise.all(unknown.map(confirm));
    const results = batched.length === 0 ? [] : await this.#mergeTogether(batched);
    for (const [at, checked] of batched.entries()) {
      const result = results[at];
      if (result === undefined) single.push(checked);
      else ended(checked.index, result);
    }
    const importAlone = (checked: CheckedRecord): Promise<void> =>
      this.#merge(checked).then(
        (value) => ended(checked.index, { status: 'fulfilled', value }),
        (reason) => ended(checked.index, { status: 'rejected', reason }),
      );
    await forEachConcurrently(single, concurrency, importAlone, this.#ending.signal);
  }

  async #rewind(request: RewindRequest): Promise<ImportResponse> {
    const how = { ...fromClient(this.#call, ''), deadlineMs: this.#deadlineMs() };
    try {
      await rewindKey(request, how, this.#deps);
      return { merged: 1, contained: 0, kept: 0, failures: [] };
    } catch (error) {
      if (!(error instanceof StatusError)) throw error;
      return { merged: 0, contained: 0, kept: 0, failures: [{ index: 0, status: error.item }] };
    }
  }

  /** Adds a record's result to the metrics and the audit entry. Returns the status of a failure. */
  #count({ key }: ExportedRecord, index: number, result: Result, startedMs: number): ItemStatus | undefined {
    const { env, metrics, reportIncident, mapVersion, buckets } = this.#deps;
    const bucket = key?.bucket || 'default';
    let status: ItemStatus | undefined;
    if (result.status === 'fulfilled') this.#merged.set(bucket, 1 + (this.#merged.get(bucket) ?? 0));
    else {
      const reported: Attempt = { ...attempt, mapVersion: mapVersion() };
      status = itemStatusOfError(withPath(result.reason, `records[${index}]`), reported, reportIncident);
    }
    if (this.#deps.audit?.writes === true) {
      const identity = this.#call.rights?.describe().identity ?? '';
      const applied = result.status === 'fulfilled' && result.value === 'merged';
      auditWrite(
        this.#deps,
        key,
        { method: 'Import', identity },
        status ? { failure: status } : { response: { applied } },
      );
    }
    const seconds = (env.clock.monotonicMs() - startedMs) / 1000;
    const [code, reason] = [codeText(status?.code ?? 0), reasonText(status?.detail?.reason ?? 0)];
    metrics.requestEnded('Import', buckets.has(bucket) ? bucket : '', '', code, reason, seconds);
    return status;
  }

  /** Authorizes and validates a record, and charges it to the caller's quota. Throws OperationError. */
  #check(message: ExportedRecord, index: number): CheckedRecord {
    const { rights } = this.#call;
    const bucketName = message.key?.bucket || 'default';
    const rejection = rejectionOf(rights, bucketName) ?? rights?.begin(bucketName);
    if (rejection !== undefined) throw new OperationError(rejection);
    const { bucket, recordKey } = namedKey(message.key, this.#deps.buckets, storedLimits);
    const record = withHistory(recordOfExport(message), historyOfExport(message, bucket));
    const isStored = bucket.conflictPolicy !== 'linearizable';
    if (isStored && record.state?.lifetimes !== undefined && !this.#deps.version.isUpgraded)
      throw invalid(
        'versions',
        'has a CRDT in a newer storage format than the cluster writes; upgrade and start every node, and then import it again',
      );
    if (rights?.isCounted === true)
      rights.moved(bucketName, recordKey.length + bytesOf(record.versions) + (record.history?.length ?? 0));
    return { index, bucket, recordKey, record };
  }

  /** Never rejects. A record without a result must be imported alone. */
  #mergeTogether(records: readonly CheckedRecord[]): Promise<readonly (Result | undefined)[]> {
    const deadlineMs = this.#deadlineMs();
    return this.#deps.coordinator
      .importBatch(records.map((each) => this.#operationOf(each, deadlineMs)))
      .catch((reason) => records.map((): Result => ({ status: 'rejected', reason })));
  }

  /** Imports one record alone. */
  async #merge(checked: CheckedRecord): Promise<ImportResult | 'kept'> {
    const { bucket, recordKey, record } = checked;
    const deadlineMs = this.#deadlineMs();
    if (bucket.conflictPolicy === 'linearizable') {
      const revision = revisionOfContext({ clock: record.clock, dots: [], writtenAt: 0 });
      await this.#deps.revisions.pass(revision, this.#call.rights);
      // `#count` audits the record, under the caller's identity.
      const node = { ...forTransfer(this.#deps), audit: undefined };
      const nowMicros = agreedMicros(this.#deps);
      const identity = this.#call.rights?.describe().identity ?? '';
      return await importLinearizable({ bucket, recordKey, record, deadlineMs, node, nowMicros, identity });
    }
    return await this.#deps.coordinator.import(this.#operationOf(checked, deadlineMs));
  }

  #operationOf({ bucket, recordKey, record }: CheckedRecord, deadlineMs: number): ImportOperation {
    const mayGrow = !this.#deps.storedBytes.isFull(bucket.name);
    const nowMicros = this.#deps.clusterTime.nowMicros();
    const changedAt = recentChange(record, nowMicros);
    const addsEntries = bucket.history !== undefined && record.history === undefined;
    const hiddenUntil = changedAt !== undefined && needsHistory(record) ? changedAt : undefined;
    return {
      bucket,
      recordKey,
      record,
      deadlineMs,
      recordBytesMax: this.#recordBytesMax,
      mayGrow,
      hiddenUntil,
      entry: addsEntries
        ? { author: authorOf(this.#call.rights?.describe().identity), nowMicros }
        : undefined,
    };
  }

  #deadlineMs(): number {
    return this.#deps.env.clock.monotonicMs() + workMs(Number.POSITIVE_INFINITY, this.#options);
  }

  /** Records the import in the audit log, like every other administrative operation. */
  #end(outcome: 'done' | 'failed'): void {
    this.#ending.abort();
    const heldBytes = this.#messages.splice(0).reduce((sum, each) => sum + each.heldBytes, this.#heldBytes);
    this.#pieces = undefined;
    this.#heldBytes = 0;
    if (heldBytes > 0) this.#deps.admission.release(heldBytes);
    const identity = this.#call.rights?.describe().identity ?? '';
    const request = { records: Object.fromEntries(this.#merged) };
    this.#deps.audit?.record({ event: 'administration', method: 'Import', identity, request, outcome });
  }

  #fail(failure: Failure): void {
    this.#end('failed');
    this.#call.fail(itemStatusOf(failure, { ...attempt, mapVersion: this.#deps.mapVersion() }));
  }
}

function rejectionOf(rights: CallerRights | undefined, bucket: string): Failure | undefined {
  for (const verb of verbs) {
    const rejection = rights?.rejection(verb, { kind: 'bucket', bucket });
    if (rejection !== undefined) return rejection;
  }
  return undefined;
}

function bytesOf(versions: readonly { readonly value: Uint8Array | undefined }[]): number {
  return versions.reduce((bytes, { value }) => bytes + (value?.length ?? 0), 0);
}

/** Prepends the record's path to the field that the error names. */
function withPath(error: unknown, field: string): unknown {
  if (!(error instanceof OperationError) || error.failure.kind !== 'invalid') return error;
  return new OperationError({ ...error.failure, field: `${field}.${error.failure.field}` });
}
