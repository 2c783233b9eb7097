/**
 * Reads and writes Kindred's binary formats, which use little-endian integers and minimal varints of up to 53 bits. Every read
 * checks its bounds, and invalid input throws `MalformedError`.
 */

import { allocateBytes } from './byte-slab.ts';

/** Invalid bytes from a disk or the network. This is never a programming error. */
export class MalformedError extends Error {
  override readonly name = 'MalformedError';
}

/** A CRC-32 (IEEE) function. It's passed in because core can't import packages. */
export type Crc32 = (bytes: Uint8Array) => number;

const twoTo28 = 0x1000_0000;
const twoTo32 = 0x1_0000_0000;

export function varintLength(value: number): number {
  let length = 1;
  let rest = value;
  while (rest >= 0x80) {
    rest = Math.floor(rest / 0x80);
    length++;
  }
  return length;
}

/** Returns the offset after the varint. It works on two halves of 28 bits, because the remainder of a double is slow. */
function writeVarint(bytes: Uint8Array, offset: number, value: number): number {
  let at = offset;
  let rest = value & (twoTo28 - 1);
  if (value >= twoTo28) {
    for (let byte = 0; byte < 4; byte++, rest >>= 7) bytes[at++] = rest | 0x80;
    rest = (value / twoTo28) | 0;
  }
  for (; rest >= 0x80; rest >>= 7) bytes[at++] = rest | 0x80;
  bytes[at++] = rest;
  return at;
}

/** A destination that either writes bytes or only counts them. */
export interface ByteSink {
  u8(value: number): void;
  u32(value: number): void;
  varint(value: number): void;
  raw(bytes: Uint8Array): void;
  /** Appends a range of an array. For short ranges, this is cheaper than creating a view. */
  part(bytes: Uint8Array, from: number, length: number): void;
}

/** Counts the bytes that a `ByteWriter` will need. */
export class ByteMeter implements ByteSink {
  length = 0;

  u8(): void {
    this.length++;
  }

  u32(): void {
    this.length += 4;
  }

  varint(value: number): void {
    this.length += varintLength(value);
  }

  raw(bytes: Uint8Array): void {
    this.length += bytes.length;
  }

  part(_bytes: Uint8Array, _from: number, length: number): void {
    this.length += length;
  }
}

/** Appends to a buffer of fixed size. The caller must measure the size first, because writes aren't bounds-checked. */
export class ByteWriter implements ByteSink {
  readonly bytes: Uint8Array;
  #at = 0;

  constructor(size: number) {
    this.bytes = allocateBytes(size);
  }

  get length(): number {
    return this.#at;
  }

  u8(value: number): void {
    this.bytes[this.#at++] = value;
  }

  u32(value: number): void {
    const { bytes } = this;
    const at = this.#at;
    bytes[at] = value;
    bytes[at + 1] = value >>> 8;
    bytes[at + 2] = value >>> 16;
    bytes[at + 3] = value >>> 24;
    this.#at = at + 4;
  }

  u64(value: number): void {
    this.u32(value >>> 0);
    this.u32(Math.floor(value / twoTo32));
  }

  varint(value: number): void {
    this.#at = writeVarint(this.bytes, this.#at, value);
  }

  raw(bytes: Uint8Array): void {
    this.bytes.set(bytes, this.#at);
    this.#at += bytes.length;
  }

  part(bytes: Uint8Array, from: number, length: number): void {
    const { bytes: into } = this;
    const at = this.#at;
    for (let i = 0; i < length; i++) into[at + i] = bytes[from + i] as number;
    this.#at = at + length;
  }
}

/** A growable buffer for data of unknown length, such as a CRDT state that is later copied into its record. */
export class ScratchWriter implements ByteSink {
  #bytes = new Uint8Array(scratchBytes);
  #at = 0;

  /** Discards the contents. The buffer is reused unless it has grown unusually large. */
  clear(): void {
    this.#at = 0;
    if (this.#bytes.length > scratchBytesMax) this.#bytes = new Uint8Array(scratchBytes);
  }

  /** A view of the contents, which is valid until the next `clear`. */
  get written(): Uint8Array {
    return this.#bytes.subarray(0, this.#at);
  }

  u8(value: number): void {
    const at = this.#take(1);
    this.#bytes[at] = value;
  }

  u32(value: number): void {
    const at = this.#take(4);
    const bytes = this.#bytes;
    bytes[at] = value;
    bytes[at + 1] = value >>> 8;
    bytes[at + 2] = value >>> 16;
    bytes[at + 3] = value >>> 24;
  }

  varint(value: number): void {
    const at = this.#take(varintBytesMax);
    this.#at = writeVarint(this.#bytes, at, value);
  }

  raw(bytes: Uint8Array): void {
    const at = this.#take(bytes.length);
    this.#bytes.set(bytes, at);
  }

  part(bytes: Uint8Array, from: number, length: number): void {
    const at = this.#take(length);
    const into = this.#bytes;
    for (let i = 0; i < length; i++) into[at + i] = bytes[from + i] as number;
  }

  /** Reserves `length` bytes and returns their offset. */
  #take(length: number): number {
    const at = this.#at;
    const end = at + length;
    if (end > this.#bytes.length) {
      const larger = new Uint8Array(2 * end);
      larger.set(this.#bytes.subarray(0, at));
      this.#bytes = larger;
    }
    this.#at = end;
    return at;
  }
}

const scratchBytes = 4 * 1024;
const scratchBytesMax = 256 * 1024;
/** The length of a 53-bit varint. */
const varintBytesMax = 8;

export class ByteReader {
  readonly #bytes: Uint8Array;
  readonly #end: number;
  #at: number;

  constructor(bytes: Uint8Array, from = 0, end: number = bytes.length) {
    this.#bytes = bytes;
    this.#at = from;
    this.#end = end;
  }

  get remaining(): number {
    return this.#end - this.#at;
  }

  u8(): number {
    if (this.#at >= this.#end) throw new MalformedError('truncated');
    return this.#bytes[this.#at++] as number;
  }

  u32(): number {
    if (this.remaining < 4) throw new MalformedError('truncated');
    const bytes = this.#bytes;
    const at = this.#at;
    this.#at = at + 4;
    return (
      ((bytes[at] as number) |
        ((bytes[at + 1] as number) << 8) |
        ((bytes[at + 2] as number) << 16) |
        ((bytes[at + 3] as number) << 24)) >>>
      0
    );
  }

  /** Reads an eight-byte unsigned integer below 2^53. */
  u53(): number {
    const low = this.u32();
    const high = this.u32();
    if (high >= 0x20_0000) throw new MalformedError('integer exceeds 53 bits');
    return high * twoTo32 + low;
  }

  varint(): number {
    const first = this.u8();
    return first < 0x80 ? first : this.#longVarint(first);
  }

  /** Like `writeVarint`, it works on two halves. */
  #longVarint(first: number): number {
    const bytes = this.#bytes;
    const end = this.#end;
    let at = this.#at;
    let low = first & 0x7f;
    let high = 0;
    let byte = first;
    for (let shift = 7; byte >= 0x80 && shift < 56; shift += 7) {
      if (at >= end) throw new MalformedError('truncated');
      byte = bytes[at++] as number;
      if (shift < 28) low |= (byte & 0x7f) << shift;
      else high |= (byte & 0x7f) << (shift - 28);
    }
    if (byte >= 0x80 || high >= 2 ** 25) throw new MalformedError('integer exceeds 53 bits');
    // Only the minimal form is valid, so that equal values have equal bytes.
    if (byte === 0) throw new MalformedError('integer is not minimally encoded');
    this.#at = at;
    return high === 0 ? low : high * twoTo28 + low;
  }

  get source(): Uint8Array {
    return this.#bytes;
  }

  /** Returns a view of the next `length` bytes, without copying them. */
  view(length: number): Uint8Array {
    const from = this.skip(length);
    return this.#bytes.subarray(from, from + length);
  }

  /** Skips `length` bytes and returns their offset in `source`. */
  skip(length: number): number {
    if (length > this.remaining) throw new MalformedError('truncated');
    const from = this.#at;
    this.#at = from + length;
    return from;
  }
}
