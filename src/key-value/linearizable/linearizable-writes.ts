import { invalid, OperationError } from '../../core/failure.ts';
import { touchTime } from '../../core/linearizable/expiry.ts';
import { encodeContent } from '../../core/linearizable/key-content.ts';
import {
  contextOfRevision,
  dotOfRevision,
  type LinearizableRecord,
} from '../../core/linearizable/linearizable-record.ts';
import { shownRecord } from '../../core/linearizable/shown-record.ts';
import type {
  DeleteRequest,
  DeleteResponse,
  GetResponse,
  PutRequest,
  PutResponse,
  TouchRequest,
  TouchResponse,
} from '../../gen/kindred/v1/kv.ts';
import { ConsistencyLevel, type Value, type WriteReport } from '../../gen/kindred/v1/types.ts';
import type { ChangedValue, KeyRequest } from '../../linearizable/core/key-request.ts';
import type { KeyReport, KeyResult } from '../../linearizable/key-operation.ts';
import { requestSumOf } from '../expiry-sum.ts';
import { checkWaiterId } from '../locks/lock-leader.ts';
import type { NamedKey } from '../named-key.ts';
import { hasRequestId, type OperationRun } from '../operation.ts';
import { expiryFromNow } from '../request-time.ts';
import { encodeValue } from '../stored-value.ts';
import { existedIn } from '../write-response.ts';
import { FoundState } from './found-state.ts';
import {
  blindPutRejection,
  deleteRejection,
  putRejection,
  putValue,
  recordingOf,
  rewriteRejection,
} from './key-changes.ts';
import { bodySum, expiresAt, type WriteChoices, writeChoices } from './linearizable-options.ts';
import { stateResponse } from './linearizable-reads.ts';

export async function putLinearizable(
  request: PutRequest,
  value: Value,
  key: NamedKey,
  run: OperationRun<'put'>,
): Promise<PutResponse> {
  const { node, how } = run;
  if (showsValue(request)) run.requireRead();
  checkWaiterId(request.waiterId ?? '');
  // An invalid expiry is rejected before the request goes to the leader.
  expiryFromNow(request.expiry, key.bucket, node);
  const encoded = encodeValue(value);
  // The checksum is only used to recognize retries, so skip it if there is no request ID.
  const { body, otherBody } = requestSumOf(
    hasRequestId(request) ? bodySum('put', encoded) : 0,
    request.expiry,
  );
  const choices = writeChoices(request, key, { tokens: node.tokens, isRetry: how.isRetry, body, otherBody });
  const content = encodeContent({ kind: 'plain', value: encoded });
  const recording = recordingOf(key.bucket, node, () => run.author, false, run.importedHistory);
  let error: OperationError | undefined;
  const found = new FoundState(key, node, request.returnPrevious);
  const change: KeyRequest['change'] = (state, stamp, nowMicros, leaseExpiresAt) => {
    error = putRejection(state, content, key.bucket, node);
    if (choices.condition === undefined) error ??= blindPutRejection(state, request, key.bucket);
    if (error !== undefined) return undefined;
    found.note(state, stamp, nowMicros, leaseExpiresAt);
    return putValue(state, content, request, key.bucket, nowMicros, recording);
  };
  const { condition, mark, isRetry, mayBeLate, mayBeRetry } = choices;
  const operation = run.keyOperation(key, { condition, change, mark, isRetry, mayBeLate, mayBeRetry });
  const isLock = request.condition?.test?.$case === 'absent' && request.expiry?.$case === 'ttl';
  const result = await (isLock && node.lockQueues !== undefined
    ? node.lockQueues.acquire(operation, request.waiterId)
    : node.keyOperations.execute(operation));
  if (result === 'queued') return notApplied(0, key, run);
  if (result.kind === 'forwarded') return run.forwarded(result);
  node.metrics.valueBytes.observe(value.data.length);
  if (error !== undefined && result.kind === 'unchanged') throw error;
  return writeResponse(result, { from: choices.from, found }, request.returnCurrent === true, key, run);
}

export async function deleteLinearizable(
  request: DeleteRequest,
  key: NamedKey,
  run: OperationRun<'delete'>,
): Promise<DeleteResponse> {
  const { node, how } = run;
  if (showsValue(request)) run.requireRead();
  const body = bodySum('delete');
  const choices = writeChoices(request, key, { tokens: node.tokens, isRetry: how.isRetry, body });
  const recording = recordingOf(key.bucket, node, () => run.author, request.purge, run.importedHistory);
  let error: OperationError | undefined;
  const found = new FoundState(key, node, request.returnPrevious);
  const change: KeyRequest['change'] = (state, ...write) => {
    error = deleteRejection(state, node);
    if (error !== undefined) return undefined;
    found.note(state, ...write);
    // An import deletes only absent keys, and a tombstone must keep showing that its value has expired.
    const expiredAt = node.isTransfer === true ? state.expiresAt : undefined;
    const taken = found.taken();
    return { value: undefined, expiresAt: expiredAt, recording: taken ? { ...recording, taken } : recording };
  };
  const operation = run.keyOperation(key, { ...choices, change });
  const result = await (node.lockQueues?.release(operation) ?? node.keyOperations.execute(operation));
  if (result.kind === 'forwarded') return run.forwarded(result);
  if (error !== undefined && result.kind === 'unchanged') throw error;
  const response = writeResponse(
    result,
    { from: choices.from, found },
    request.returnCurrent === true,
    key,
    run,
  );
  if (result.kind === 'unchanged') return { ...response, existed: result.state.value !== undefined };
  return { ...response, existed: result.isReplayed ? existedIn(response.previous) : found.existed };
}

/**
 * A touch keeps the key's revision. The TTL counts from the moment when the leader applies the touch, so a delayed renewal with the same
 * TTL can only extend a lock.
 */
export async function touchLinearizable(
  request: TouchRequest,
  key: NamedKey,
  run: OperationRun<'touch'>,
): Promise<TouchResponse> {
  const { node, how } = run;
  const { tokens, metrics } = node;
  const { context, expiry, options } = request;
  const causality = { $case: 'context', value: context } as const;
  const asked = { tokens, isRetry: how.isRetry, ...requestSumOf(bodySum('touch'), expiry) };
  const choices = writeChoices({ causality, options }, key, asked);
  // Use the condition only if it comes from a context. The blind write mode REJECT also implies a condition (that the key is
  // absent), but that condition must not apply to a touch.
  const condition = choices.from === 'context' ? choices.condition : ({ kind: 'present' } as const);
  let error: OperationError | undefined;
  let touched: LinearizableRecord | undefined;
  const currentOf = (state: LinearizableRecord | undefined): GetResponse | undefined =>
    request.returnValue === true && state !== undefined
      ? stateResponse(state, undefined, false, key, node)
      : undefined;
  const change = (state: LinearizableRecord, _stamp: number, nowMicros: number): ChangedValue | undefined => {
    const { value } = state;
    if (value === undefined || state.lease !== undefined) return undefined;
    error = rewriteRejection(state, value, node);
    if (error !== undefined) return undefined;
    const end = expiresAt(expiry, key.bucket, state, nowMicros);
    if (request.returnValue === true)
      touched = { ...state, writtenAt: touchTime(state, nowMicros), expiresAt: end };
    return { value, expiresAt: end, keepsRevision: true };
  };
  const operation = run.keyOperation(key, { ...choices, condition, change });
  if (how.caller.kind === 'client' && condition?.kind === 'revision')
    await node.renewals?.wait(key, request, condition.revision, how.deadlineMs);
  const result = await node.keyOperations.execute(operation);
  if (result.kind === 'forwarded') return run.forwarded(result);
  if (result.kind === 'unchanged') {
    if (error !== undefined) throw error;
    const { state } = result;
    if (state.lease !== undefined)
      throw invalid(
        'key',
        'is attached to a lease, so it has no TTL of its own; touch the lease key instead',
      );
    if (state.value !== undefined) throw rejection('conflict', state);
    const seen = tokens.encode(contextOfRevision(state.revision), key.recordKey);
    return { applied: false, context: seen, report: undefined, current: currentOf(state) };
  }
  const { revision, isReplayed, report } = result;
  if (isReplayed) metrics.replayedWrites.add();
  return {
    applied: true,
    context: tokens.encode(contextOfRevision(revision), key.recordKey),
    report: reportMessage(report, isReplayed),
    current: currentOf(result.state ?? touched),
  };
}

/** Returns whether the response can reveal the key's value. */
function showsValue({ condition, returnCurrent }: PutRequest | DeleteRequest): boolean {
  return returnCurrent === true || condition?.test?.$case === 'data';
}

/**
 * Builds the response to a put or delete. If the write was not applied and has no explicit condition, throws OperationError
 * instead, because a client that sets no condition might not check `applied`.
 */
function writeResponse(
  result: Exclude<KeyResult, { readonly kind: 'forwarded' }>,
  { from, found }: Pick<WriteChoices, 'from'> & { readonly found: FoundState },
  returnCurrent: boolean,
  key: NamedKey,
  { node }: Pick<OperationRun<'put'>, 'node'>,
): PutResponse {
  const { tokens, metrics } = node;
  if (result.kind === 'written') {
    const { revision, isReplayed, report } = result;
    if (isReplayed) metrics.replayedWrites.add();
    return {
      applied: true,
      context: tokens.encode(contextOfRevision(revision), key.recordKey),
      dot: dotOfRevision(revision),
      report: reportMessage(report, isReplayed),
      versionsHeld: isReplayed ? 0 : 1,
      revision,
      previous: found.previous(result),
    };
  }
  const { state, report } = result;
  if (from !== 'condition') throw rejection(from === 'reject' ? 'key-exists' : 'conflict', state);
  return {
    ...notApplied(state.revision, key, { node }),
    ...(returnCurrent && { current: stateResponse(state, report, false, key, node) }),
  };
}

function notApplied(
  revision: number,
  key: NamedKey,
  { node }: Pick<OperationRun<'put'>, 'node'>,
): PutResponse {
  const context = node.tokens.encode(contextOfRevision(revision), key.recordKey);
  return { applied: false, context, dot: undefined, report: undefined, versionsHeld: 0, revision };
}

export function reportMessage({ acked, coordinator, mapVersion }: KeyReport, replayed: boolean): WriteReport {
  return {
    achieved: ConsistencyLevel.CONSISTENCY_LEVEL_LINEARIZABLE,
    acked,
    hinted: 0,
    synced: acked,
    replayed,
    coordinator,
    topologyEpoch: mapVersion,
  };
}

/** Returns the error for a write that conflicts with the key's current state. The error includes the key's context. */
export function rejection(kind: 'key-exists' | 'conflict', state: LinearizableRecord): OperationError {
  const problem =
    kind === 'conflict'
      ? 'the key has changed since the context was read'
      : 'the key already exists, and the blind write mode is REJECT';
  return new OperationError({ kind, record: shownRecord(state), problem });
}
