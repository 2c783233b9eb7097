import { isReclaimed } from '../../core/causality/record.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import { deathOfEncoded } from '../../core/causality/record-death.ts';
import { wasReclaimed } from '../../core/crdt/typed-state.ts';

/**
 * Returns true if an encoded record had values, and all of them have expired. Its tombstone stays on disk for the grace
 * period, so a bucket with a short TTL holds far more of them than live keys. Throws MalformedError.
 */
export function isExpiredRecord(bytes: Uint8Array, nowMicros: number): boolean {
  const expiresAtMicros = deathOfEncoded(bytes)?.expiresAtMicros;
  if (expiresAtMicros !== 0) return expiresAtMicros !== undefined && expiresAtMicros <= nowMicros;
  const { versions, state } = decodeRecord(bytes);
  return versions.some(isReclaimed) || (state !== undefined && wasReclaimed(state));
}
