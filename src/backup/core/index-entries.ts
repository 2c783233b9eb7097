/**
 * The index of a layer lists the keys that the layer changes. Its format is this protobuf message, and must not change:
 *
 *     message Index { repeated Entry entries = 1; }
 *     message Entry { bytes key = 1; bytes hash = 2; }
 *
 * Bytes are held in strings with one character per byte, which compare in byte order and are much cheaper to create than arrays.
 */

import { MalformedError } from '../../core/binary.ts';

export interface Entry {
  /** The partition in two big-endian bytes, followed by the record key. An export is sorted by this key. */
  readonly key: string;
  /** The first 16 bytes of the encoded record's SHA-256, or `undefined` if the layer removes the key. */
  readonly hash: string | undefined;
  /** The encoded `ExportedRecord`, unless the key is removed or only the index was read. */
  record: Uint8Array | undefined;
}

export const hashBytes = 16;
const firstField = '\x0a';
const hashField = '\x12\x10';

export function encodeEntry({ key, hash }: Entry): string {
  return delimited(hash === undefined ? delimited(key) : delimited(key) + hashField + hash);
}

/** Keys have at most a few more than 1,024 bytes, so a length takes one or two bytes. */
function delimited(bytes: string): string {
  const { length } = bytes;
  const varint =
    length < 0x80 ? String.fromCharCode(length) : String.fromCharCode((length & 0x7f) | 0x80, length >> 7);
  return firstField + varint + bytes;
}

/** Decodes one entry at a time, because a merge has many indexes open. Throws MalformedError. */
export function* decodeEntries(index: string): Generator<Entry, void, undefined> {
  let at = 0;
  /** Moves to the content of a field, and returns its end. */
  const enter = (): number => {
    if (index[at++] !== firstField) throw new MalformedError('an index has an unknown field');
    const low = index.charCodeAt(at++);
    const length = low < 0x80 ? low : (low & 0x7f) + index.charCodeAt(at++) * 0x80;
    if (!(at + length <= index.length)) throw new MalformedError('an index is truncated');
    return at + length;
  };
  while (at < index.length) {
    const end = enter();
    const keyEnd = enter();
    const hasHash = end === keyEnd + hashField.length + hashBytes && index.startsWith(hashField, keyEnd);
    if (!hasHash && end !== keyEnd) throw new MalformedError('an index has an invalid hash');
    const hash = hasHash ? index.slice(end - hashBytes, end) : undefined;
    yield { key: index.slice(at, keyEnd), hash, record: undefined };
    at = end;
  }
}
