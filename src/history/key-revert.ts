/**
 * The two steps of every revert: reading a key's history, and restoring a state with an ordinary write. The write replaces only what was
 * read, so a write that races with it survives: as a sibling, as the last write, or by making the revision differ.
 */

import { compareDots, emptyClock, withDot } from '../core/causality/clocks.ts';
import { contextOf, type Version } from '../core/causality/record.ts';
import { type KeyHistory, keyHistory, type PastWrite } from '../core/history/key-history.ts';
import { splitRecordKey } from '../core/layout/record-key.ts';
import { RewindRequest } from '../gen/kindred/v1/export.ts';
import type { GetRequest, PutResponse } from '../gen/kindred/v1/kv.ts';
import { Value, type WriteOptions } from '../gen/kindred/v1/types.ts';
import { timestampOf } from '../grpc-server/protobuf-time.ts';
import { deletion } from '../key-value/delete.ts';
import { type Circumstances, execute, type OperationDependencies } from '../key-value/operation.ts';
import { put } from '../key-value/put.ts';
import { type KeyRecord, readRecord } from '../key-value/read-record.ts';
import { exportedRecord } from '../transfer/exported-record.ts';
import { rewindKey } from '../transfer/rewind-key.ts';
import type { Reachable } from './core/revert-plan.ts';
import { requireHistory } from './history-messages.ts';

export interface ReadHistory extends KeyRecord {
  readonly history: KeyHistory;
}

/** Under this name, the audit log records the writes. */
const method = 'Revert';

/** Rejects with StatusError or OperationError. */
export async function readHistory(
  request: GetRequest,
  how: Circumstances,
  node: OperationDependencies,
): Promise<ReadHistory> {
  return historyOf(await readRecord(request, how, node));
}

/** Throws OperationError. */
export function historyOf(read: KeyRecord): ReadHistory {
  requireHistory(read.key.bucket);
  return { ...read, history: keyHistory(read.record, read.key.bucket, read.nowMicros) };
}

export function contextToken({ record, key }: KeyRecord, { tokens }: OperationDependencies): Uint8Array {
  return tokens.encode(contextOf(record), key.recordKey);
}

/** Returns the permissions that `restore` needs. Only a rewind can write several siblings at once. */
export function verbsOf({ kind, entries }: Reachable): readonly ('write' | 'delete')[] {
  if (kind === 'deleted') return ['delete'];
  return entries.length > 1 ? ['write', 'delete'] : ['write'];
}

/** Resolves with `undefined` after restoring siblings. Rejects only with StatusError. */
export async function restore(
  read: KeyRecord,
  { kind, entries }: Reachable,
  options: WriteOptions | undefined,
  how: Circumstances,
  node: OperationDependencies,
): Promise<Pick<PutResponse, 'context' | 'revision' | 'report'> | undefined> {
  const { bucket, recordKey } = read.key;
  const context = contextToken(read, node);
  const request = {
    key: splitRecordKey(recordKey),
    causality: { $case: 'context', value: context },
    keepsLater: bucket.conflictPolicy === 'last-write-wins',
    options,
  } as const;
  if (kind === 'deleted') return await execute({ ...deletion, method }, request, how, node);
  if (entries.length > 1) {
    const versions = entries.toSorted((a, b) => compareDots(a.dot, b.dot)).map(versionOf);
    const clock = versions.map(({ dot }) => dot).reduce(withDot, emptyClock);
    const record = exportedRecord(recordKey, { clock, versions });
    await rewindKey({ ...RewindRequest.create(), record, context, options }, how, node, method);
    return undefined;
  }
  const { value, expiresAt } = entries[0] as PastWrite;
  const expiry =
    expiresAt === undefined
      ? ({ $case: 'never', value: true } as const)
      : ({ $case: 'expireTime', value: timestampOf(expiresAt) } as const);
  return await execute(
    { ...put, method },
    { ...request, value: Value.decode(value as Uint8Array), expiry },
    how,
    node,
  );
}

function versionOf({ dot, value, writtenAt, expiresAt }: PastWrite): Version {
  return { dot, clock: emptyClock, value, writtenAt, expiresAt, requestId: undefined };
}
