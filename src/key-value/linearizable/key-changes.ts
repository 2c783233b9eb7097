/** Computes the value that a put or an update gives a linearizable key. Single writes and transactions share these rules. */

import { bytesInPlaceMax } from '../../core/causality/record-growth.ts';
import { grouped, invalid, notUpgraded, OperationError } from '../../core/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import {
  type ContentChange,
  decodeContent,
  encodeContent,
  updateContent,
} from '../../core/linearizable/key-content.ts';
import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import type { Recording } from '../../core/linearizable/record-history.ts';
import type { TotalRejection } from '../../core/linearizable/running-totals.ts';
import { shownRecord } from '../../core/linearizable/shown-record.ts';
import type { ChangedValue } from '../../linearizable/core/key-request.ts';
import type { OperationDependencies } from '../operation.ts';
import { effectiveExpiry, type PutExpiry } from '../put-expiry.ts';
import type { WireExpiry } from '../request-options.ts';
import { expiresAt } from './linearizable-options.ts';

/** The reason why a running total didn't change its counter. */
export type UncountedTotal = TotalRejection['kind'] | 'counted-before';

/** Describes a put or delete for the key's history. `author` is called only if the bucket keeps one. */
export function recordingOf(
  bucket: Bucket,
  { limits }: OperationDependencies,
  author: () => Uint8Array,
  purges?: boolean,
  imported?: Uint8Array,
): Recording {
  const { recordBytesMax } = limits;
  return {
    bucket,
    recordBytesMax,
    author: bucket.history === undefined ? undefined : author(),
    purges,
    imported,
  };
}

/** A purge leaves a floor in the record, which the previous release can't read. Throws OperationError. */
export function requirePurgeSupport({ history }: Bucket, { version }: OperationDependencies): void {
  if (history === undefined && version?.isUpgraded === false) throw notUpgraded('purge');
}

/** Returns an error if `content` may not replace the key's value. */
export function putRejection(
  state: LinearizableRecord,
  content: Uint8Array,
  bucket: Bucket,
  node: OperationDependencies,
): OperationError | undefined {
  if (state.value !== undefined && decodeContent(state.value).kind === 'merged') return typeMismatch(state);
  return replaceRejection(state, content, 0, bucket, node);
}

/** Returns an error if there is no room for `content`. It may be `spareBytes` larger than the key's value without counting as new data. */
export function replaceRejection(
  state: LinearizableRecord,
  content: Uint8Array,
  spareBytes: number,
  bucket: Bucket,
  node: OperationDependencies,
): OperationError | undefined {
  return content.length > (state.value === undefined ? 0 : state.value.length + spareBytes)
    ? growthRejection(bucket, node)
    : rewriteRejection(state, content, node);
}

/**
 * Returns an error if a put without a condition would make an expired value permanent. Its writer may have read that value while it was
 * alive. A condition proves what the writer has read.
 */
export function blindPutRejection(
  state: LinearizableRecord,
  { expiry }: PutExpiry,
  { ttlMs }: Bucket,
): OperationError | undefined {
  const hasExpired = state.value === undefined && state.expiresAt !== undefined;
  if (!hasExpired || expiry?.$case !== 'keepExpiry' || ttlMs !== undefined) return undefined;
  const problem = 'the value has expired, so there is no expiration time to keep; set a TTL or a condition';
  return new OperationError({ kind: 'conflict', record: shownRecord(state), problem });
}

export function putValue(
  state: LinearizableRecord,
  content: Uint8Array,
  request: PutExpiry,
  bucket: Bucket,
  nowMicros: number,
  recording?: Recording,
): ChangedValue {
  const asked = effectiveExpiry(request, bucket);
  const inherits = asked.inheritsExpiry === true && state.value !== undefined;
  const expiry: WireExpiry = inherits ? { $case: 'keepExpiry', value: true } : asked.expiry;
  // An attached value expires with its lease, so keeping the expiry keeps the attachment.
  const lease = expiry?.$case === 'keepExpiry' ? state.lease : undefined;
  return { value: content, expiresAt: expiresAt(expiry, bucket, state, nowMicros), lease, recording };
}

export function updatedValue(
  state: LinearizableRecord,
  { changes, ttl }: { readonly changes: readonly ContentChange[]; readonly ttl: WireExpiry },
  {
    bucket,
    stamp,
    nowMicros,
  }: { readonly bucket: Bucket; readonly stamp: number; readonly nowMicros: number },
  node: OperationDependencies,
): ChangedValue | OperationError | UncountedTotal {
  const { recordBytesMax } = node.limits;
  const updated = updateContent(state, changes, node.membersMax, stamp, node.isTransfer);
  if (updated.kind === 'type-mismatch') return typeMismatch(state);
  if (updated.kind === 'too-many-members') return tooManyMembers();
  if (updated.kind !== 'updated') return updated.kind;
  const value = updated.content && encodeContent(updated.content);
  const grows = updated.grows || (value?.length ?? 0) > (state.value?.length ?? 0) + bytesInPlaceMax;
  // The size includes the internal state of running totals. A record above the limit might be too large to send to a peer.
  if (grows && (value?.length ?? 0) > recordBytesMax)
    return invalid(
      'record',
      `the value would exceed ${grouped(recordBytesMax)} bytes; split it across several keys`,
      'too-large',
    );
  const error = grows ? growthRejection(bucket, node) : rewriteRejection(state, value, node);
  if (error !== undefined) return error;
  return {
    value,
    // An update sets the expiration time only when it creates the value. After that, only Touch can change it.
    expiresAt: state.value === undefined ? expiresAt(ttl, bucket, state, nowMicros) : state.expiresAt,
    lease: value && state.lease,
  };
}

/** Every write adds to the key's request history, so a full disk accepts only a write that makes the value smaller. */
export function rewriteRejection(
  state: LinearizableRecord,
  value: Uint8Array | undefined,
  { diskGuard }: OperationDependencies,
): OperationError | undefined {
  return diskGuard.isFull && (value?.length ?? 0) >= (state.value?.length ?? 0)
    ? diskGuard.rejection()
    : undefined;
}

/** Deleting an absent key frees nothing, and it adds a tombstone or an entry in the request history. */
export function deleteRejection(
  state: LinearizableRecord,
  node: OperationDependencies,
): OperationError | undefined {
  if (state.stamp === 0 && node.diskGuard.isLow) return node.diskGuard.rejection();
  return rewriteRejection(state, undefined, node);
}

/** Returns an error if there is no room for more data in the bucket or on the disk. */
function growthRejection({ name }: Bucket, node: OperationDependencies): OperationError | undefined {
  if (node.diskGuard.isLow) return node.diskGuard.rejection();
  return node.storedBytes.isFull(name)
    ? new OperationError({ kind: 'bucket-full', bucket: name })
    : undefined;
}

export function tooManyMembers(): OperationError {
  return invalid(
    'record',
    'the value would have more members and fields than data_types.members_max allows; split it across several keys',
    'too-large',
  );
}

function typeMismatch(state: LinearizableRecord): OperationError {
  const isMerged = state.value !== undefined && decodeContent(state.value).kind === 'merged';
  const problem = isMerged
    ? 'the key holds a CRDT value, which only Update can change; delete the key before you use Put'
    : 'the key holds a plain value, which Update cannot change; delete the key before you use Update';
  return new OperationError({ kind: 'type-mismatch', record: shownRecord(state), problem });
}
