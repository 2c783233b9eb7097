/**
 * Verifies and reads a LevelDB table file. Its blocks must be contiguous up to the footer and match their checksums.
 * Format: leveldb doc/table_format.md.
 */

import { assert } from '../../../core/assert.ts';
import { type TableEntry, versionOf } from '../../engines/rocksdb/key-versions.ts';
import { maskedCrc32c, Reader } from '../../engines/rocksdb/leveldb-log.ts';
import { snappyDecode } from './snappy-decode.ts';

interface BlockHandle {
  readonly offset: number;
  readonly length: number;
}

const footerLength = 48;
const magic = [0x57, 0xfb, 0x80, 0x8b, 0x24, 0x75, 0x47, 0xdb];
/** The compression type (1 byte) and the checksum (4 bytes). */
const trailerLength = 5;

/** Returns a description of the corruption, or `undefined` if the table is intact. */
export function tableCorruption(bytes: Uint8Array): string | undefined {
  if (bytes.length < footerLength) return 'too short for a footer';
  const footer = bytes.subarray(bytes.length - footerLength);
  if (magic.some((byte, index) => footer[footerLength - 8 + index] !== byte)) return 'missing footer';
  const reader = new Reader(footer);
  const metaIndex = handleIn(reader);
  const index = handleIn(reader);
  if (metaIndex === undefined || index === undefined) return 'unreadable footer';

  const metaHandles = handlesIn(bytes, metaIndex);
  const dataHandles = handlesIn(bytes, index);
  if (metaHandles === undefined || dataHandles === undefined) return 'corrupt index block';
  let next = 0;
  for (const handle of [...dataHandles, ...metaHandles, metaIndex, index]) {
    if (handle.offset !== next) return `a gap at byte ${next}`;
    if (!isIntact(bytes, handle)) return `corrupt block at byte ${handle.offset}`;
    next = handle.offset + handle.length + trailerLength;
  }
  return next === bytes.length - footerLength ? undefined : `a gap at byte ${next}`;
}

/** Yields the entries of a table that has passed `tableCorruption`, in the order of `compareVersions`. */
export function* tableEntries(bytes: Uint8Array): Generator<TableEntry, undefined> {
  const footer = new Reader(bytes.subarray(bytes.length - footerLength));
  const [, index] = [handleIn(footer), handleIn(footer)];
  const handles = index && handlesIn(bytes, index);
  assert(handles !== undefined, 'a verified table has an index');
  for (const handle of handles) {
    const reader = readBlock(bytes, handle);
    assert(reader !== undefined, 'a block that matches its checksum is well formed');
    let previous: Uint8Array = new Uint8Array(0);
    while (!reader.atEnd) {
      const shared = reader.varint() ?? 0;
      const unshared = reader.varint() ?? 0;
      const valueLength = reader.varint() ?? 0;
      const internalKey = Buffer.concat([previous.subarray(0, shared), reader.take(unshared)]);
      const { key, sequence } = versionOf(internalKey);
      const value = reader.take(valueLength);
      yield { key, sequence, value: internalKey[key.length] === 1 ? value : undefined };
      previous = internalKey;
    }
  }
}

function isIntact(bytes: Uint8Array, { offset, length }: BlockHandle): boolean {
  const end = offset + length;
  if (end + trailerLength > bytes.length - footerLength) return false;
  const stored = new DataView(bytes.buffer, bytes.byteOffset + end + 1, 4).getUint32(0, true);
  return maskedCrc32c(bytes, offset, end + 1) === stored;
}

/** Returns the block handles in an index block, or `undefined` if the block is corrupt. */
function handlesIn(bytes: Uint8Array, handle: BlockHandle): BlockHandle[] | undefined {
  const reader = isIntact(bytes, handle) ? readBlock(bytes, handle) : undefined;
  if (reader === undefined) return undefined;
  const handles: BlockHandle[] = [];
  while (!reader.atEnd) {
    const shared = reader.varint();
    const unshared = reader.varint();
    const valueLength = reader.varint();
    if (shared === undefined || unshared === undefined || valueLength === undefined) return undefined;
    reader.take(unshared);
    const found = handleIn(reader);
    if (found === undefined) return undefined;
    handles.push(found);
  }
  return handles;
}

/** Returns a reader for a block's entries, or `undefined` if the block is malformed. */
function readBlock(bytes: Uint8Array, handle: BlockHandle): Reader | undefined {
  const stored = bytes.subarray(handle.offset, handle.offset + handle.length);
  const block = bytes[handle.offset + handle.length] === 1 ? snappyDecode(stored) : stored;
  if (block === undefined || block.length < 4) return undefined;
  const restarts = new DataView(block.buffer, block.byteOffset + block.length - 4, 4).getUint32(0, true);
  const entriesEnd = block.length - 4 - restarts * 4;
  return entriesEnd < 0 ? undefined : new Reader(block.subarray(0, entriesEnd));
}

function handleIn(reader: Reader): BlockHandle | undefined {
  const offset = reader.varint();
  const length = reader.varint();
  return offset === undefined || length === undefined ? undefined : { offset, length };
}
