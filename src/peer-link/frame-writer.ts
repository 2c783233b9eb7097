/**
 * Runs the generated encoders in two passes. The first pass measures a message and its nested messages, and the second writes
 * them into a buffer of the exact size.
 *
 * These two classes replace the protobuf runtime's `BinaryWriter`, which moves a nested message once for each level of nesting and
 * then copies the result into a new array. Even when it's shared, that writer adds up to 1 µs to a small call, which is several
 * percent of a get, and takes about twice as long for a 1 MiB record.
 */

import type { BinaryWriter } from '@bufbuild/protobuf/wire';
import { assert } from '../core/assert.ts';
import { varintLength } from '../core/binary.ts';

interface MessageType<T> {
  encode(message: T, writer: BinaryWriter): unknown;
}

/** Returns the exact size of a message's encoding, without copying any bytes. */
export function encodedBytes<T>(type: MessageType<T>, message: T): number {
  counter.reset();
  type.encode(message, counter as unknown as BinaryWriter);
  return counter.bytesTotal;
}

/** Returns the same bytes as `type.encode(message).finish()`. Throws if a number is negative or isn't a safe integer. */
export function encodeFrame<T>(type: MessageType<T>, message: T): Uint8Array {
  // Small frames come from Node's buffer pool, which reduces garbage collection.
  const frame = Buffer.allocUnsafe(encodedBytes(type, message));
  const writer = new FrameWriter(frame, counter.lengths);
  type.encode(message, writer as unknown as BinaryWriter);
  // The buffer starts out uninitialized, so no byte may remain unwritten.
  assert(writer.at === frame.length, 'a frame must have its measured size');
  return new Uint8Array(frame.buffer, frame.byteOffset, frame.byteLength);
}

/** The methods of `BinaryWriter` that the messages between nodes use. A field of another type needs a new method. */
interface Writer {
  uint32(value: number): this;
  int32(value: number): this;
  uint64(value: number): this;
  fixed32(value: number): this;
  fixed64(value: number): this;
  bool(value: boolean): this;
  bytes(value: Uint8Array): this;
  string(value: string): this;
  /** Starts a nested message or a packed list, which `join` ends. */
  fork(): this;
  join(): this;
}

class SizeCounter implements Writer {
  bytesTotal = 0;
  /** The length of each nested message, in the order in which they start. An unfinished message holds its offset instead. */
  readonly lengths: number[] = [];
  #forks = 0;
  /** The indexes in `lengths` of the unfinished messages. */
  readonly #open: number[] = [];
  #depth = 0;

  reset(): void {
    this.bytesTotal = 0;
    this.#forks = 0;
    this.#depth = 0;
  }

  uint32(value: number): this {
    return this.#add(value < 0x80 ? 1 : varintLength(value));
  }

  int32(value: number): this {
    return this.uint32(value);
  }

  uint64(value: number): this {
    return this.uint32(value);
  }

  fixed32(): this {
    return this.#add(4);
  }

  fixed64(): this {
    return this.#add(8);
  }

  bool(): this {
    return this.#add(1);
  }

  bytes(value: Uint8Array): this {
    return this.uint32(value.length).#add(value.length);
  }

  string(value: string): this {
    const length = Buffer.byteLength(value);
    return this.uint32(length).#add(length);
  }

  fork(): this {
    this.#open[this.#depth++] = this.#forks;
    this.lengths[this.#forks++] = this.bytesTotal;
    return this;
  }

  join(): this {
    const fork = this.#open[--this.#depth] as number;
    const length = this.bytesTotal - (this.lengths[fork] as number);
    this.lengths[fork] = length;
    return this.uint32(length);
  }

  #add(bytes: number): this {
    this.bytesTotal += bytes;
    return this;
  }
}

const counter = new SizeCounter();

class FrameWriter implements Writer {
  at = 0;
  readonly #frame: Buffer;
  readonly #lengths: readonly number[];
  #forks = 0;

  constructor(frame: Buffer, lengths: readonly number[]) {
    this.#frame = frame;
    this.#lengths = lengths;
  }

  uint32(value: number): this {
    // Keep this method small enough to be inlined. Most values are tags or lengths that fit in one byte.
    if ((value & 0x7f) === value) this.#frame[this.at++] = value;
    else this.#varint(value);
    return this;
  }

  int32(value: number): this {
    return this.uint32(value);
  }

  uint64(value: number): this {
    return this.uint32(value);
  }

  fixed32(value: number): this {
    this.at = this.#frame.writeUInt32LE(value, this.at);
    return this;
  }

  fixed64(value: number): this {
    assertUnsigned(value);
    return this.fixed32(value >>> 0).fixed32(Math.floor(value / 2 ** 32));
  }

  bool(value: boolean): this {
    this.#frame[this.at++] = value ? 1 : 0;
    return this;
  }

  bytes(value: Uint8Array): this {
    this.uint32(value.length);
    this.#frame.set(value, this.at);
    this.at += value.length;
    return this;
  }

  string(value: string): this {
    const length = Buffer.byteLength(value);
    this.uint32(length);
    this.at += this.#frame.write(value, this.at, length);
    return this;
  }

  fork(): this {
    return this.uint32(this.#lengths[this.#forks++] as number);
  }

  join(): this {
    return this;
  }

  #varint(value: number): void {
    assertUnsigned(value);
    let rest = value;
    for (; rest >= 2 ** 31; rest = Math.floor(rest / 0x80)) this.#frame[this.at++] = (rest & 0x7f) | 0x80;
    for (; rest >= 0x80; rest >>= 7) this.#frame[this.at++] = (rest & 0x7f) | 0x80;
    this.#frame[this.at++] = rest;
  }
}

function assertUnsigned(value: number): void {
  assert(
    Number.isSafeInteger(value) && value >= 0,
    'numbers on the wire must be nonnegative integers below 2^53',
  );
}
