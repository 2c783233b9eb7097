/** Makes a request ID cover the request's expiry option (core/request-sum.ts). The checksums are stored, so they must not change. */

import { defaultExpirySum } from '../core/causality/coordinated-write.ts';
import type { RequestSum } from '../core/request-sum.ts';
import { crc32 } from '../env/crc32.ts';
import type { WireExpiry } from './request-options.ts';

/** Omits the value of an absolute expiration time, which a caller may compute again for each attempt. */
export function expiryText(expiry: WireExpiry): string | undefined {
  return expiry?.$case === 'ttl' ? `${expiry.value.seconds}s${expiry.value.nanos}` : expiry?.$case;
}

export function expirySumOf(expiry: WireExpiry): number {
  const text = expiryText(expiry);
  return text === undefined ? defaultExpirySum : crc32(Buffer.from(text)) >>> 0;
}

/** Adds the expiry option to the checksum of the rest of a request. */
export function requestSumOf(rest: number, expiry: WireExpiry): RequestSum {
  // The inversion distinguishes a request without the option from one whose option wasn't recorded.
  return { body: ~(rest ^ expirySumOf(expiry)) >>> 0, otherBody: rest };
}
