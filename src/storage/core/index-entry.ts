/**
 * What the key index says about a record. An entry changes only when the key's liveness may change, so an ordinary overwrite leaves it
 * alone. docs/internals/scans.md shows why a quorum of entries decides whether a key exists.
 *
 * The encoding is a kind (one byte), followed by the partition, `expiresAt` and `stamp` as varints.
 */

import { ByteReader, ByteWriter, MalformedError, varintLength } from '../../core/binary.ts';
import {
  decodeRecord,
  flagDeletion,
  flagExpiry,
  flagLastTouch,
  hasState,
} from '../../core/causality/record-codec.ts';
import type { PartitionId } from '../../core/identity.ts';
import { isPlainContent } from '../../core/linearizable/key-content.ts';
import {
  decodeLinearizableRecord,
  isDependentRecord,
  isLinearizableRecord,
} from '../../core/linearizable/linearizable-record-codec.ts';

const kinds = ['value', 'dead', 'other'] as const;

export interface IndexEntry {
  /** `value` is exactly one version with a value, and `dead` is nothing but deletions. For `other`, only the record can tell. */
  readonly kind: (typeof kinds)[number];
  /** When the value expires, or 0 if it doesn't. */
  readonly expiresAt: number;
  /** For a linearizable key, the version number of a record since which this store has held only records with this entry. Otherwise 0. */
  readonly stamp: number;
}

export interface PlacedEntry extends IndexEntry {
  readonly partition: PartitionId;
}

export const otherEntry: IndexEntry = { kind: 'other', expiresAt: 0, stamp: 0 };
const lastingValue: IndexEntry = { kind: 'value', expiresAt: 0, stamp: 0 };
const dead: IndexEntry = { kind: 'dead', expiresAt: 0, stamp: 0 };

/** The frozen format in record-codec.ts of a record without a CRDT, a compacted clock or a history. */
const plainFormat = 1;

/** The record must have passed its checksum. A record that can't be decoded is `other`. */
export function indexEntryOf(record: Uint8Array): IndexEntry {
  try {
    return isLinearizableRecord(record) ? linearizableEntry(record) : versionedEntry(record);
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
    return otherEntry;
  }
}

function linearizableEntry(record: Uint8Array): IndexEntry {
  if (isDependentRecord(record)) return otherEntry;
  const { value, expiresAt, stamp } = decodeLinearizableRecord(record);
  if (value === undefined) return { kind: 'dead', expiresAt: 0, stamp };
  return isPlainContent(value) ? valueEntry(expiresAt, stamp) : otherEntry;
}

function versionedEntry(record: Uint8Array): IndexEntry {
  if (isLastingValue(record)) return lastingValue;
  // A CRDT may be large, so it isn't decoded just to learn that it is one.
  if (hasState(record)) return otherEntry;
  const { versions } = decodeRecord(record);
  // In a merge, the key's last touch can give its expiration time to another replica's version.
  const lastTouch = versions[0]?.lastTouch;
  if (versions.every(({ value }) => value === undefined)) return lastTouch === undefined ? dead : otherEntry;
  const expiresAt = versions[0]?.expiresAt;
  const isSimple = versions.length === 1 && (lastTouch === undefined || lastTouch.expiresAt === expiresAt);
  return isSimple ? valueEntry(expiresAt, 0) : otherEntry;
}

function valueEntry(expiresAt: number | undefined, stamp: number): IndexEntry {
  return { kind: 'value', expiresAt: expiresAt === undefined ? 0 : Math.max(1, expiresAt), stamp };
}

/** Recognizes the usual record without decoding it, because every write calls this twice. */
function isLastingValue(record: Uint8Array): boolean {
  if (record[0] !== plainFormat) return false;
  const reader = new ByteReader(record, 1);
  for (let actors = reader.varint(); actors > 0; actors--) {
    reader.skip(8);
    reader.varint();
    reader.varint();
  }
  if (reader.varint() !== 1) return false;
  reader.varint();
  reader.varint();
  return (reader.u8() & (flagDeletion | flagExpiry | flagLastTouch)) === 0;
}

/** Returns true if the entry of the record `before` may stay when `after` replaces that record. */
export function keepsEntry(before: IndexEntry, after: IndexEntry): boolean {
  return before.kind === after.kind && before.expiresAt === after.expiresAt;
}

export function encodeIndexEntry(partition: PartitionId, { kind, expiresAt, stamp }: IndexEntry): Uint8Array {
  const writer = new ByteWriter(1 + varintLength(partition) + varintLength(expiresAt) + varintLength(stamp));
  writer.u8(kinds.indexOf(kind));
  writer.varint(partition);
  writer.varint(expiresAt);
  writer.varint(stamp);
  return writer.bytes;
}

/** Throws MalformedError. */
export function decodeIndexEntry(bytes: Uint8Array): PlacedEntry {
  const reader = new ByteReader(bytes);
  const kind = kinds[reader.u8()];
  if (kind === undefined) throw new MalformedError('unknown kind of index entry');
  const partition = reader.varint() as PartitionId;
  return { kind, partition, expiresAt: reader.varint(), stamp: reader.varint() };
}
