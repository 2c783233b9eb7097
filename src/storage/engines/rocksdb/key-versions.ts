/** The versions of keys in the tables and logs of RocksDB and LevelDB, and the merge that finds the newest one. */

import { compareBytes, equalBytes } from '../../../core/bytes.ts';
import { Reader } from './leveldb-log.ts';

/** Identifies one write to a key. Later writes have higher sequence numbers. */
export interface KeyVersion {
  readonly key: Uint8Array;
  readonly sequence: number;
}

export interface TableEntry extends KeyVersion {
  /** `undefined` for a deletion. */
  readonly value: Uint8Array | undefined;
}

/** Entries in the order of `compareVersions`. None of them precedes the key `first`. */
export interface SortedRun {
  readonly first: Uint8Array;
  readonly entries: Iterable<TableEntry>;
}

/** A batch starts with its sequence number (8 bytes) and its number of operations (4 bytes). Format: leveldb db/write_batch.cc. */
const batchHeaderLength = 12;
export const putTag = 1;

/** Decodes an internal key: the key, a type byte (1 for a put) and a 7-byte little-endian sequence number. */
export function versionOf(internalKey: Uint8Array): KeyVersion {
  const key = internalKey.subarray(0, -8);
  let sequence = 0;
  for (let at = internalKey.length - 1; at > key.length; at--)
    sequence = sequence * 256 + (internalKey[at] as number);
  return { key, sequence };
}

/** Sorts by key, and puts a key's newest version first. */
export function compareVersions(a: KeyVersion, b: KeyVersion): number {
  return compareBytes(a.key, b.key) || b.sequence - a.sequence;
}

/** Decodes a batch whose checksum has been verified. */
export function* entriesIn(batch: Uint8Array): Iterable<TableEntry> {
  let sequence = Number(new DataView(batch.buffer, batch.byteOffset).getBigUint64(0, true));
  const reader = new Reader(batch.subarray(batchHeaderLength));
  while (!reader.atEnd) {
    const isPut = reader.varint() === putTag;
    yield { key: reader.field(), sequence: sequence++, value: isPut ? reader.field() : undefined };
  }
}

export function sortedRun(entries: readonly TableEntry[]): SortedRun {
  return { first: new Uint8Array(0), entries: entries.toSorted(compareVersions) };
}

/** Yields the newest version of each key in order, even if it is a deletion. A run is opened only when the merge reaches it. */
export function* newestVersions(runs: readonly SortedRun[]): Generator<TableEntry, undefined> {
  const waiting = runs.toSorted((a, b) => compareBytes(b.first, a.first));
  const heads = new Map<Iterator<TableEntry>, TableEntry>();
  const advance = (run: Iterator<TableEntry>): void => {
    const next = run.next();
    if (next.done === true) heads.delete(run);
    else heads.set(run, next.value);
  };
  try {
    for (let previous: Uint8Array | undefined; heads.size + waiting.length > 0; ) {
      let least: readonly [Iterator<TableEntry>, TableEntry] | undefined;
      for (const head of heads)
        if (least === undefined || compareVersions(head[1], least[1]) < 0) least = head;
      const next = waiting.at(-1);
      if (least === undefined || (next !== undefined && compareBytes(next.first, least[1].key) <= 0)) {
        advance((waiting.pop() as SortedRun).entries[Symbol.iterator]());
        continue;
      }
      const [run, entry] = least;
      if (previous === undefined || !equalBytes(previous, entry.key)) yield entry;
      previous = entry.key;
      advance(run);
    }
  } finally {
    for (const run of heads.keys()) run.return?.();
  }
}
