/**
 * Writes frames in one pass into one allocation, from the last byte to the first, because the length of a message comes before
 * its content. `peer-calls.ts` explains why.
 */

import { assert } from '../core/assert.ts';
import { utf8Bytes } from '../core/membership/gossip-message.ts';

const varintType = 0;
const fixed64Type = 1;
const lengthType = 2;
/** For ASCII texts up to this length, a loop is faster than a call out of JavaScript. */
const shortTextBytes = 32;

/** Writes a frame from its end to its start. Fields with the default of proto3 are left out. */
export class FrameWriter {
  readonly #bytes: Buffer;
  /** The index of the last written byte. */
  at: number;

  constructor(capacity: number) {
    // From Node's pool if the frame is small, because every array of its own costs garbage collection later.
    this.#bytes = Buffer.allocUnsafe(capacity);
    this.at = capacity;
  }

  number(field: number, value: number): void {
    if (value === 0) return;
    this.#varint(value);
    this.#tag(field, varintType);
  }

  flag(field: number, value: boolean): void {
    if (!value) return;
    this.#bytes[--this.at] = 1;
    this.#tag(field, varintType);
  }

  fixed(field: number, value: number): void {
    if (value === 0) return;
    assert(Number.isSafeInteger(value) && value > 0, 'numbers on the wire are integers from 0 below 2^53');
    this.at -= 8;
    this.#bytes.writeUInt32LE(value % 2 ** 32, this.at);
    this.#bytes.writeUInt32LE(Math.floor(value / 2 ** 32), this.at + 4);
    this.#tag(field, fixed64Type);
  }

  bytes(field: number, value: Uint8Array): void {
    if (value.byteLength === 0) return;
    const end = this.at;
    this.content(value);
    this.close(field, end);
  }

  text(field: number, value: string): void {
    if (value === '') return;
    const end = this.at;
    const length = utf8Bytes(value);
    this.at -= length;
    if (length === value.length && length <= shortTextBytes) {
      for (let i = 0; i < length; i++) this.#bytes[this.at + i] = value.charCodeAt(i);
    } else this.#bytes.write(value, this.at, length);
    this.close(field, end);
  }

  /** Bytes without a tag or a length. */
  content(value: Uint8Array): void {
    this.at -= value.byteLength;
    this.#bytes.set(value, this.at);
  }

  /**
   * Makes a field of everything that was written since `at` was `end`. An empty field is written, too, like the members of a
   * `oneof`.
   */
  close(field: number, end: number): void {
    this.#varint(end - this.at);
    this.#tag(field, lengthType);
  }

  finish(): Uint8Array {
    // Writes before the start of a typed array disappear, so the computed maximum size must never be too small.
    assert(this.at >= 0, 'a frame is no larger than was computed for it');
    const { buffer, byteOffset, byteLength } = this.#bytes;
    return new Uint8Array(buffer, byteOffset + this.at, byteLength - this.at);
  }

  #tag(field: number, type: number): void {
    const tag = (field << 3) | type;
    if (tag < 128) this.#bytes[--this.at] = tag;
    else this.#varint(tag);
  }

  #varint(value: number): void {
    assert(Number.isSafeInteger(value) && value >= 0, 'numbers on the wire are integers from 0 below 2^53');
    if (value < 128) {
      this.#bytes[--this.at] = value;
      return;
    }
    let length = 1;
    for (let rest = value; rest >= 128; rest = Math.floor(rest / 128)) length++;
    this.at -= length;
    let at = this.at;
    let rest = value;
    for (; rest >= 128; rest = Math.floor(rest / 128)) this.#bytes[at++] = (rest & 127) | 128;
    this.#bytes[at] = rest;
  }
}
