/** Describes an operation in its span. See https://opentelemetry.io/docs/specs/semconv/database/database-spans/. */

import { isUtf8 } from 'node:buffer';
import { splitRecordKey } from '../core/layout/record-key.ts';
import type { ItemStatus } from '../gen/kindred/v1/types.ts';
import { failureAttributes } from '../grpc-server/call-span.ts';
import { codeText } from '../grpc-server/status-code.ts';
import type { Span } from '../observe/tracing/span.ts';
import type { NamedKey } from './named-key.ts';

export interface EndedOperation {
  readonly method: string;
  readonly isWrite: boolean;
  /** `undefined` if the request was rejected before its key was validated. */
  readonly key: NamedKey | undefined;
  readonly level: string;
}

export function endOperationSpan(
  span: Span,
  { method, isWrite, key, level }: EndedOperation,
  result: { readonly response: object } | { readonly failure: ItemStatus },
): void {
  const bucket = key?.bucket.name;
  if (bucket !== undefined) span.rename(`${method} ${bucket}`);
  span.set({
    'db.system.name': 'kindred',
    'db.operation.name': method,
    'db.collection.name': bucket,
    'kindred.consistency': level || undefined,
  });
  if (key !== undefined) describeKey(span, key.recordKey);
  if ('failure' in result) {
    const { code, detail } = result.failure;
    span.set({ 'db.response.status_code': codeText(code), ...failureAttributes(detail) });
    span.end(codeText(code));
    return;
  }
  const { applied } = result.response as { readonly applied?: boolean };
  if (isWrite) span.set({ 'kindred.write.outcome': applied === false ? 'not_applied' : 'applied' });
  span.end();
}

/** Adds a key to the span, if the operator allows it. */
export function describeKey(span: Span, recordKey: Uint8Array): void {
  if (!span.recordsKeys) return;
  const name = splitRecordKey(recordKey);
  span.set({
    'kindred.key': textOf(name.groupKey ?? name.key),
    'kindred.group': name.group && textOf(name.group),
  });
}

/** Attributes must be valid UTF-8, so other keys are written in hexadecimal. */
function textOf(bytes: Uint8Array): string {
  const buffer = Buffer.from(bytes);
  return isUtf8(buffer) ? buffer.toString() : `0x${buffer.toString('hex')}`;
}
