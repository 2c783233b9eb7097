/**
 * Encodes CRDT states inside a record. Dots and actors refer to entries of the record's vector clock, which covers all of them.
 * Lists are sorted and numbers have one form, so equal states have equal bytes. The format must not change.
 */

import { type ByteReader, type ByteSink, MalformedError } from '../binary.ts';
import { counterMax } from '../causality/clock-codec.ts';
import {
  type Actor,
  compareActors,
  compareDots,
  counterOf,
  type Dot,
  isClosed,
  type VectorClock,
} from '../causality/clocks.ts';
import { lowerBound } from '../sorted-search.ts';

/** The maximum length of an encoded integer, which is enough for any total that a counter can reach. */
const naturalBytesMax = 19;

export class StateWriter {
  readonly #sink: ByteSink;
  readonly #clock: VectorClock;

  constructor(sink: ByteSink, clock: VectorClock) {
    this.#sink = sink;
    this.#clock = clock;
  }

  varint(value: number): void {
    this.#sink.varint(value);
  }

  u32(value: number): void {
    this.#sink.u32(value);
  }

  part(bytes: Uint8Array, from: number, length: number): void {
    this.#sink.part(bytes, from, length);
  }

  /** Writes length-prefixed bytes. */
  bytes(bytes: Uint8Array): void {
    this.#sink.varint(bytes.length);
    this.#sink.raw(bytes);
  }

  /** Writes a nonnegative integer of any size, with seven bits per byte. */
  natural(value: bigint): void {
    if (value <= Number.MAX_SAFE_INTEGER) {
      this.#sink.varint(Number(value));
      return;
    }
    let rest = value;
    while (rest >= 0x80n) {
      this.#sink.u8(Number(rest & 0x7fn) | 0x80);
      rest >>= 7n;
    }
    this.#sink.u8(Number(rest));
  }

  /** Writes a signed integer in zigzag encoding. */
  integer(value: bigint): void {
    this.natural(value < 0n ? -2n * value - 1n : 2n * value);
  }

  /** Asserts that the clock covers the actor's writes up to `counter` (I1). */
  actor(actor: Actor, counter = 0): void {
    const index = lowerBound<Actor>(this.#clock, actor, compareActors);
    const entry = this.#clock[index];
    const isOfActor = entry?.replica === actor.replica && (entry.epoch === actor.epoch || isClosed(entry));
    if (!isOfActor || entry.counter < counter)
      throw new Error('assertion failed: the record clock covers every dot of its state (I1)');
    this.#sink.varint(index);
    if (isClosed(entry)) this.#sink.varint(actor.epoch);
  }

  dot(dot: Dot): void {
    this.actor(dot, dot.counter);
    this.#sink.varint(dot.counter);
  }
}

/** A state has more items than its reader accepts. */
export class TooManyItemsError extends MalformedError {}

/** All methods throw MalformedError for invalid input. */
export class StateReader {
  readonly #reader: ByteReader;
  readonly #clock: VectorClock;
  #itemsLeft: number;

  /** `itemsMax` limits the items of all lists together: lifetimes, fields, names, members, dots and counter rows. */
  constructor(reader: ByteReader, clock: VectorClock, itemsMax: number = 2 ** 30 - 1) {
    this.#itemsLeft = itemsMax;
    this.#reader = reader;
    this.#clock = clock;
  }

  varint(): number {
    return this.#reader.varint();
  }

  u32(): number {
    return this.#reader.u32();
  }

  get source(): Uint8Array {
    return this.#reader.source;
  }

  /** Skips `length` bytes and returns their offset in `source`. */
  skip(length: number): number {
    return this.#reader.skip(length);
  }

  /** Returns a view of the record's bytes, without copying them. */
  bytes(): Uint8Array {
    return this.#reader.view(this.#reader.varint());
  }

  natural(): bigint {
    const first = this.#reader.u8();
    if (first < 0x80) return BigInt(first);
    let value = BigInt(first & 0x7f);
    for (let length = 2; length <= naturalBytesMax; length++) {
      const byte = this.#reader.u8();
      value |= BigInt(byte & 0x7f) << BigInt(7 * (length - 1));
      if (byte >= 0x80) continue;
      if (byte === 0) throw this.malformed('integer is not minimally encoded');
      return value;
    }
    throw this.malformed('integer is too long');
  }

  integer(): bigint {
    const value = this.natural();
    return value % 2n === 0n ? value / 2n : -(value + 1n) / 2n;
  }

  actor(): Actor {
    const known = this.#clock[this.#reader.varint()];
    if (known === undefined) throw this.malformed('actor is not covered by the vector clock');
    if (!isClosed(known)) return known;
    const epoch = this.#reader.varint();
    if (epoch === 0 || epoch > known.epoch) throw this.malformed('actor is not covered by the vector clock');
    return { replica: known.replica, epoch };
  }

  /** Reads the counter part of a dot. The caller has already read the dot's actor. */
  counter(actor: Actor): number {
    const counter = this.#reader.varint();
    if (counter === 0 || counter > counterMax || counter > counterOf(this.#clock, actor))
      throw this.malformed('dot is not covered by the vector clock');
    return counter;
  }

  dot(): Dot {
    const actor = this.actor();
    return { replica: actor.replica, epoch: actor.epoch, counter: this.counter(actor) };
  }

  /** Reads the length of a list. */
  count(): number {
    const count = this.#reader.varint();
    if (count > this.#reader.remaining) throw this.malformed('list is longer than the state');
    this.#itemsLeft -= count;
    if (this.#itemsLeft < 0) throw new TooManyItemsError('state has too many items');
    return count;
  }

  /** Reads a list whose items must be strictly ascending. */
  list<Item>(compare: (a: Item, b: Item) => number, read: () => Item): readonly Item[] {
    const items: Item[] = [];
    for (let left = this.count(); left > 0; left--) {
      const item = read();
      const before = items.at(-1);
      if (before !== undefined && compare(before, item) >= 0) throw this.malformed('state out of order');
      items.push(item);
    }
    return items;
  }

  /** Reads the entries of a dot store. `read` reads the data after each dot. */
  dots<Entry extends Dot>(read: (dot: Dot) => Entry): readonly Entry[] {
    return this.list(compareDots, () => read(this.dot()));
  }

  malformed(problem: string): MalformedError {
    return new MalformedError(problem);
  }
}
