/** Whether a key has a value, told by the bytes of its record. Scans ask this of every record, so they are decoded only where it takes that. */

import { isLive, type VersionedRecord } from '../causality/record.ts';
import { decodeRecord } from '../causality/record-codec.ts';
import { isLiveState } from '../crdt/typed-state.ts';
import { isLinearizableRecord } from '../linearizable/linearizable-record-codec.ts';
import { decodeShownRecord } from '../linearizable/shown-record.ts';
import { deathOfEncoded } from '../repair/tombstone.ts';

/** Whether a reader finds a value in the record now. The bytes must have passed a checksum. Throws MalformedError. */
export function isLiveRecord(bytes: Uint8Array, nowMicros: number): boolean {
  if (isLinearizableRecord(bytes)) return hasLiveValue(decodeShownRecord(bytes), nowMicros);
  const death = deathOfEncoded(bytes);
  if (death === undefined) return true;
  // The clock may be behind that of the node which made a deletion, so its time does not count.
  if (death.ttlMicros === 0 || death.deadSinceMicros <= nowMicros) return false;
  return hasLiveValue(decodeRecord(bytes), nowMicros);
}

function hasLiveValue({ versions, state }: VersionedRecord, nowMicros: number): boolean {
  return (
    (state !== undefined && isLiveState(state, nowMicros)) ||
    versions.some((version) => isLive(version, nowMicros))
  );
}
