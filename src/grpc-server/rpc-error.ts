import type { StatusObject, status } from '@grpc/grpc-js';
import type { ErrorDetail } from '../gen/kindred/v1/types.ts';
import { detailsTrailer, errorDetailOf } from './error-detail.ts';

/** The failure of an in-process call, with everything that a gRPC client would have received. */
export class RpcError extends Error {
  override readonly name = 'RpcError';
  readonly code: status;
  /** If this is undefined, the outcome of a write is unknown. */
  readonly detail: ErrorDetail | undefined;

  constructor(code: status, message: string, detail?: ErrorDetail) {
    super(message);
    this.code = code;
    this.detail = detail;
  }

  static of({ code, details, metadata }: StatusObject): RpcError {
    return new RpcError(code, details, errorDetailOf(metadata.get(detailsTrailer)[0] as Buffer | undefined));
  }
}
