/**
 * What the two implementations of plain unary calls share of gRPC over HTTP/2:
 * https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md.
 */

const plainTimeout = /^(\d{1,8})([HMSmun])$/;
const unitMs: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1_000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
};

/** The milliseconds of a `grpc-timeout`. `undefined`: it does not have the form that the protocol demands. */
export function timeoutMsOf(value: string): number | undefined {
  const match = plainTimeout.exec(value);
  return match === null ? undefined : Number(match[1]) * (unitMs[match[2] as string] as number);
}

/** Whether a content type is that of plain calls. */
export function isPlainType(contentType: string): boolean {
  return contentType === 'application/grpc' || contentType === 'application/grpc+proto';
}

/** Headers that HTTP/2 and gRPC need for themselves. They do not count as the client's. */
export const ownHeaders: ReadonlySet<string> = new Set([
  'grpc-timeout',
  'grpc-encoding',
  'grpc-accept-encoding',
  'accept-encoding',
  'te',
  'content-type',
]);
