/**
 * What an operation is, and how one request for it is carried out.
 *
 * Each operation has a file of its own with its limits, checks and answer (`get.ts`, `put.ts`), and a line in the table of
 * `key-value-service.ts`. A request can arrive as a call of its own (`execute`), in a batch or a pipeline, or from another node
 * (`forwarded-operation.ts`). In each case an `OperationRun` checks what all operations have in common, and counts the result.
 */

import type { AuditLog } from '../../access/audit-log.ts';
import type { LimitConfig } from '../../config/config.ts';
import type {
  Coordination,
  ReadOperation,
  WriteOperation,
  WriteResult,
} from '../../coordinator/operation.ts';
import type { CallerRights } from '../../core/access/caller-rights.ts';
import { keyTarget, type Verb } from '../../core/access/permission.ts';
import type { ClientIntent } from '../../core/causality/coordinated-update.ts';
import { contextOf } from '../../core/causality/record.ts';
import type { ContextTokens } from '../../core/causality/record-codec.ts';
import type { Strength } from '../../core/coordinator/consistency-level.ts';
import { OperationError } from '../../core/coordinator/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { bucketNameLengthMax, groupLengthMax } from '../../core/layout/record-key.ts';
import type { KeyRequest } from '../../core/linearizable/key-request.ts';
import type { HotSpots } from '../../core/traffic/hot-spots.ts';
import type { Env } from '../../env/env.ts';
import { nameOf } from '../../env/key-name.ts';
import { KeyValueServiceDefinition, Operation, OperationResult } from '../../gen/kindred/v1/kv.ts';
import {
  type ItemStatus,
  type Key,
  type ReadOptions,
  type WriteOptions,
  WriteOutcome,
} from '../../gen/kindred/v1/types.ts';
import { encodeMessage } from '../../grpc-server/encode-message.ts';
import type { Call } from '../../grpc-server/service.ts';
import {
  type Attempt,
  itemStatusOfError,
  type ReportIncident,
  reasonText,
  StatusError,
} from '../../grpc-server/status.ts';
import { codeText } from '../../grpc-server/status-code.ts';
import type { KeyOperation, KeyOperations, PassedOn } from '../../linearizable/key-operation.ts';
import type { Metrics } from '../../observe/metrics.ts';
import { movedBytes } from '../admin/moved-bytes.ts';
import { type NamedKey, namedKey } from './named-key.ts';
import { durabilityOf, fallbackOf, handoffOf, strengthOf, strengthText } from './request-options.ts';

type Methods = KeyValueServiceDefinition['methods'];

/** The name of an operation: that of its RPC, and of its field in the messages of batches and pipelines. */
export type OperationName = {
  [Name in keyof Methods]: Methods[Name]['responseStream'] extends true ? never : Name;
}[keyof Methods];
export type RequestOf<Name extends OperationName> = ReturnType<Methods[Name]['requestType']['decode']>;
export type ResponseOf<Name extends OperationName> = ReturnType<Methods[Name]['responseType']['decode']>;

/** What the file of an operation exports. */
export interface ClientOperation<Name extends OperationName> {
  readonly name: Name;
  /** The failure of a write says whether the write was applied. */
  readonly kind: 'read' | 'write';
  /** The permission that the operation needs for its key. */
  readonly verb: Verb | 'any';
  /**
   * Checks the request, has the coordinator carry it out, and makes the answer. Rejects with errors that `run.failed`
   * understands.
   */
  execute(request: RequestOf<Name>, run: OperationRun<Name>): Promise<ResponseOf<Name>>;
}

/** Operations by name. The compiler refuses a table that lacks one of `Names`. */
export type OperationTable<Names extends OperationName> = {
  readonly [Name in Names]: ClientOperation<Name>;
};

/**
 * Who asks for an operation: a client, or another node on behalf of its client. Everything that this node knows of the caller
 * belongs here.
 */
export type Caller =
  /** `rights`: what the client may do. `undefined`: everything. */
  | { readonly kind: 'client'; readonly rights: CallerRights | undefined }
  /**
   * `placedBy`: the number of the map by which that node placed the key. `leads`: set if this node is to lead a linearizable key.
   */
  | { readonly kind: 'node'; readonly placedBy: number; readonly leads?: PassedOn | undefined };

/** How a request came. */
export interface Circumstances {
  readonly caller: Caller;
  /** In monotonic milliseconds. */
  readonly deadlineMs: number;
  /** The client's gRPC library sent the request before, by itself. */
  readonly isRetry: boolean;
  /**
   * Where the request stands in its batch, for the field that an error names: `mutations[3].put.` comes before the field, and
   * `keys[3]` takes the place of `key`. Empty when it came alone.
   */
  readonly fieldPrefix: string;
  /** The call of a client. `undefined`: another node asks, and has counted the call. */
  readonly call?: Pick<Call, 'address'> | undefined;
}

const linearizable: Strength = { kind: 'level', level: 'linearizable' };
/** Any client, if no permissions were set up. */
const client: Caller = { kind: 'client', rights: undefined };

/** How a request of a client came. */
export function fromClient(call: Call, fieldPrefix: string): Circumstances {
  const { deadlineMs, isRetry, rights } = call;
  const caller = rights === undefined ? client : ({ kind: 'client', rights } as const);
  return { caller, deadlineMs, isRetry, fieldPrefix, call };
}

/** The circumstances of a request that this node makes for a client whose permission it has already checked. */
export function fromThisNode(deadlineMs: number): Circumstances {
  return { caller: client, deadlineMs, isRetry: false, fieldPrefix: '' };
}

/** What the operations need of the node. */
export interface OperationDependencies {
  readonly env: Env;
  readonly coordination: Coordination;
  /** The same for keys of linearizable buckets. */
  readonly keyOperations: KeyOperations;
  /** All buckets of the configuration, by name. */
  readonly buckets: ReadonlyMap<string, Bucket>;
  readonly limits: Pick<LimitConfig, 'keyBytesMax' | 'metadataBytesMax' | 'recordBytesMax'>;
  readonly tokens: ContextTokens;
  /** The version of the layout in use, for errors. */
  readonly layoutVersion: () => number;
  /** Members and fields in total that a value which merges by itself may have. */
  readonly membersMax: number;
  /** `open` rejects with OperationError until every member of the cluster can store CRDTs. */
  readonly dataTypes: { open(deadlineMs: number): Promise<void> };
  /** `open` rejects with OperationError until every member of the cluster can store keys with a group. */
  readonly groups: { open(deadlineMs: number): Promise<void> };
  /** `isFull` returns whether a bucket has reached its storage quota. */
  readonly storedBytes: { isFull(bucket: string): boolean };
  readonly metrics: Pick<
    Metrics,
    'requestEnded' | 'siblingsPerRead' | 'valueBytes' | 'replayedWrites' | 'writeOutcomeUnknown'
  >;
  readonly reportIncident: ReportIncident;
  /** Learns which keys and callers this node is busy with. */
  readonly hotSpots?: HotSpots | undefined;
  /** Records writes, if the configuration asks for that. */
  readonly audit?: Pick<AuditLog, 'tell' | 'writes'> | undefined;
}

/** Carries out the request of a call. Rejects with StatusError only. */
export async function execute<Name extends OperationName>(
  operation: ClientOperation<Name>,
  request: RequestOf<Name>,
  how: Circumstances,
  node: OperationDependencies,
): Promise<ResponseOf<Name>> {
  const run = new OperationRun(operation, request, how, node);
  try {
    run.checkRights();
    if (run.needsGroups) await run.openGroups();
    const response = await operation.execute(request, run);
    run.answered(response);
    return response;
  } catch (error) {
    throw new StatusError(run.failed(error));
  }
}

/** One request while it is carried out. Its end is counted under the bucket and level that are known by then. */
export class OperationRun<Name extends OperationName> {
  readonly node: OperationDependencies;
  readonly how: Circumstances;
  readonly #operation: ClientOperation<Name>;
  readonly #request: RequestOf<Name>;
  readonly #startedMs: number;
  #key: NamedKey | undefined = undefined;
  #level = '';

  constructor(
    operation: ClientOperation<Name>,
    request: RequestOf<Name>,
    how: Circumstances,
    node: OperationDependencies,
  ) {
    this.#operation = operation;
    this.#request = request;
    this.how = how;
    this.node = node;
    this.#startedMs = node.env.clock.monotonicMs();
  }

  /**
   * Throws OperationError if the caller lacks the permission for the key or has used up its quota. This is checked first, because
   * every other refusal reveals something about the cluster. For operations from another node, that node has checked it.
   */
  checkRights(): void {
    const rejection = this.#rights?.refusal(this.#operation.verb, keyTarget(this.#request.key));
    const wait = rejection ?? this.#rights?.begin(this.#bucketName);
    if (wait !== undefined) throw new OperationError(wait);
  }

  /** Whether this operation may store the first key with a group. */
  get needsGroups(): boolean {
    // An empty group counts as no group.
    return this.#operation.kind === 'write' && (this.#request.key?.group?.length ?? 0) > 0;
  }

  /**
   * Rejects with OperationError. After this there is no way back to an earlier release, so a key that is refused must not come
   * this far.
   */
  async openGroups(): Promise<void> {
    this.key(this.#request.key);
    await this.node.groups.open(this.how.deadlineMs);
  }

  get #bucketName(): string {
    return this.#request.key?.bucket || 'default';
  }

  /** Whether the answer may show what the key holds. */
  get mayRead(): boolean {
    return this.#rights?.allows('read', keyTarget(this.#request.key)) !== false;
  }

  /** Throws OperationError if `mayRead` is false. For writes whose answer reveals something of the value. */
  requireRead(): void {
    const rejection = this.#rights?.refusal('read', keyTarget(this.#request.key));
    if (rejection !== undefined) throw new OperationError(rejection);
  }

  /** `undefined`: the caller may do everything. */
  get #rights(): CallerRights | undefined {
    const { caller } = this.how;
    return caller.kind === 'client' ? caller.rights : undefined;
  }

  /** The key that the request names. Throws OperationError, as `read` and `write` do. */
  key(key: Key | undefined): NamedKey {
    const named = namedKey(key, this.node.buckets, this.node.limits);
    this.#key = named;
    return named;
  }

  /** The read that these options ask for. */
  read({ bucket, recordKey }: NamedKey, options: ReadOptions | undefined): ReadOperation {
    const strength = strengthOf(options?.strength, bucket, 'read');
    this.#level = strengthText(strength);
    const read: ReadOperation = {
      bucket,
      recordKey,
      strength,
      fallback: options === undefined ? [] : fallbackOf(options.fallback, strength, bucket),
      minContext:
        options === undefined
          ? undefined
          : this.node.tokens.decode(options.minContext, recordKey, 'options.min_context'),
      deadlineMs: this.how.deadlineMs,
    };
    this.#checkTime();
    return read;
  }

  /** The write that these options ask for. */
  write(
    { bucket, recordKey }: NamedKey,
    intent: ClientIntent,
    options: WriteOptions | undefined,
  ): WriteOperation {
    const strength = strengthOf(options?.strength, bucket, 'write');
    this.#level = strengthText(strength);
    const durability = durabilityOf(options?.durability ?? 0, bucket);
    const { caller, deadlineMs, isRetry } = this.how;
    if (isRetry && !hasRequestId(this.#request)) throw new OperationError({ kind: 'retried-without-id' });
    this.#checkTime();
    return {
      bucket,
      recordKey,
      intent,
      strength,
      durability,
      handoff: handoffOf(options?.handoff ?? 0, bucket),
      deadlineMs,
      encodeForwarded: () => encodeOperation(this.#operation.name, this.#request),
      passedOnUnder: caller.kind === 'client' ? undefined : caller.placedBy,
    };
  }

  /** The operation on a linearizable key that this request makes. */
  keyOperation({ bucket, recordKey }: NamedKey, request: KeyRequest): KeyOperation {
    this.#level = strengthText(linearizable);
    const { caller, deadlineMs, isRetry } = this.how;
    if (isRetry && this.#operation.kind === 'write' && !hasRequestId(this.#request))
      throw new OperationError({ kind: 'retried-without-id' });
    this.#checkTime();
    return {
      bucket,
      recordKey,
      request,
      deadlineMs,
      encodeForwarded: () => this.encodeWithRetryFlag(),
      passedOn: caller.kind === 'client' ? undefined : caller.leads,
    };
  }

  /** An operation whose client has stopped waiting is not begun. */
  #checkTime(): void {
    if (this.how.deadlineMs > this.#startedMs) return;
    const outcome = this.#operation.kind === 'write' ? 'not-applied' : 'not-a-write';
    throw new OperationError({ kind: 'expired', outcome });
  }

  /** Encodes the request for another node, which otherwise wouldn't know that a gRPC library has retried the call. */
  encodeWithRetryFlag(): Uint8Array {
    const { name, kind } = this.#operation;
    const { options } = this.#request as { readonly options?: WriteOptions | undefined };
    const isFlagged = this.how.isRetry && kind === 'write' && options !== undefined;
    return encodeOperation(
      name,
      isFlagged ? { ...this.#request, options: { ...options, retry: true } } : this.#request,
    );
  }

  /** The answer of the node that the request was passed on to. Throws StatusError when the request failed there. */
  forwarded({ result }: Extract<WriteResult, { readonly kind: 'forwarded' }>): ResponseOf<Name> {
    return decodeResult(this.#operation.name, result);
  }

  /** Counts an answer. */
  answered(response: ResponseOf<Name>): void {
    const rights = this.#rights;
    if (rights?.isCounted === true) rights.moved(this.#bucketName, movedBytes(this.#request, response));
    this.#ended('OK', '');
  }

  /** The complete status of whatever ended the operation, counted. */
  failed(error: unknown): ItemStatus {
    const { tokens, layoutVersion, reportIncident, metrics } = this.node;
    const key = this.#key;
    const { kind } = this.#operation;
    const attempt: Attempt = {
      kind,
      hasRequestId: kind === 'write' && hasRequestId(this.#request),
      isRetry: this.how.isRetry,
      layoutVersion: layoutVersion(),
      encodeContext:
        key === undefined ? undefined : (record) => tokens.encode(contextOf(record), key.recordKey),
    };
    const item = itemStatusOfError(prefixed(error, this.how.fieldPrefix), attempt, reportIncident);
    this.#ended(codeText(item.code), reasonText(item.detail?.reason ?? 0));
    if (isOutcomeUnknown(item)) metrics.writeOutcomeUnknown.add();
    return item;
  }

  #ended(code: string, reason: string): void {
    const { metrics, env } = this.node;
    const method = KeyValueServiceDefinition.methods[this.#operation.name].name;
    const seconds = (env.clock.monotonicMs() - this.#startedMs) / 1000;
    metrics.requestEnded(method, this.#key?.bucket.name ?? '', this.#level, code, reason, seconds);
    if (this.node.audit?.writes === true) this.#tell(method, code);
    const { call } = this.how;
    if (call !== undefined && this.#key !== undefined && this.node.hotSpots?.isNext() === true)
      this.#sample(this.node.hotSpots, this.#key, call);
  }

  #sample(hotSpots: HotSpots, { recordKey }: NamedKey, { address }: Pick<Call, 'address'>): void {
    const identity = this.#rights?.describe().identity ?? '';
    const caller = identity === '' ? (address ?? '') : identity;
    const use = this.#operation.kind;
    hotSpots.add(nameOf(recordKey), use, caller, this.node.env.clock.monotonicMs());
  }

  #tell(method: string, code: string): void {
    // The node that took the call reports it.
    if (this.#operation.kind !== 'write' || this.how.caller.kind === 'node') return;
    const identity = this.#rights?.describe().identity ?? '';
    // A refused name may be very long.
    const bucket = this.#bucketName.slice(0, bucketNameLengthMax);
    const text = (bytes: Uint8Array | undefined, lengthMax: number): string =>
      Buffer.from(bytes?.subarray(0, lengthMax) ?? []).toString();
    const { key: plainKey, group, groupKey } = this.#request.key ?? {};
    const hasGroup = group !== undefined && group.length > 0;
    const key = text(hasGroup ? groupKey : plainKey, this.node.limits.keyBytesMax);
    const where = hasGroup ? { bucket, group: text(group, groupLengthMax) } : { bucket };
    this.node.audit?.tell({ event: 'write', method, identity, ...where, key, code });
  }
}

/** Encodes a request as `kindred.v1.Operation`, for forwarding to another node. */
export function encodeOperation<Name extends OperationName>(name: Name, value: RequestOf<Name>): Uint8Array {
  const op = { $case: name, value } as Operation['op'];
  return encodeMessage(Operation, { id: 0, op, timeout: undefined });
}

/** Decodes the `kindred.v1.OperationResult` of a forwarded request. Throws StatusError if the request failed. */
export function decodeResult<Name extends OperationName>(name: Name, bytes: Uint8Array): ResponseOf<Name> {
  const { status, result } = OperationResult.decode(bytes);
  if (status !== undefined && status.code !== 0) throw new StatusError(status);
  if (result?.$case !== name)
    throw new Error(`a forwarded ${name} was answered with ${result?.$case ?? 'nothing'}`);
  return result.value as ResponseOf<Name>;
}

/** Puts the path of the batch item before the field that the error names. */
function prefixed(error: unknown, prefix: string): unknown {
  if (prefix === '' || !(error instanceof OperationError) || error.failure.kind !== 'invalid') return error;
  const { field } = error.failure;
  const full = prefix.endsWith('.') ? prefix + field : field.replace(/^key\b/, prefix);
  return new OperationError({ ...error.failure, field: full });
}

/** Whether a write may be sent again without a second effect. */
export function hasRequestId(request: { readonly options?: object | undefined }): boolean {
  const { requestId } = (request.options ?? {}) as Partial<WriteOptions>;
  return requestId !== undefined && requestId.length > 0;
}

export function isOutcomeUnknown({ detail }: ItemStatus): boolean {
  return detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_UNKNOWN;
}
