/** Reads a key's whole record, which includes its history. See `core/history/key-history.ts` for what to do with it. */

import { hasExpiry, type VersionedRecord } from '../core/causality/record.ts';
import { absentSince, type LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import {
  decodeLinearizableRecord,
  encodeLinearizableRecord,
} from '../core/linearizable/linearizable-record-codec.ts';
import { shownRecord } from '../core/linearizable/shown-record.ts';
import { crc32 } from '../env/crc32.ts';
import { type GetRequest, GetResponse } from '../gen/kindred/v1/kv.ts';
import { readRequest } from '../linearizable/core/key-request.ts';
import { checkReadOptions } from './linearizable/linearizable-options.ts';
import type { NamedKey } from './named-key.ts';
import {
  type Circumstances,
  type ClientOperation,
  execute,
  type OperationDependencies,
  type OperationRun,
} from './operation.ts';
import { encodeOperation } from './operation-messages.ts';
import { agreedMicros } from './request-time.ts';

export interface KeyRecord {
  readonly key: NamedKey;
  /** `contextOf(record)` is the context that a get would return. */
  readonly record: VersionedRecord | undefined;
  /** This field and the next are set only in a linearizable bucket. */
  readonly revision: number | undefined;
  readonly state?: LinearizableRecord;
  /** The time at which to judge expiry. */
  readonly nowMicros: number;
}

/** Checks the permission, the quota and the options as a get does, and is counted as one. Rejects with StatusError. */
export async function readRecord(
  request: GetRequest,
  how: Circumstances,
  node: OperationDependencies,
): Promise<KeyRecord> {
  let found: KeyRecord | undefined;
  const read = async (_: GetRequest, run: OperationRun<'get'>): Promise<GetResponse> => {
    const key = run.key(request.key);
    if (key.bucket.conflictPolicy === 'linearizable') {
      checkReadOptions(request.options, key.recordKey, node.tokens);
      const state = await readLinearizableState(key, request, run);
      const nowMicros = node.clusterTime.nowMicros();
      found = { key, record: shownRecord(state), revision: state.revision, state, nowMicros };
    } else {
      // The time must precede the read, which could otherwise miss a touch that was in time.
      const nowMicros = node.clusterTime.nowMicros();
      const { record } = await node.coordination.read(run.read(key, request.options));
      if (hasExpiry(record)) agreedMicros(node);
      found = { key, record, revision: undefined, nowMicros };
    }
    return GetResponse.create();
  };
  await execute({ ...recordGet, execute: read }, request, how, node);
  return found as KeyRecord;
}

/** The `Operation.id` of a forwarded get that asks the key's leader for `recordGet`. The number must not change. */
export const recordGetId = 2;

/** Returns the encoded record of a linearizable key in place of the context. Only nodes see this response. */
export const recordGet: ClientOperation<'get'> = {
  name: 'get',
  kind: 'read',
  verb: 'read',
  async execute(request, run) {
    const state = await readLinearizableState(run.key(request.key), request, run);
    const context = state.stamp === 0 ? new Uint8Array(0) : encodeLinearizableRecord(state, crc32);
    return { ...GetResponse.create(), context, revision: state.revision };
  },
};

/** Only a cluster whose members all keep histories can serve this read. Rejects with OperationError or StatusError. */
async function readLinearizableState(
  key: NamedKey,
  request: GetRequest,
  run: OperationRun<'get'>,
): Promise<LinearizableRecord> {
  const encodeForwarded = (): Uint8Array => encodeOperation('get', request, recordGetId);
  const result = await run.node.keyOperations.execute({
    ...run.keyOperation(key, readRequest),
    encodeForwarded,
  });
  if (result.kind === 'written') throw new Error('assertion failed: a read returned a write result');
  if (result.kind === 'unchanged') return result.state;
  const { context, revision = 0 } = run.forwarded(result);
  return context.length === 0 ? absentSince(revision) : decodeLinearizableRecord(context, crc32);
}
