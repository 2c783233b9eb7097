/**
 * Reclaiming an expired record drops its values, and keeps everything that orders it among other writes. It is not a write: it has no dot,
 * and all replicas arrive at the same bytes on their own.
 *
 * Reclaiming doesn't change what a later merge reads, even if the other record has a touch. A touched plain version carries its value
 * and wins the merge (record.ts). A touched CRDT keeps its contents (`mergeLifetimes`), but it may lack some of this record's updates.
 * A version that has kept an expiry may get the touch of the one that it replaced, without a value. For those two, a quorum must therefore
 * confirm that there is no further touch.
 */

import { reclaimState } from '../crdt/typed-state.ts';
import { expires } from '../linearizable/expiry.ts';
import {
  decodeLinearizableRecord,
  isLinearizableRecord,
  mayGo,
} from '../linearizable/linearizable-record-codec.ts';
import { sameClock } from './clocks.ts';
import { type VersionedRecord, withState } from './record.ts';
import { decodeRecord, encodedLength, hasState } from './record-codec.ts';
import { deathOfEncoded } from './record-death.ts';

/** A CRDT isn't worth a quorum read unless reclaiming it saves this much. A counter saves nothing, because its tombstone keeps its totals. */
const stateSavingMin = 128;
/** The quorum read of a CRDT must not overtake a touch that was in flight when the value expired. */
const stateDelaySeconds = 60;

/** Returns the Unix second from which a stored record can be reclaimed, or `undefined` if it never can. Throws MalformedError. */
export function reclaimSecondOf(bytes: Uint8Array): number | undefined {
  if (isLinearizableRecord(bytes)) {
    const record = mayGo(bytes) ? decodeLinearizableRecord(bytes) : undefined;
    return record !== undefined && expires(record) ? Math.ceil(record.expiresAt / 1e6) : undefined;
  }
  const second = Math.ceil((deathOfEncoded(bytes)?.expiresAtMicros ?? 0) / 1e6);
  if (second === 0) return undefined;
  if (!hasState(bytes)) return second;
  return bytes.length > stateSavingMin ? second + stateDelaySeconds : undefined;
}

/** Returns the tombstone of a record whose values have all expired, or `undefined` if the record is about as small already. */
export function reclaimedRecord(record: VersionedRecord): VersionedRecord | undefined {
  const { clock, versions, state } = record;
  const reclaimed = withState(
    { ...record, versions: versions.map((version) => ({ ...version, value: undefined })) },
    state && reclaimState(state, clock),
  );
  const isWorthIt = state === undefined || encodedLength(record) - encodedLength(reclaimed) >= stateSavingMin;
  return isWorthIt ? reclaimed : undefined;
}

/** Returns true if a change of a stored record only drops expired values. Throws MalformedError. */
export function onlyReclaims(before: Uint8Array | 'corrupt' | undefined, after: Uint8Array): boolean {
  if (!(before instanceof Uint8Array) || after.length >= before.length) return false;
  if (deathOfEncoded(after)?.expiresAtMicros !== 0 || deathOfEncoded(before) === undefined) return false;
  const [was, is] = [decodeRecord(before), decodeRecord(after)];
  return sameClock(was.clock, is.clock) && was.versions.length === is.versions.length;
}
