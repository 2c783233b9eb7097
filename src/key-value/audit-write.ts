import type { AuditLog } from '../access/audit-log.ts';
import { bucketNameLengthMax, groupLengthMax } from '../core/layout/record-key.ts';
import type { Key } from '../gen/kindred/v1/types.ts';
import type { KeyLimits } from './named-key.ts';

/** Records a client's write of one key, which may be invalid. */
export function auditWrite(
  { audit, limits }: { readonly audit?: Pick<AuditLog, 'record'> | undefined; readonly limits: KeyLimits },
  written: Key | undefined,
  { method, identity, code }: Readonly<Record<'method' | 'identity' | 'code', string>>,
): void {
  // Truncate the bucket name, because an invalid name can be very long.
  const bucket = (written?.bucket || 'default').slice(0, bucketNameLengthMax);
  const text = (bytes: Uint8Array | undefined, lengthMax: number): string =>
    Buffer.from(bytes?.subarray(0, lengthMax) ?? []).toString();
  const { key: plainKey, group, groupKey } = written ?? {};
  const hasGroup = group !== undefined && group.length > 0;
  const key = text(hasGroup ? groupKey : plainKey, limits.keyBytesMax);
  const where = hasGroup ? { bucket, group: text(group, groupLengthMax) } : { bucket };
  audit?.record({ event: 'write', method, identity, ...where, key, code });
}
