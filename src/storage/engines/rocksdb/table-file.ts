/**
 * Reads a RocksDB table without the library, which changes a database when it opens it, and can't continue after a corrupt block.
 * It knows only the options that the binding uses: format version 6 or 7, XXH3 checksums, LZ4 and a single index block.
 * Format: rocksdb table/format.cc and table/block_based/block_builder.cc.
 */

import { ReadOnlyFile, type ReadOptions } from '../../data-directory/read-only-file.ts';
import { putTag, type TableEntry, versionOf } from './key-versions.ts';
import { Reader } from './leveldb-log.ts';
import { lz4Decode } from './lz4-decode.ts';
import { hashedBytesMin, xxh3Low } from './xxh3.ts';

export interface TableOptions extends ReadOptions {
  /** Is called for each unreadable part. Unless it throws, the table continues after that part. */
  readonly onCorrupt: (problem: string) => void;
  /** Is called at each place in the order of the entries where some may be missing. */
  readonly onGap?: () => void;
}

interface Handle {
  readonly offset: number;
  readonly length: number;
}

interface Layout {
  /** A random number that is part of every checksum in the file. */
  readonly salt: number;
  readonly data: readonly Handle[];
  /** The filter and the properties, which only the library needs. */
  readonly others: readonly Handle[];
}

const footerBytes = 53;
const footerAt = { checksum: 5, salt: 9, metaIndexLength: 13 } as const;
/** The compression type (1 byte) and the checksum (4 bytes). */
const trailerBytes = 5;
const [uncompressed, lz4] = [0, 4];
/** A data block ends after 4 KiB, and the engine stores no large entry in a table. */
const dataBlockBytesMax = 16_384;

/** Verifies the checksums of the blocks in the first `bytesMax` bytes, and of the index and the filter. */
export function verifyTable(path: string, bytesMax: number, options: TableOptions): void {
  const file = new ReadOnlyFile(path, options);
  try {
    const layout = layoutOf(file);
    if (layout === undefined) options.onCorrupt('its index is unreadable');
    else
      for (const handle of [...layout.data.filter(({ offset }) => offset < bytesMax), ...layout.others])
        if (storedBlock(file, handle, layout.salt) === undefined) options.onCorrupt(unreadable(handle));
  } finally {
    file.close();
  }
}

/** Yields the readable entries in the order of `compareVersions`. */
export function* tableEntries(path: string, options: TableOptions): Generator<TableEntry, undefined> {
  const file = new ReadOnlyFile(path, options);
  try {
    const layout = layoutOf(file);
    if (layout === undefined) {
      options.onCorrupt('its index is unreadable, so entries at its end may be missing');
      yield* entriesWithoutIndex(file);
      return void options.onGap?.();
    }
    for (const handle of layout.data) {
      const entries = dataEntries(readBlock(file, handle, layout.salt));
      if (entries === undefined) {
        options.onCorrupt(unreadable(handle));
        options.onGap?.();
      } else yield* entries;
    }
  } finally {
    file.close();
  }
}

function unreadable({ offset, length }: Handle): string {
  return `the ${length} bytes at offset ${offset} are unreadable`;
}

function layoutOf(file: ReadOnlyFile): Layout | undefined {
  const offset = file.size - footerBytes;
  const footer = file.read(offset, footerBytes);
  if (footer.length < footerBytes) return undefined;
  const [stored, salt] = [footer.readUInt32LE(footerAt.checksum), footer.readUInt32LE(footerAt.salt)];
  footer.writeUInt32LE(0, footerAt.checksum);
  if (saltOf(footer, stored, offset) !== salt) return undefined;
  const length = footer.readUInt32LE(footerAt.metaIndexLength);
  const metaIndex = fieldsOf(readBlock(file, { offset: offset - trailerBytes - length, length }, salt)) ?? [];
  const handles = new Map(
    metaIndex.map(([name, value]) => [Buffer.from(name).toString(), handleIn(new Reader(value))]),
  );
  const indexHandle = handles.get('rocksdb.index');
  const index = indexHandle && readerOf(readBlock(file, indexHandle, salt));
  if (index === undefined) return undefined;
  const data: Handle[] = [];
  while (!index.atEnd) {
    // An index entry shares no part of its key, and has no length for its value.
    index.varint();
    index.field();
    data.push(handleIn(index));
  }
  return { salt, data, others: [...handles.values()].filter((handle) => handle !== indexHandle) };
}

/** Data blocks follow each other from the start of the file, so each one's end can be found by parsing it. */
function* entriesWithoutIndex(file: ReadOnlyFile): Generator<TableEntry, undefined> {
  for (let offset = 0, salt: number | undefined; ; ) {
    const window = file.read(offset, dataBlockBytesMax);
    const found = firstBlockIn(window);
    if (found === undefined || found.end + trailerBytes > window.length) return;
    const own = saltOf(window.subarray(0, found.end + 1), window.readUInt32LE(found.end + 1), offset);
    // The first block can't be verified without the footer, but its values have their own checksums.
    salt ??= own;
    if (own !== salt) return;
    yield* found.entries;
    offset += found.end + trailerBytes;
  }
}

function firstBlockIn(window: Buffer): { readonly entries: TableEntry[]; readonly end: number } | undefined {
  const decoded = lz4Decode(window);
  const entries = decoded && window[decoded.end] === lz4 ? dataEntries(decoded.block) : undefined;
  if (decoded !== undefined && entries !== undefined) return { entries, end: decoded.end };
  for (let end = hashedBytesMin; end < window.length; end++) {
    const plain = window[end] === uncompressed ? dataEntries(window.subarray(0, end)) : undefined;
    if (plain !== undefined) return { entries: plain, end };
  }
  return undefined;
}

/** Returns the salt with which `stored` would be the checksum of these bytes at this offset. */
function saltOf(bytes: Buffer, stored: number, offset: number): number {
  const sum = xxh3Low(bytes.subarray(0, -1)) ^ Math.imul(bytes.at(-1) as number, 0x6b9083d9);
  return ((stored - sum) ^ (offset + Math.floor(offset / 2 ** 32))) >>> 0;
}

/** Returns the verified block with its compression type at the end. */
function storedBlock(file: ReadOnlyFile, { offset, length }: Handle, salt: number): Buffer | undefined {
  const bytes = file.read(offset, length + trailerBytes);
  if (length < hashedBytesMin || bytes.length < length + trailerBytes) return undefined;
  const block = bytes.subarray(0, length + 1);
  return saltOf(block, bytes.readUInt32LE(length + 1), offset) === salt ? block : undefined;
}

function readBlock(file: ReadOnlyFile, handle: Handle, salt: number): Buffer | undefined {
  const stored = storedBlock(file, handle, salt);
  if (stored?.at(-1) === lz4) return lz4Decode(stored)?.block;
  return stored?.at(-1) === uncompressed ? stored.subarray(0, -1) : undefined;
}

/** A block ends with the offsets of the entries that have a full key, and their number. The first offset is 0. */
function readerOf(block: Buffer | undefined): Reader | undefined {
  if (block === undefined || block.length < 8) return undefined;
  const end = block.length - 4 - 4 * block.readUInt32LE(block.length - 4);
  const isSound = end > 0 && end < block.length - 4 && block.readUInt32LE(end) === 0;
  return isSound ? new Reader(block.subarray(0, end)) : undefined;
}

function fieldsOf(block: Buffer | undefined): (readonly [Uint8Array, Uint8Array])[] | undefined {
  const reader = readerOf(block);
  if (reader === undefined) return undefined;
  const fields: (readonly [Uint8Array, Uint8Array])[] = [];
  for (let key: Uint8Array = new Uint8Array(0); !reader.atEnd; ) {
    const [shared, unshared, length] = [reader.varint(), reader.varint(), reader.varint()];
    if (shared === undefined || unshared === undefined || length === undefined) return undefined;
    if (shared > key.length || unshared + length > reader.left) return undefined;
    key = Buffer.concat([key.subarray(0, shared), reader.take(unshared)]);
    fields.push([key, reader.take(length)]);
  }
  return fields;
}

function dataEntries(block: Buffer | undefined): TableEntry[] | undefined {
  const fields = fieldsOf(block);
  if (fields?.every(([key]) => key.length > 8 && (key.at(-8) as number) <= putTag) !== true) return undefined;
  return fields.map(([internalKey, value]) => {
    const { key, sequence } = versionOf(internalKey);
    return { key, sequence, value: internalKey[key.length] === putTag ? value : undefined };
  });
}

function handleIn(reader: Reader): Handle {
  return { offset: reader.varint() ?? 0, length: reader.varint() ?? 0 };
}
