/**
 * Imports records into linearizable buckets. Their history cannot be merged, because the leader of a key alone decides what
 * happens to it. So the value is written as a client would write it, and only if the key has none.
 */

import { isDeepStrictEqual } from 'node:util';
import { equalBytes } from '../../core/bytes.ts';
import { distinctVersions, hasLiveState, isLive, type VersionedRecord } from '../../core/causality/record.ts';
import { invalid } from '../../core/coordinator/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { splitRecordKey } from '../../core/layout/record-key.ts';
import {
  type Change,
  type GetResponse,
  type Operation,
  PutRequest,
  UpdateRequest,
} from '../../gen/kindred/v1/kv.ts';
import { ErrorReason, MergedValue, Value } from '../../gen/kindred/v1/types.ts';
import { durationOfMs, timestampOf } from '../../grpc-server/protobuf-time.ts';
import { StatusError } from '../../grpc-server/status.ts';
import type { ForwardedOperations } from '../key-value/forwarded-operation.ts';
import { changesTo } from '../key-value/merged-changes.ts';
import { mergedValueOf } from '../key-value/merged-value.ts';
import type { Circumstances } from '../key-value/operation.ts';
import { ttlMicrosMax } from '../key-value/request-options.ts';
import { encodeValue } from '../key-value/stored-value.ts';

export interface LinearizableImport {
  readonly bucket: Bucket;
  readonly recordKey: Uint8Array;
  readonly record: VersionedRecord;
  readonly nowMicros: number;
  readonly how: Circumstances;
  readonly operations: Pick<ForwardedOperations, 'execute'>;
}

/** `kept`: the key has another value. */
export type LinearizableImportResult = 'merged' | 'contained' | 'kept';

/** Most changes of one update. */
const fieldsMax = 100;

/** Rejects with OperationError or StatusError. */
export async function importLinearizable(asked: LinearizableImport): Promise<LinearizableImportResult> {
  const { record, nowMicros } = asked;
  const live = distinctVersions(record).filter((version) => isLive(version, nowMicros));
  const state = hasLiveState(record, nowMicros) ? record.state : undefined;
  if (live.length + (state === undefined ? 0 : 1) > 1)
    throw invalid(
      'versions',
      'has several values, and a linearizable bucket keeps one: resolve them, and export again',
    );
  const [version] = live;
  if (version?.value !== undefined)
    return await putValue(asked, Value.decode(version.value), version.expiresAt);
  const value = state && mergedValueOf(state);
  const changes = value === undefined ? [] : changesTo(value);
  // Deleted, or expired.
  if (state === undefined || value === undefined || changes.length === 0) return 'contained';
  if (changes.length > fieldsMax)
    throw invalid(
      'versions',
      `has ${changes.length} fields, and a linearizable bucket takes ${fieldsMax} at once`,
    );
  return await updateValue(asked, value, changes, state.expiry.expiresAt);
}

async function putValue(
  asked: LinearizableImport,
  value: Value,
  expiresAt: number | undefined,
): Promise<LinearizableImportResult> {
  const request = PutRequest.fromPartial({
    key: splitRecordKey(asked.recordKey),
    value,
    condition: { test: { $case: 'absent', value: true } },
    // Nothing is superseded, so this means never. Without an expiry, the value would get the default of its bucket.
    expiry:
      expiresAt === undefined
        ? { $case: 'keepExpiry', value: true }
        : { $case: 'expireTime', value: timestampOf(expiresAt) },
    returnCurrent: true,
  });
  const response = await execute(asked, { $case: 'put', value: request });
  if (response.$case !== 'put') throw unexpected(response.$case);
  if (response.value.applied === true) return 'merged';
  const held = response.value.current?.versions[0]?.body;
  const isSame = held?.$case === 'value' && equalBytes(encodeValue(held.value), encodeValue(value));
  return isSame ? 'contained' : 'kept';
}

async function updateValue(
  asked: LinearizableImport,
  value: MergedValue,
  changes: readonly Change[],
  expiresAt: number | undefined,
): Promise<LinearizableImportResult> {
  const { recordKey, nowMicros, bucket } = asked;
  const key = splitRecordKey(recordKey);
  const held = await read(asked);
  if (held.versions.length > 0) {
    const body = held.versions[0]?.body;
    const isSame =
      body?.$case === 'merged' &&
      isDeepStrictEqual(MergedValue.toJSON(body.value), MergedValue.toJSON(value));
    return isSame ? 'contained' : 'kept';
  }
  // Without a ttl, the value would get that of its bucket, and only a touch can remove it. If the touch fails, the longest ttl stays.
  const isForEver = expiresAt === undefined && bucket.ttlMs !== undefined;
  const lifeMicros = isForEver ? ttlMicrosMax : expiresAt && expiresAt - nowMicros;
  const ttl = lifeMicros === undefined ? undefined : durationOfMs(lifeMicros / 1_000);
  // The context makes sure that nothing is changed if somebody has written the key since.
  const request = UpdateRequest.fromPartial({ key, changes: [...changes], context: held.context, ttl });
  const response = await execute(asked, { $case: 'update', value: request });
  if (response.$case !== 'update') throw unexpected(response.$case);
  if (isForEver) await keepForEver(asked, response.value.context);
  return 'merged';
}

/** Does nothing if somebody has written the key since the write that returned `context`. */
async function keepForEver(
  { recordKey, operations, how }: LinearizableImport,
  context: Uint8Array,
): Promise<void> {
  const expiry = { $case: 'never', value: true } as const;
  const touch = { key: splitRecordKey(recordKey), expiry, context, options: undefined };
  const op = { $case: 'touch', value: touch } as const;
  const { status } = await operations.execute({ id: 0, op, timeout: undefined }, how);
  if (status !== undefined && status.detail?.reason !== ErrorReason.ERROR_REASON_CONFLICT)
    throw new StatusError(status);
}

async function read(asked: LinearizableImport): Promise<GetResponse> {
  const get = { key: splitRecordKey(asked.recordKey), options: undefined };
  const response = await execute(asked, { $case: 'get', value: get });
  if (response.$case !== 'get') throw unexpected(response.$case);
  return response.value;
}

type Response = NonNullable<Awaited<ReturnType<ForwardedOperations['execute']>>['result']>;

async function execute({ operations, how }: LinearizableImport, op: Operation['op']): Promise<Response> {
  const { status, result } = await operations.execute({ id: 0, op, timeout: undefined }, how);
  if (status !== undefined) throw new StatusError(status);
  return result as Response;
}

function unexpected(response: string): Error {
  return new Error(`assertion failed: an import was answered with ${response}`);
}
