/** Parses a LevelDB manifest, the list of edits that defines the live tables and logs. Format: db/version_edit.cc. */

import { type KeyVersion, versionOf } from './leveldb-table.ts';

export interface LiveTable {
  readonly number: number;
  readonly level: number;
  readonly bytes: number;
  readonly smallest: KeyVersion;
}

/** The live tables, by file number, and the oldest log that is still needed. */
export interface LiveFiles {
  readonly tables: ReadonlyMap<number, LiveTable>;
  readonly logNumber: number;
}

/** Applies all edits of a manifest. Returns `undefined` if an edit can't be parsed. */
export function liveFilesIn(edits: readonly Uint8Array[]): LiveFiles | undefined {
  const tables = new Map<number, LiveTable>();
  let logNumber = 0;
  for (const edit of edits) {
    let at = 0;
    const varint = (): number => {
      let value = 0;
      for (let factor = 1; ; factor *= 128) {
        const byte = edit[at++] ?? 0;
        value += (byte & 127) * factor;
        if (byte < 128 || factor > 2 ** 56) return value;
      }
    };
    const takeBytes = (): Uint8Array => {
      const length = varint();
      at += length;
      return edit.subarray(at - length, at);
    };
    // LevelDB encodes an edit's deletions before its additions, so applying the fields in order gives the same result as LevelDB.
    while (at < edit.length) {
      const tag = varint();
      switch (tag) {
        case 1: // comparator
          takeBytes();
          break;
        case 2:
          logNumber = varint();
          break;
        case 3: // next file number
        case 4: // last sequence
        case 9: // previous log number, no longer used
          varint();
          break;
        case 5: // compaction pointer: level, key
          varint();
          takeBytes();
          break;
        case 6: // deleted file: level, number
          varint();
          tables.delete(varint());
          break;
        case 7: {
          // new file: level, number, size, smallest key, largest key
          const [level, number, bytes] = [varint(), varint(), varint()];
          tables.set(number, { number, level, bytes, smallest: versionOf(takeBytes()) });
          takeBytes();
          break;
        }
        default:
          return undefined;
      }
    }
    if (at !== edit.length) return undefined;
  }
  return { tables, logNumber };
}
