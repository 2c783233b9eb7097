import { deathOfEncoded } from '../../core/causality/record-death.ts';

/**
 * Returns true if an encoded record has values, and all of them have expired. Such a record stays on disk until it is collected like a
 * tombstone, so a bucket with a short TTL holds far more of them than live keys. Throws MalformedError.
 */
export function isExpiredRecord(bytes: Uint8Array, wallMicros: number): boolean {
  const expiresAtMicros = deathOfEncoded(bytes)?.expiresAtMicros ?? 0;
  return expiresAtMicros > 0 && expiresAtMicros <= wallMicros;
}
