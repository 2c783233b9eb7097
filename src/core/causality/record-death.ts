/** Computes when a record becomes a tombstone. `repair/core/tombstone.ts` decides when it can be removed. */

import { ByteReader } from '../binary.ts';
import { type Death, deathOfEncodedState, deathOfState } from '../crdt/typed-state.ts';
import { readClosedClock } from './clock-codec.ts';
import { allWrites, type VectorClock } from './clocks.ts';
import { changedAt, type VersionedRecord } from './record.ts';
import {
  expirySumLength,
  flagDeletion,
  flagExpiry,
  flagExpirySum,
  flagKept,
  flagLastTouch,
  flagRequestId,
  flagTouch,
  flagTouchId,
  hasState,
  isRecordFormat,
  requestIdLength,
} from './record-codec.ts';

/** Returns when all of a record's versions will be deleted or expired, or `undefined` if one of them never expires. */
export function deathOf({ versions, state }: Pick<VersionedRecord, 'versions' | 'state'>): Death | undefined {
  let death = noVersions;
  for (const version of versions) {
    const { value, expiresAt } = version;
    if (value !== undefined && expiresAt === undefined) return undefined;
    // A deletion marker counts as dead as soon as it is written, even if it has an expiration time.
    death = laterDeath(
      death,
      deathOfVersion(changedAt(version), value === undefined ? undefined : expiresAt),
    );
  }
  const ofState = state === undefined ? noVersions : deathOfState(state);
  return ofState && laterDeath(ofState, death);
}

const noVersions: Death = { deadSinceMicros: 0, writtenAtMicros: 0, expiresAtMicros: 0, ttlMicros: 0 };

/** `expiresAt` is `undefined` for a deletion. */
function deathOfVersion(writtenAt: number, expiresAt: number | undefined): Death {
  const deadSinceMicros = expiresAt ?? writtenAt;
  const ttlMicros = Math.max(0, deadSinceMicros - writtenAt);
  return { deadSinceMicros, writtenAtMicros: writtenAt, expiresAtMicros: expiresAt ?? 0, ttlMicros };
}

function laterDeath(death: Death, other: Death): Death {
  if (death === noVersions) return other;
  return {
    deadSinceMicros: Math.max(death.deadSinceMicros, other.deadSinceMicros),
    writtenAtMicros: Math.max(death.writtenAtMicros, other.writtenAtMicros),
    expiresAtMicros: Math.max(death.expiresAtMicros, other.expiresAtMicros),
    ttlMicros: Math.max(death.ttlMicros, other.ttlMicros),
  };
}

/**
 * Computes `deathOf` without fully decoding the record (record-codec.ts), because every read calls it. The bytes must have passed
 * their checksum. An unknown format counts as not perishable, and the decoder reports it as corrupt. Throws MalformedError.
 */
export function deathOfEncoded(bytes: Uint8Array): Death | undefined {
  const reader = new ByteReader(bytes);
  const format = reader.u8();
  if (!isRecordFormat(format)) return undefined;
  // A vector clock with compacted entries can't be skipped, because parsing the versions requires the decoded clock.
  const clock = format % 2 === 0 ? readClosedClock(reader) : undefined;
  for (let left = clock === undefined ? reader.varint() : 0; left > 0; left--) {
    reader.skip(8);
    reader.varint();
    reader.varint();
  }
  let death = noVersions;
  for (let left = reader.varint(); left > 0; left--) {
    skipDot(reader, clock);
    const flags = reader.u8();
    const isDeletion = (flags & flagDeletion) !== 0;
    if (!isDeletion && (flags & flagExpiry) === 0) return undefined;
    for (let entries = reader.varint(); entries > 0; entries--) {
      reader.varint();
      reader.varint();
    }
    let writtenAt = reader.varint();
    if (flags & flagRequestId) reader.skip(requestIdLength);
    const expiresAt = flags & flagExpiry ? reader.varint() : undefined;
    if (flags & flagExpirySum) reader.skip(expirySumLength);
    if (flags & flagTouch) {
      skipDot(reader, clock);
      writtenAt = Math.max(writtenAt, reader.varint());
      if (flags & flagTouchId) reader.skip(requestIdLength);
    }
    if (flags & flagKept) reader.varint();
    if (flags & flagLastTouch) {
      skipDot(reader, clock);
      for (let numbers = 3; numbers > 0; numbers--) reader.varint();
    }
    if (!isDeletion) reader.skip(reader.varint());
    death = laterDeath(death, deathOfVersion(writtenAt, isDeletion ? undefined : expiresAt));
  }
  const ofState = hasState(bytes) ? deathOfEncodedState(reader) : noVersions;
  return ofState && laterDeath(ofState, death);
}

function skipDot(reader: ByteReader, compacted: VectorClock | undefined): void {
  const actor = reader.varint();
  if (compacted?.[actor]?.counter === allWrites) reader.varint();
  reader.varint();
}
