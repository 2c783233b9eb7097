/**
 * Implements Rewind, which replaces a key's value with a saved one in a single write. It runs as a put, so it shares the permission checks,
 * quotas, metrics and audit entries of puts.
 */

import { mapKeyOf } from '../core/bytes.ts';
import { emptyClock, timeMicrosMax } from '../core/causality/clocks.ts';
import { historyEntriesMax, historyOf } from '../core/causality/coordinated-rewind.ts';
import { distinctVersions, isLive, type VersionedRecord } from '../core/causality/record.ts';
import { isCounterInBounds } from '../core/causality/record-codec.ts';
import type { RewindIntent } from '../core/causality/write-intent.ts';
import { liveSizeOf } from '../core/crdt/fields.ts';
import { stateAt } from '../core/crdt/typed-state.ts';
import { invalid, OperationError, tooLarge } from '../core/failure.ts';
import { keyTarget } from '../core/permission.ts';
import { ForwardedRewind } from '../gen/kindred/peer/v1/peer.ts';
import { ExportedRecord, RewindRequest, type RewindResponse } from '../gen/kindred/v1/export.ts';
import { PutRequest, PutResponse } from '../gen/kindred/v1/kv.ts';
import { Value } from '../gen/kindred/v1/types.ts';
import { encodeMessage } from '../grpc-server/encode-message.ts';
import { microsOfTimestamp, timestampOf } from '../grpc-server/protobuf-time.ts';
import { withAuthor } from '../key-value/caller.ts';
import type { ForwardedPut } from '../key-value/forwarded-operation.ts';
import { tooManyMembers } from '../key-value/linearizable/key-changes.ts';
import type { NamedKey } from '../key-value/named-key.ts';
import {
  type Circumstances,
  type ClientOperation,
  execute,
  type OperationDependencies,
  type OperationRun,
} from '../key-value/operation.ts';
import { expiryOf, requestIdBytes, requestIdOf } from '../key-value/request-options.ts';
import { agreedMicros } from '../key-value/request-time.ts';
import { storedLimits } from '../key-value/stored-limits.ts';
import { checkValue } from '../key-value/stored-value.ts';
import { anyChangesOf } from '../key-value/update-changes.ts';
import { recordOfExport } from './exported-record.ts';
import { rewindLinearizable } from './rewind-linearizable.ts';
import { changesOfState } from './state-changes.ts';
import { sizeOfValues } from './value-size.ts';

/** Merges can take a key beyond the limit for writes. */
const countsMax = 2 * storedLimits.membersMax;
/** Twice the siblings that a bucket can allow, because retries leave duplicates. */
const versionsMax = 2_000;
/** The values of versions with one request ID are compared in pairs. Each replica creates at most two of them. */
const attemptsMax = 32;
/** Fits the highest limits on live and removed counters, each with its names, dots and rows. */
const stateItemsMax = 500_000;

/** `method` names the write in the audit log. Rejects only with StatusError. */
export async function rewindKey(
  request: RewindRequest,
  how: Circumstances,
  node: OperationDependencies,
  method = 'Rewind',
): Promise<RewindResponse> {
  const [operation, put] = asPut(request);
  await execute({ ...operation, method }, put, how, forRequest(request, node));
  return {};
}

/** Returns `undefined` if `bytes` are not a `ForwardedRewind`. */
export function forwardedRewind(bytes: Uint8Array, node: OperationDependencies): ForwardedPut | undefined {
  const { request: encoded } = ForwardedRewind.decode(bytes);
  if (encoded.length === 0) return undefined;
  const request = RewindRequest.decode(encoded);
  const [operation, put] = asPut(request);
  return { operation, request: put, node: forRequest(request, node) };
}

function asPut(request: RewindRequest): [ClientOperation<'put'>, PutRequest] {
  const operation: ClientOperation<'put'> = {
    name: 'put',
    kind: 'write',
    verb: 'write',
    execute: (_, run) => rewind(request, run),
  };
  return [operation, PutRequest.create({ key: request.record?.key, options: request.options })];
}

/** A dry run must not appear in the audit log as a write. */
function forRequest({ dryRun }: RewindRequest, node: OperationDependencies): OperationDependencies {
  return dryRun ? { ...node, audit: undefined } : node;
}

async function rewind(request: RewindRequest, run: OperationRun<'put'>): Promise<PutResponse> {
  const { node, how } = run;
  const { record = ExportedRecord.create(), options } = request;
  const rights = how.caller.kind === 'client' ? how.caller.rights : undefined;
  // Any rewind can remove a CRDT, which otherwise takes a deletion. Even `if_absent` does, because the caller chooses the time.
  const rejection = rights?.rejection('delete', keyTarget(record.key));
  if (rejection !== undefined) throw new OperationError(rejection);
  const key = run.key(record.key);
  const intent = intentOf(request, savedRecord(request, node), key, run);
  if (rights?.isCounted === true) rights.moved(key.bucket.name, encodeMessage(ExportedRecord, record).length);
  const encodeForwarded = (): Uint8Array => {
    const flagged = { ...request, options: options && { ...options, retry: intent.isRetry } };
    return withAuthor(
      encodeMessage(ForwardedRewind, { request: encodeMessage(RewindRequest, flagged) }),
      run.author,
    );
  };
  if (key.bucket.conflictPolicy === 'linearizable')
    return await rewindLinearizable(request, intent, { key, run, encodeForwarded });

  const write = { ...run.write(key, intent, options), handoff: 'strict', encodeForwarded } as const;
  try {
    const result = await node.coordination.write(write);
    if (result.kind === 'forwarded') return run.forwarded(result);
  } catch (error) {
    // This is how the replica ends a dry run that has passed every check.
    const hasPassed = intent.isDryRun && error instanceof OperationError && error.failure.kind === 'conflict';
    if (!hasPassed) throw error;
  }
  return PutResponse.create();
}

/** Counts the parts of the request, and builds the saved record only if they are within their limits. */
function savedRecord(
  { record = ExportedRecord.create(), counts }: RewindRequest,
  { membersMax }: OperationDependencies,
): VersionedRecord {
  const { clock, versions } = record;
  const entries = clock?.entries.length ?? 0;
  if (entries > historyEntriesMax) throw tooLarge('record.clock', entries, historyEntriesMax, 'items');
  if (counts.length > countsMax) throw tooLarge('counts', counts.length, countsMax, 'items');
  if (versions.length > versionsMax) throw tooLarge('record.versions', versions.length, versionsMax, 'items');
  for (const [id, { length }] of Map.groupBy(versions, ({ requestId }) =>
    mapKeyOf(requestId.subarray(0, requestIdBytes)),
  ))
    if (id !== '' && length > attemptsMax)
      throw tooLarge('record.versions', length, attemptsMax, 'versions with one request ID');
  // A value that has expired isn't written, so only `intentOf` can apply the node's limit to a value with an expiry.
  const mayExpire = versions.at(-1)?.version?.expireTime !== undefined;
  if (sizeOfValues(record).members > (mayExpire ? countsMax : membersMax)) throw tooManyMembers();
  return entries + versions.length === 0
    ? { clock: emptyClock, versions: [] }
    : recordOfExport(record, stateItemsMax);
}

/** Applies the limits for new writes to the saved record. Throws OperationError. */
function intentOf(
  { context: token, counts, ifAbsent, time, dryRun, options }: RewindRequest,
  saved: VersionedRecord,
  { bucket, recordKey }: NamedKey,
  { node, how, author }: OperationRun<'put'>,
): RewindIntent {
  const context = node.tokens.decode(token, recordKey, 'context');
  if (context === undefined) throw invalid('context', 'is required; pass the context of a read of this key');
  const nowMicros = time === undefined ? agreedMicros(node) : microsOfTimestamp(time, 'time');
  if (nowMicros < 0 || nowMicros > timeMicrosMax)
    throw invalid('time', 'must be between the years 1970 and 2112');
  const versions = saved.versions.some((one) => isLive(one, nowMicros)) ? distinctVersions(saved) : [];
  const state = stateAt(saved.state, nowMicros);
  if (state !== undefined && versions.length > 0)
    throw invalid('record', 'has both a CRDT and a plain value, which no write can create');
  if (versions.length > 1 && bucket.conflictPolicy !== 'siblings')
    throw invalid('record', `has siblings, which a ${bucket.conflictPolicy} bucket cannot store`);
  if (versions.length > bucket.siblingsMax)
    throw invalid(
      'record',
      `has ${versions.length} siblings, but the limit is ${bucket.siblingsMax}. Raise the bucket's siblings_max`,
      'too-large',
    );
  for (const { value } of versions)
    if (value !== undefined) checkValue(Value.decode(value), bucket.valueBytesMax, node.limits);
  const expiresAt = state?.expiry.expiresAt;
  for (const micros of [expiresAt, ...versions.map((one) => one.expiresAt)])
    if (micros !== undefined)
      expiryOf({ $case: 'expireTime', value: timestampOf(micros) }, bucket, node.clusterTime.nowMicros());
  if (state !== undefined && liveSizeOf(state.fields) > node.membersMax) throw tooManyMembers();
  const history = historyOf(saved);
  if (history === undefined) throw invalid('record', 'has a causal history that is too large', 'too-large');
  // The history acts as a context, so it gets the same bounds. Under a compacted entry, a CRDT can name any counter.
  if (!history.clock.every(isCounterInBounds))
    throw invalid('record', 'names a write whose counter is too large');
  if (history.counters.length > countsMax)
    throw tooLarge('record', history.counters.length, countsMax, 'items');
  const requestId = requestIdOf(options?.requestId, 'options.request_id');
  return {
    kind: 'rewind',
    author,
    context,
    versions,
    changes: state === undefined ? [] : anyChangesOf(changesOfState(state), 'record', bucket, node.limits),
    expiresAt,
    setsExpiry: true,
    history,
    counts: anyChangesOf(counts, 'counts', bucket, node.limits),
    ifAbsent,
    nowMicros,
    isDryRun: dryRun,
    requestId,
    fingerprint: 0,
    isRetry: requestId !== undefined && (options?.retry === true || how.isRetry),
  };
}
