/**
 * Writes a frame into a single buffer. It writes from back to front, so that each length is known by the time its prefix is
 * written. See `peer-calls.ts` for the motivation.
 */

import { assert } from '../core/assert.ts';
import { utf8Bytes } from '../membership/core/gossip-message.ts';

const varintType = 0;
const fixed64Type = 1;
const lengthType = 2;
/** For ASCII strings up to this length, a loop is faster than a native call. */
const shortTextBytes = 32;

/** Omits fields that have their proto3 default value. */
export class FrameWriter {
  readonly #bytes: Buffer;
  /** The offset at which the written data starts. It decreases with each write. */
  at: number;

  constructor(capacity: number) {
    // Small frames come from Node's buffer pool, which reduces garbage collection.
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
    assert(
      Number.isSafeInteger(value) && value > 0,
      'numbers on the wire must be nonnegative integers below 2^53',
    );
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

  /** Writes raw bytes without a tag or a length. */
  content(value: Uint8Array): void {
    this.at -= value.byteLength;
    this.#bytes.set(value, this.at);
  }

  /**
   * Prepends a tag and a length to the bytes from `at` to `end`. The field is written even if it's empty, as `oneof` members
   * require.
   */
  close(field: number, end: number): void {
    this.#varint(end - this.at);
    this.#tag(field, lengthType);
  }

  finish(): Uint8Array {
    // A typed array silently ignores writes at negative offsets, so check that the buffer was large enough.
    assert(this.at >= 0, 'a frame must not exceed its computed size');
    const { buffer, byteOffset, byteLength } = this.#bytes;
    return new Uint8Array(buffer, byteOffset + this.at, byteLength - this.at);
  }

  #tag(field: number, type: number): void {
    const tag = (field << 3) | type;
    if (tag < 128) this.#bytes[--this.at] = tag;
    else this.#varint(tag);
  }

  #varint(value: number): void {
    assert(
      Number.isSafeInteger(value) && value >= 0,
      'numbers on the wire must be nonnegative integers below 2^53',
    );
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

/** Uses the generated encoder, whose extra copy is acceptable for rare or small messages. */
export function encodedBy<Value>(codec: {
  encode(value: Value): { finish(): Uint8Array };
}): (frame: FrameWriter, value: Value) => void {
  return (frame, value) => frame.content(codec.encode(value).finish());
}
