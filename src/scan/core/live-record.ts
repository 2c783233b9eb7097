/** Checks whether an encoded record has a live value. Scans check every record, so records are decoded only when necessary. */

import { isLive, type VersionedRecord } from '../../core/causality/record.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import { deathOfEncoded } from '../../core/causality/record-death.ts';
import { isLiveState } from '../../core/crdt/typed-state.ts';
import { expires } from '../../core/linearizable/expiry.ts';
import {
  decodeLinearizableRecord,
  isDependentRecord,
  isLinearizableRecord,
} from '../../core/linearizable/linearizable-record-codec.ts';
import { decodeShownRecord } from '../../core/linearizable/shown-record.ts';

/** Returns true if a read may find a value. The caller must have verified the checksum. Throws MalformedError. */
export function isLiveRecord(bytes: Uint8Array, nowMicros: number): boolean {
  // A committed insert looks like a tombstone until its intent is resolved.
  if (isDependentRecord(bytes)) return true;
  if (isLinearizableRecord(bytes)) return hasLiveValue(decodeShownRecord(bytes), nowMicros);
  const death = deathOfEncoded(bytes);
  if (death === undefined) return true;
  // A tombstone is dead regardless of its timestamp, which may be in the future if the writer's clock is ahead of the local one.
  if (death.expiresAtMicros <= nowMicros) return false;
  return hasLiveValue(decodeRecord(bytes), nowMicros);
}

/**
 * Returns true if a record that isn't live by the clock may still be live by its age, which only its leader knows. The leader deletes
 * such a value when it is due, so there are few of them. Throws MalformedError.
 */
export function mayBeYounger(bytes: Uint8Array): boolean {
  return isLinearizableRecord(bytes) && expires(decodeLinearizableRecord(bytes));
}

function hasLiveValue({ versions, state }: VersionedRecord, nowMicros: number): boolean {
  return (
    (state !== undefined && isLiveState(state, nowMicros)) ||
    versions.some((version) => isLive(version, nowMicros))
  );
}
