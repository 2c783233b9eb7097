/**
 * A fast path for records that are copied from another node. If the key doesn't exist locally, the record can nearly always be
 * stored without being decoded.
 */

import { ByteReader, type Crc32, MalformedError } from '../binary.ts';
import type { ReplicaId } from '../identity.ts';
import { counterMax } from './clock-codec.ts';
import { lastEpoch } from './closed-epochs.ts';
import {
  expirySumLength,
  flagDeletion,
  flagExpiry,
  flagExpirySum,
  flagKept,
  flagRequestId,
  flagTouch,
  requestIdLength,
} from './record-codec.ts';

/** The format number of records that have no compacted epochs and no CRDT state. See record-codec.ts. */
const plainFormat = 1;
const crcLength = 4;
/** The counters in the clock of the record that is being checked. The array is reused, so that a copy doesn't allocate a clock. */
const counters = new Float64Array(64);

/**
 * Returns true if the record can be stored without calling `receiveRecord` or `RequestMemory.learn`. The record must be valid, and have
 * a single version, no touch, no request ID (unless `ignoresRequests` is set), and no clock entry for this replica. For a malformed
 * record, either throws MalformedError or returns false, in which case `decodeRecord` throws it.
 */
export function isStoredAsCopied(
  bytes: Uint8Array,
  crc32: Crc32,
  { replica, ignoresRequests }: { readonly replica: ReplicaId; readonly ignoresRequests: boolean },
): boolean {
  if (bytes[0] !== plainFormat || bytes.length <= crcLength) return false;
  const end = bytes.length - crcLength;
  if (crc32(bytes.subarray(0, end)) >>> 0 !== new ByteReader(bytes, end).u32())
    throw new MalformedError('checksum does not match');
  const reader = new ByteReader(bytes, 1, end);
  const actors = readClock(reader, replica);
  if (actors === 0 || reader.varint() !== 1 || readCovered(reader, actors) < 0) return false;
  const flags = reader.u8();
  if ((flags & ~flagKept) >= flagTouch || (flags & flagRequestId && !ignoresRequests)) return false;
  for (let entries = reader.varint(), previous = -1; entries > 0; entries--) {
    const index = readCovered(reader, actors);
    if (index <= previous) return false;
    previous = index;
  }
  // The timestamp.
  reader.varint();
  if (flags & flagRequestId) reader.skip(requestIdLength);
  if (flags & flagExpiry) reader.varint();
  if (flags & flagExpirySum) reader.skip(expirySumLength);
  if (flags & flagKept) reader.varint();
  if (!(flags & flagDeletion)) reader.skip(reader.varint());
  return reader.remaining === 0;
}

/** Fills `counters`. Returns the number of entries, or 0 if the clock is invalid, too long, or has an entry for `own`. */
function readClock(reader: ByteReader, own: ReplicaId): number {
  const actors = reader.varint();
  if (actors > counters.length) return 0;
  for (let index = 0, replicaBefore = 0, epochBefore = lastEpoch; index < actors; index++) {
    const replica = reader.u53();
    const epoch = reader.varint();
    const counter = reader.varint();
    if (replica === own || (replica - replicaBefore || epoch - epochBefore) <= 0) return 0;
    if (epoch === 0 || epoch > lastEpoch || counter === 0 || counter > counterMax) return 0;
    counters[index] = counter;
    replicaBefore = replica;
    epochBefore = epoch;
  }
  return actors;
}

/** Reads a dot. Returns the index of its actor, or -1 if the clock doesn't cover the dot (I1). */
function readCovered(reader: ByteReader, actors: number): number {
  const index = reader.varint();
  const counter = reader.varint();
  return index < actors && counter > 0 && counter <= (counters[index] as number) ? index : -1;
}
