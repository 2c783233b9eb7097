/**
 * Parses write-ahead logs and manifests, whose format RocksDB has inherited from LevelDB. The libraries silently drop unreadable
 * entries, which would lose acknowledged writes and serve older values. Format: leveldb doc/log_format.md.
 */

import { crc32c } from '@node-rs/crc32';

/**
 * The states of a log file:
 * - `whole`: every byte is valid.
 * - `torn`: the file ends inside an entry with nothing readable after it, as after a power failure.
 * - `holed`: an unwritten page precedes readable data. A power failure can cause this, because unsynced pages reach the disk in any
 *   order. Nothing from the hole onward was ever synced.
 * - `corrupt`: any other unreadable data precedes readable data.
 */
export interface LogFile {
  readonly state: 'whole' | 'torn' | 'holed' | 'corrupt';
  /** The offset of the first unreadable entry, or the end of the file. */
  readonly end: number;
  /** The entries before the first unreadable one. */
  readonly entries: readonly Uint8Array[];
}

const blockLength = 32_768;
/** The smallest unit that a file system writes. */
const pageLength = 4_096;
const headerLength = 7;
const maskDelta = 0xa282ead8;

const full = 1;
const first = 2;
const last = 4;

export function readLog(bytes: Uint8Array, start = 0): LogFile {
  const entries: Uint8Array[] = [];
  let fragments: Uint8Array[] | undefined;
  let at = start;
  let end = start;
  while (at < bytes.length) {
    const blockEnd = Math.min(bytes.length, at - (at % blockLength) + blockLength);
    if (blockEnd - at < headerLength) {
      // If the end of a block is too short for a header, the remaining bytes are padding. But if the file ends partway through the
      // block, those bytes are a partially written header.
      if (blockEnd === bytes.length && blockEnd % blockLength !== 0) return { state: 'torn', end, entries };
      at = blockEnd;
      continue;
    }
    const type = bytes[at + 6] as number;
    const payloadEnd = fragmentEnd(bytes, at, blockEnd);
    const opens = type === full || type === first;
    if (payloadEnd === undefined || opens !== (fragments === undefined))
      return { state: brokenState(bytes, at), end, entries };
    const payload = bytes.subarray(at + headerLength, payloadEnd);
    if (type === full) entries.push(payload);
    else if (type === first) fragments = [payload];
    else fragments?.push(payload);
    if (type === last) {
      entries.push(new Uint8Array(Buffer.concat(fragments ?? [])));
      fragments = undefined;
    }
    at = payloadEnd;
    if (fragments === undefined) end = at;
  }
  return { state: fragments === undefined ? 'whole' : 'torn', end, entries };
}

/** Returns every intact entry, including those after an unreadable one. */
export function readableEntries(bytes: Uint8Array): readonly Uint8Array[] {
  const parts: LogFile[] = [];
  for (let at: number | undefined = 0; at !== undefined; ) {
    const part = readLog(bytes, at);
    parts.push(part);
    at = fragmentAfter(bytes, part.end);
  }
  return parts.flatMap(({ entries }) => entries);
}

/** Returns LevelDB's masked CRC. Masking (a rotation and an offset) keeps the CRC effective on data with embedded checksums. */
export function maskedCrc32c(bytes: Uint8Array, from: number, to: number): number {
  const crc = crc32c(bytes.subarray(from, to));
  return (((crc >>> 15) | (crc << 17)) + maskDelta) >>> 0;
}

/** Returns the end of the fragment's payload, or `undefined` if there is no intact fragment at `at`. */
function fragmentEnd(bytes: Uint8Array, at: number, blockEnd: number): number | undefined {
  const type = bytes[at + 6] as number;
  if (type < full || type > last) return undefined;
  const payloadEnd = at + headerLength + ((bytes[at + 4] as number) | ((bytes[at + 5] as number) << 8));
  if (payloadEnd > blockEnd) return undefined;
  const stored = new DataView(bytes.buffer, bytes.byteOffset + at, 4).getUint32(0, true);
  return maskedCrc32c(bytes, at + 6, payloadEnd) === stored ? payloadEnd : undefined;
}

/** Classifies a log that has a bad fragment at `at`. The log is torn if no intact fragment follows. */
function brokenState(bytes: Uint8Array, at: number): 'torn' | 'holed' | 'corrupt' {
  const next = fragmentAfter(bytes, at);
  if (next === undefined) return 'torn';
  return hasHole(bytes, at, next) ? 'holed' : 'corrupt';
}

/** Finds the next intact fragment. It checks every offset, because the length field of the fragment at `at` may be corrupt. */
function fragmentAfter(bytes: Uint8Array, at: number): number | undefined {
  for (let probe = at + 1; probe + headerLength <= bytes.length; probe++) {
    const blockEnd = Math.min(bytes.length, probe - (probe % blockLength) + blockLength);
    if (blockEnd - probe >= headerLength && fragmentEnd(bytes, probe, blockEnd) !== undefined) return probe;
  }
  return undefined;
}

/**
 * Returns true if a page of the unreadable bytes in [`from`, `to`) never reached the disk. Such a page is all zeros. The exception
 * is the page that contains `from`, which still has the entries that were written before that offset.
 */
function hasHole(bytes: Uint8Array, from: number, to: number): boolean {
  for (let page = from - (from % pageLength); page + pageLength <= to; page += pageLength)
    if (bytes.subarray(Math.max(from, page), page + pageLength).every((byte) => byte === 0)) return true;
  return false;
}

/** Reads the fields of a log entry or a table block. */
export class Reader {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  get atEnd(): boolean {
    return this.#at >= this.#bytes.length;
  }

  get position(): number {
    return this.#at;
  }

  get left(): number {
    return this.#bytes.length - this.#at;
  }

  /** Reads a length and that many bytes. */
  field(): Uint8Array {
    return this.take(this.varint() ?? 0);
  }

  take(length: number): Uint8Array {
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  varint(): number | undefined {
    let value = 0;
    for (let factor = 1; factor < 2 ** 64; factor *= 128) {
      const byte = this.#bytes[this.#at++];
      if (byte === undefined) return undefined;
      value += (byte & 127) * factor;
      if (byte < 128) return value;
    }
    return undefined;
  }
}
