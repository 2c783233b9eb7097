/** Decodes the ErrorDetail of a failed call. The CLI uses this module, so it must not load grpc-js. */

import { Status } from '../gen/google/rpc/status.ts';
import { ErrorDetail } from '../gen/kindred/v1/types.ts';

/** The trailer that carries the detail, as google.rpc.Status. */
export const detailsTrailer = 'grpc-status-details-bin';
export const errorDetailType = 'type.googleapis.com/kindred.v1.ErrorDetail';

/**
 * Decodes the ErrorDetail from the `grpc-status-details-bin` trailer, for clients. Returns undefined if there is none. In that case
 * the status came from gRPC itself or from a proxy, and the outcome of a write is unknown.
 */
export function errorDetailOf(trailer: Uint8Array | undefined): ErrorDetail | undefined {
  if (trailer === undefined) return undefined;
  try {
    const packed = Status.decode(trailer).details.find((any) => any.typeUrl === errorDetailType);
    return packed === undefined ? undefined : ErrorDetail.decode(packed.value);
  } catch {
    return undefined; // The trailer didn't come from Kindred.
  }
}
