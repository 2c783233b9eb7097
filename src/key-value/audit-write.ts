import type { AuditEvent, AuditLog } from '../access/audit-log.ts';
import { bucketNameLengthMax, groupLengthMax } from '../core/layout/record-key.ts';
import { type ItemStatus, type Key, WriteOutcome } from '../gen/kindred/v1/types.ts';
import { codeText } from '../grpc-server/status-code.ts';
import type { KeyLimits } from './named-key.ts';

/** The fields that say what a write did. Each response has some of them. */
export interface WriteEffect {
  readonly applied?: boolean | undefined;
  readonly revision?: number | undefined;
  readonly report?: { readonly replayed: boolean } | undefined;
}

export type WriteEnd = { readonly response: WriteEffect } | { readonly failure: ItemStatus };

/** Records a client's write of one key, which may be invalid. */
export function auditWrite(
  { audit, limits }: { readonly audit?: Pick<AuditLog, 'record'> | undefined; readonly limits: KeyLimits },
  written: Key | undefined,
  call: { readonly method: string; readonly identity: string; readonly verb?: string },
  end: WriteEnd,
): void {
  // Truncate the bucket name, because an invalid name can be very long.
  const bucket = (written?.bucket || 'default').slice(0, bucketNameLengthMax);
  const text = (bytes: Uint8Array | undefined, lengthMax: number): string =>
    Buffer.from(bytes?.subarray(0, lengthMax) ?? []).toString();
  const { key: plainKey, group, groupKey } = written ?? {};
  const hasGroup = group !== undefined && group.length > 0;
  const key = text(hasGroup ? groupKey : plainKey, limits.keyBytesMax);
  const where = hasGroup ? { bucket, group: text(group, groupLengthMax) } : { bucket };
  audit?.record({ event: 'write', ...call, ...where, key, ...effectOf(end) });
}

function effectOf(
  end: WriteEnd,
): Pick<Extract<AuditEvent, { event: 'write' }>, 'code' | 'outcome' | 'revision'> {
  if ('failure' in end) {
    const { code, detail } = end.failure;
    const isNotApplied = detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED;
    return { code: codeText(code), outcome: isNotApplied ? 'not-applied' : 'unknown' };
  }
  const { applied, revision, report } = end.response;
  if (applied === false) return { code: 'OK', outcome: 'not-applied' };
  const outcome = report?.replayed === true ? 'replayed' : 'applied';
  return { code: 'OK', outcome, ...(revision !== undefined && { revision }) };
}
