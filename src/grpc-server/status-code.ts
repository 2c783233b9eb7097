/** The codes of gRPC by name (https://github.com/grpc/grpc/blob/master/doc/statuscodes.md). */

const names = [
  'OK',
  'CANCELLED',
  'UNKNOWN',
  'INVALID_ARGUMENT',
  'DEADLINE_EXCEEDED',
  'NOT_FOUND',
  'ALREADY_EXISTS',
  'PERMISSION_DENIED',
  'RESOURCE_EXHAUSTED',
  'FAILED_PRECONDITION',
  'ABORTED',
  'OUT_OF_RANGE',
  'UNIMPLEMENTED',
  'INTERNAL',
  'UNAVAILABLE',
  'DATA_LOSS',
  'UNAUTHENTICATED',
] as const;

/**
 * The name of `code`, which is also the label of metrics: `OK`, `UNAVAILABLE`. A number that gRPC does not know stays a number.
 */
export function codeText(code: number): string {
  return names[code] ?? String(code);
}
