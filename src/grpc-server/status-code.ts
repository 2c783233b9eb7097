/** The names of the gRPC status codes (https://github.com/grpc/grpc/blob/master/doc/statuscodes.md). */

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

/** Returns the name of a code, such as `UNAVAILABLE`, or its number if it is unknown. The result is also used as a metric label. */
export function codeText(code: number): string {
  return names[code] ?? String(code);
}
