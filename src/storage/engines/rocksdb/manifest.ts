/** Parses a manifest of RocksDB or LevelDB, the list of edits that defines the live tables and logs. Format: db/version_edit.cc. */

import { type KeyVersion, versionOf } from './key-versions.ts';
import { Reader } from './leveldb-log.ts';

export interface LiveTable {
  readonly number: number;
  readonly level: number;
  readonly bytes: number;
  readonly smallest: KeyVersion;
  readonly largest: KeyVersion;
  /** No entry of the table has a greater sequence number. */
  readonly sequenceMax: number;
}

/** The live tables, by file number, and the oldest log that is still needed. */
export interface LiveFiles {
  readonly tables: ReadonlyMap<number, LiveTable>;
  readonly logNumber: number;
  /** False if the manifest ends before its first list of files does. */
  readonly isComplete: boolean;
}

/** A tag with this bit has a length, and a reader may skip it. */
const optionalBit = 1 << 13;
const lastPropertyTag = 1;

/** Applies all edits of a manifest. Returns `undefined` if an edit can't be parsed. */
export function liveFilesIn(edits: readonly Uint8Array[]): LiveFiles | undefined {
  const tables = new Map<number, LiveTable>();
  let logNumber = 0;
  let isComplete = false;
  for (const edit of edits) {
    const reader = new Reader(edit);
    const varint = (): number => reader.varint() ?? 0;
    // An edit's deletions precede its additions, so applying the fields in order gives the same result as the libraries.
    while (!reader.atEnd) {
      const tag = varint();
      switch (tag) {
        case 1: // comparator
          reader.field();
          break;
        case 2:
          logNumber = Math.max(logNumber, varint());
          break;
        case 3: // next file number
          varint();
          isComplete = true;
          break;
        case 4: // last sequence
        case 9: // previous log number, no longer used
        case 10: // oldest log with a prepared transaction
        case 203: // highest column family
          varint();
          break;
        case 5: // compaction pointer: level, key
          varint();
          reader.field();
          break;
        case 6: // deleted file: level, number
          varint();
          tables.delete(varint());
          break;
        case 7: // new file: level, number, size, smallest key, largest key
        case 103: {
          const [level, number, bytes] = [varint(), varint(), varint()];
          const [smallest, largest] = [versionOf(reader.field()), versionOf(reader.field())];
          // RocksDB adds two sequence numbers and a list of properties.
          const sequenceMax = tag === 7 ? Number.POSITIVE_INFINITY : Math.max(varint(), varint());
          while (tag !== 7 && varint() > lastPropertyTag) reader.field();
          tables.set(number, { number, level, bytes, smallest, largest, sequenceMax });
          break;
        }
        default:
          if ((tag & optionalBit) === 0) return undefined;
          reader.field();
      }
    }
    if (reader.position !== edit.length) return undefined;
  }
  return { tables, logNumber, isComplete };
}
