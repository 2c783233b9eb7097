/**
 * Imports records into linearizable buckets. These buckets can't merge causal histories, because only the leader orders a key's
 * writes. The import therefore writes the value as a client would, and only if the key has no value.
 */

import { equalBytes } from '../core/bytes.ts';
import { distinctVersions, isLive, type VersionedRecord } from '../core/causality/record.ts';
import { recentChange } from '../core/causality/request-history.ts';
import { stateAt } from '../core/crdt/typed-state.ts';
import { invalid } from '../core/failure.ts';
import { emptyHistory } from '../core/history/entry.ts';
import { encodeHistory } from '../core/history/history-codec.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { splitRecordKey } from '../core/layout/record-key.ts';
import { type Change, DeleteRequest, PutRequest, UpdateRequest } from '../gen/kindred/v1/kv.ts';
import { ErrorReason, type MergedValue, Value, type WriteOptions } from '../gen/kindred/v1/types.ts';
import { durationOfMs, timestampOf } from '../grpc-server/protobuf-time.ts';
import { StatusError } from '../grpc-server/status.ts';
import { deletion } from '../key-value/delete.ts';
import { get } from '../key-value/get.ts';
import { mergedValueOf } from '../key-value/merged-value.ts';
import {
  type Circumstances,
  execute,
  fromThisNode,
  type OperationDependencies,
} from '../key-value/operation.ts';
import { put } from '../key-value/put.ts';
import { requestIdBytes, ttlMicrosMax } from '../key-value/request-options.ts';
import { encodeValue } from '../key-value/stored-value.ts';
import { touch } from '../key-value/touch.ts';
import { update } from '../key-value/update.ts';
import { isSameValue } from './same-value.ts';
import { changesOfState } from './state-changes.ts';

export interface LinearizableImport {
  readonly bucket: Bucket;
  readonly recordKey: Uint8Array;
  readonly record: VersionedRecord;
  readonly deadlineMs: number;
  readonly node: OperationDependencies;
  /** The cluster's time. A node whose clock is ahead would skip live keys as expired. */
  readonly nowMicros: number;
  /** The caller, which becomes the author of a value that has no history. */
  readonly identity?: string;
}

/** `kept` means that the key already has a different value. */
export type LinearizableImportResult = 'merged' | 'contained' | 'kept';

/** Rejects with OperationError or StatusError. */
export async function importLinearizable(asked: LinearizableImport): Promise<LinearizableImportResult> {
  const { record, nowMicros } = asked;
  const live = distinctVersions(record).filter((version) => isLive(version, nowMicros));
  const state = stateAt(record.state, nowMicros);
  if (live.length + (state === undefined ? 0 : 1) > 1)
    throw invalid(
      'versions',
      'contains siblings, which a linearizable bucket cannot store; resolve the conflict in the source and export again',
    );
  const [version] = live;
  if (version?.value !== undefined)
    return await putValue(asked, Value.decode(version.value), version.expiresAt);
  if (state === undefined) return await noteDeadKey(asked);
  // An update keeps the history that it finds.
  if (record.history !== undefined) await noteDeadKey(asked);
  return await updateValue(
    asked,
    mergedValueOf(state),
    changesOfState(state),
    state.expiry.expiresAt,
    nowMicros,
  );
}

/**
 * An export has no request IDs, so a recently written key must get a gap in its request history. In a transfer, any request ID asks the
 * leader for that.
 */
function gapOptions({ record, nowMicros }: LinearizableImport): Partial<WriteOptions> | undefined {
  if (recentChange(record, nowMicros) === undefined) return undefined;
  // A leader on the previous release stores the ID, and would take a later import with the same one for a retry.
  const requestId = Buffer.alloc(requestIdBytes);
  requestId.writeDoubleBE(nowMicros);
  return { requestId, retry: false };
}

function circumstancesOf(
  { deadlineMs, identity = '' }: LinearizableImport,
  history: Uint8Array | undefined,
): Circumstances {
  return { ...fromThisNode(deadlineMs), caller: { kind: 'client', rights: undefined, identity, history } };
}

/** Leaves the gap and the history of a deleted or expired key in a tombstone. A key that has a value stays as it is. */
async function noteDeadKey(asked: LinearizableImport): Promise<LinearizableImportResult> {
  const options = gapOptions(asked);
  const { history } = asked.record;
  if (options === undefined && history === undefined) return 'contained';
  const request = DeleteRequest.fromPartial({
    key: splitRecordKey(asked.recordKey),
    condition: { test: { $case: 'absent', value: true } },
    options,
  });
  await execute(
    deletion,
    request,
    circumstancesOf(asked, history ?? encodeHistory(emptyHistory)),
    asked.node,
  );
  return 'contained';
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
    // The key has no value, so in a transfer, `keepExpiry` means no expiration on every leader.
    expiry:
      expiresAt === undefined
        ? { $case: 'keepExpiry', value: true }
        : { $case: 'expireTime', value: timestampOf(expiresAt) },
    returnCurrent: true,
    options: gapOptions(asked),
  });
  const response = await execute(put, request, circumstancesOf(asked, asked.record.history), asked.node);
  if (response.applied === true) return 'merged';
  const held = response.current?.versions[0]?.body;
  const isSame = held?.$case === 'value' && equalBytes(encodeValue(held.value), encodeValue(value));
  return isSame ? 'contained' : 'kept';
}

async function updateValue(
  asked: LinearizableImport,
  value: MergedValue,
  changes: readonly Change[],
  expiresAt: number | undefined,
  nowMicros: number,
): Promise<LinearizableImportResult> {
  const { recordKey, bucket, deadlineMs, node } = asked;
  const how = fromThisNode(deadlineMs);
  const key = splitRecordKey(recordKey);
  const held = await execute(get, { key, options: undefined }, how, node);
  if (held.versions.length > 0) {
    const body = held.versions[0]?.body;
    const isSame = body?.$case === 'merged' && isSameValue(body.value, value);
    return isSame ? 'contained' : 'kept';
  }
  // An update without a TTL would get the bucket's default. For a value that never expires, write the maximum TTL instead and
  // remove it with the touch below. If the touch fails, the value keeps the maximum TTL.
  const needsTtlRemoval = expiresAt === undefined && bucket.ttlMs !== undefined;
  const lifeMicros = needsTtlRemoval ? ttlMicrosMax : expiresAt && expiresAt - nowMicros;
  const ttl = lifeMicros === undefined ? undefined : durationOfMs(lifeMicros / 1_000);
  // The context makes the update fail if another client has written the key since the read.
  const request = UpdateRequest.fromPartial({
    key,
    changes: [...changes],
    context: held.context,
    ttl,
    options: gapOptions(asked),
  });
  const { context } = await execute(update, request, how, node);
  if (!needsTtlRemoval) return 'merged';
  try {
    await execute(
      touch,
      { key, expiry: { $case: 'never', value: true }, context, options: undefined },
      how,
      node,
    );
  } catch (error) {
    // A conflict means that another client has written the key since the update, so leave its expiration time alone.
    const reason = error instanceof StatusError ? error.item.detail?.reason : undefined;
    if (reason !== ErrorReason.ERROR_REASON_CONFLICT) throw error;
  }
  return 'merged';
}
