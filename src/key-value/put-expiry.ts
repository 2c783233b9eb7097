import type { Bucket } from '../core/layout/bucket.ts';
import type { PutRequest } from '../gen/kindred/v1/kv.ts';

export type PutExpiry = Pick<PutRequest, 'expiry' | 'inheritsExpiry' | 'prefersDefaultTtl'>;

const bucketDefault: PutExpiry = { expiry: undefined };

/** Returns the expiry options that apply to a put. A request ID covers the options that the client sent, not these. */
export function effectiveExpiry(request: PutExpiry, { ttlMs }: Bucket): PutExpiry {
  return request.prefersDefaultTtl === true && ttlMs !== undefined ? bucketDefault : request;
}
