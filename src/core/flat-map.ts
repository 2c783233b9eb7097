/**
 * An insertion-ordered map that is stored outside the JavaScript heap. Each entry has a byte string as its
 * key, a fixed set of numeric fields, and a byte string as its value. Entries create no work for the garbage
 * collector, and use about a third as much memory as objects in a Map.
 *
 * Entries are appended to a queue of chunks, and `FlatIndex` finds them by hash. A lookup always compares the whole key, so a
 * collision can't return the wrong entry. Keys that the index has no room for go into an ordinary Map, whose hash V8 randomizes.
 *
 * An entry takes 16 bytes, plus 8 for each of its numbers, plus its key and its value, each rounded up to a multiple of 8. The
 * index adds 16 to 32 bytes. The space of a deleted entry is reclaimed when `oldest` passes the end of its chunk.
 */

import { copyBytes } from './byte-slab.ts';
import { FlatIndex, hashOfWords, noEntry } from './flat-index.ts';

export interface FlatMapOptions {
  /** The number of numeric fields in each entry. */
  readonly numbers: number;
  /**
   * The size of a full-grown chunk, which must not exceed `chunkBytesMax`. An entry that doesn't fit in such
   * a chunk gets a chunk of its own.
   */
  readonly chunkBytes: number;
  /** Converts bytes to a Map key. */
  readonly nameOf: (bytes: Uint8Array) => string;
  /**
   * Puts the full-grown chunks in shared memory, which V8 doesn't count toward its heap limit. Otherwise, a large map would trigger
   * full collections as it grows, and would distort the limit afterward. V8 is in no hurry to free such memory, so a map stops
   * using it once it has dropped a full-grown chunk.
   */
  readonly isLongLived?: boolean;
}

/** An entry's number consists of its chunk's ID and, in the low 13 bits, its offset in units of 8 bytes. A map can therefore hold 8 GiB. */
const offsetBits = 13;
const offsetMask = 2 ** offsetBits - 1;
export const chunkBytesMax: number = 8 * 2 ** offsetBits;
const chunkBytesMin = 512;
/** An upper bound on the size of a chunk's objects on the heap. */
const chunkObjectBytes = 640;
/** An upper bound on the size of an entry in the overflow Map, without its key. */
const overflowEntryBytes = 128;

// An entry consists of these four 32-bit words, the numbers, the key and the value.
const hashWord = 0;
const keyLengthWord = 1;
const valueLengthWord = 2;
const sizeWord = 3;
const headerBytes = 16;
/** A value length of -1 marks a deleted entry. */
const deleted = -1;

interface Chunk {
  readonly id: number;
  readonly bytes: Uint8Array;
  readonly words: Int32Array;
  readonly numbers: Float64Array;
  /** The offset after the last entry, or 0 once the chunk has been released. */
  end: number;
  next: Chunk | undefined;
}

/**
 * The key that is being looked up or added. It is padded with zeros so that it can be hashed and compared one
 * word at a time. All maps share this buffer.
 */
const sought = { bytes: new Uint8Array(0), words: new Int32Array(0), length: 0, wordCount: 0, hash: 0 };
/** The arrays that `sought` was built from. An operation looks up the same key several times. */
let soughtKey: Uint8Array | undefined;
let soughtSuffix: Uint8Array | undefined;

/** Returns the 32-bit hash under which a map finds `key` followed by `suffix`. */
export function hashOfKey(key: Uint8Array, suffix: Uint8Array | undefined): number {
  seek(key, suffix);
  return sought.hash;
}

function seek(key: Uint8Array, suffix: Uint8Array | undefined): void {
  if (key === soughtKey && suffix === soughtSuffix) return;
  soughtKey = key;
  soughtSuffix = suffix;
  const length = key.length + (suffix === undefined ? 0 : suffix.length);
  if (length + 4 > sought.bytes.length) {
    sought.words = new Int32Array(length + 1);
    sought.bytes = new Uint8Array(sought.words.buffer);
  }
  sought.words[length >> 2] = 0;
  sought.bytes.set(key);
  if (suffix !== undefined) sought.bytes.set(suffix, key.length);
  sought.length = length;
  sought.wordCount = (length + 3) >> 2;
  sought.hash = hashOfWords(sought.words, sought.wordCount, length);
}

function aligned(length: number): number {
  return (length + 7) & ~7;
}

function offsetOf(entry: number): number {
  return (entry & offsetMask) << 3;
}

/** Methods refer to an entry by its number, which is valid until the entry is deleted or moved. Keys must be immutable. */
export class FlatMap {
  readonly #options: FlatMapOptions;
  readonly #keyOffset: number;
  readonly #index = new FlatIndex(
    (entry) => this.#isSought(entry),
    (entry) => this.#addToOverflow(entry),
  );
  readonly #overflow = new Map<string, number>();
  /** The chunks by ID. No chunk has the ID 0, so no entry has the number `noEntry`. */
  readonly #chunks: (Chunk | undefined)[] = [undefined];
  readonly #freeIds: number[] = [];
  #first: Chunk | undefined;
  #last: Chunk | undefined;
  /** The last released chunk. Reusing it lets a full map accept new entries without allocating. */
  #spare: Chunk | undefined;
  /** All entries before this offset in the first chunk are deleted. */
  #firstOffset = 0;
  #size = 0;
  #bytes = 0;
  /** The number of full-grown chunks that were left to the garbage collector. */
  #droppedChunks = 0;

  constructor(options: FlatMapOptions) {
    this.#options = options;
    this.#keyOffset = headerBytes + 8 * options.numbers;
  }

  get size(): number {
    return this.#size;
  }

  /** The memory that the map holds, including unused and unreclaimed space. */
  get bytes(): number {
    return this.#bytes + this.#index.bytes;
  }

  /** The memory that the next chunk will add, which is 0 if a released chunk is waiting to be reused. */
  get nextChunkBytes(): number {
    return this.#spare === undefined ? aligned(this.#options.chunkBytes) + chunkObjectBytes : 0;
  }

  /** The memory that the index will add if it must grow for the next entry. */
  get nextIndexBytes(): number {
    return this.#index.isFull ? this.#index.bytes : 0;
  }

  /** Returns the entry whose key is `key` followed by `suffix`, or `noEntry`. */
  find(key: Uint8Array, suffix?: Uint8Array): number {
    if (this.#size === 0) return noEntry;
    seek(key, suffix);
    const entry = this.#index.find(sought.hash);
    if (entry !== noEntry || this.#overflow.size === 0) return entry;
    return this.#overflow.get(this.#options.nameOf(sought.bytes.subarray(0, sought.length))) ?? noEntry;
  }

  /**
   * Adds an entry for a key that isn't in the map. The caller must set the entry's numeric fields, which may
   * contain stale values.
   */
  add(key: Uint8Array, suffix: Uint8Array | undefined, value: Uint8Array | undefined): number {
    seek(key, suffix);
    const valueOffset = this.#keyOffset + aligned(sought.length);
    const valueLength = value === undefined ? 0 : value.length;
    const size = valueOffset + aligned(valueLength);
    const entry = this.#append(size);
    const { bytes, words } = this.#chunkOf(entry);
    const at = offsetOf(entry);
    words[(at >> 2) + hashWord] = sought.hash;
    words[(at >> 2) + keyLengthWord] = sought.length;
    words[(at >> 2) + valueLengthWord] = valueLength;
    words[(at >> 2) + sizeWord] = size;
    const keyAt = (at + this.#keyOffset) >> 2;
    for (let i = 0; i < sought.wordCount; i++) words[keyAt + i] = sought.words[i] as number;
    if (value !== undefined) bytes.set(value, at + valueOffset);
    this.#enter(entry);
    return entry;
  }

  delete(entry: number): void {
    if (!this.#index.delete(this.#word(entry, hashWord), entry)) {
      const key = this.#keyOf(entry);
      this.#overflow.delete(this.#options.nameOf(key));
      this.#bytes -= overflowEntryBytes + key.length;
    }
    this.#chunkOf(entry).words[(offsetOf(entry) >> 2) + valueLengthWord] = deleted;
    this.#size--;
  }

  /** Makes an entry the newest one, and returns its new number. */
  moveToEnd(entry: number): number {
    const size = this.#word(entry, sizeWord);
    const moved = this.#append(size);
    const at = offsetOf(entry);
    this.#chunkOf(moved).bytes.set(this.#chunkOf(entry).bytes.subarray(at, at + size), offsetOf(moved));
    this.delete(entry);
    this.#enter(moved);
    return moved;
  }

  /** Returns the oldest entry, or `noEntry` if the map is empty. Releases the chunks before that entry. */
  oldest(): number {
    for (let chunk = this.#first; chunk !== undefined; chunk = this.#first) {
      while (this.#firstOffset < chunk.end) {
        const entry = (chunk.id << offsetBits) | (this.#firstOffset >> 3);
        if (this.#word(entry, valueLengthWord) !== deleted) return entry;
        this.#firstOffset += this.#word(entry, sizeWord);
      }
      this.#releaseFirst(chunk);
    }
    return noEntry;
  }

  /** The space that the entry takes in its chunk. */
  bytesOf(entry: number): number {
    return this.#word(entry, sizeWord);
  }

  number(entry: number, index: number): number {
    return this.#chunkOf(entry).numbers[(entry & offsetMask) + headerBytes / 8 + index] as number;
  }

  setNumber(entry: number, index: number, value: number): void {
    this.#chunkOf(entry).numbers[(entry & offsetMask) + headerBytes / 8 + index] = value;
  }

  /** Returns a copy of the value in a shared slab (see `copyBytes`), because the entry's space will be reused. */
  value(entry: number): Uint8Array {
    const from = offsetOf(entry) + this.#valueOffset(entry);
    return copyBytes(this.#chunkOf(entry).bytes.subarray(from, from + this.#word(entry, valueLengthWord)));
  }

  /** Overwrites the value in place. Returns false, and changes nothing, if the entry has no room for it. */
  setValue(entry: number, value: Uint8Array): boolean {
    const valueOffset = this.#valueOffset(entry);
    if (valueOffset + value.length > this.#word(entry, sizeWord)) return false;
    const { bytes, words } = this.#chunkOf(entry);
    bytes.set(value, offsetOf(entry) + valueOffset);
    words[(offsetOf(entry) >> 2) + valueLengthWord] = value.length;
    return true;
  }

  #chunkOf(entry: number): Chunk {
    return this.#chunks[entry >> offsetBits] as Chunk;
  }

  #word(entry: number, word: number): number {
    return this.#chunkOf(entry).words[(offsetOf(entry) >> 2) + word] as number;
  }

  #keyOf(entry: number): Uint8Array {
    const from = offsetOf(entry) + this.#keyOffset;
    return this.#chunkOf(entry).bytes.subarray(from, from + this.#word(entry, keyLengthWord));
  }

  #valueOffset(entry: number): number {
    return this.#keyOffset + aligned(this.#word(entry, keyLengthWord));
  }

  #isSought(entry: number): boolean {
    const { words } = this.#chunkOf(entry);
    const at = offsetOf(entry);
    if (words[(at >> 2) + keyLengthWord] !== sought.length) return false;
    const keyAt = (at + this.#keyOffset) >> 2;
    for (let i = 0; i < sought.wordCount; i++) if (words[keyAt + i] !== sought.words[i]) return false;
    return true;
  }

  #enter(entry: number): void {
    this.#index.add(this.#word(entry, hashWord), entry);
    this.#size++;
  }

  #addToOverflow(entry: number): void {
    const key = this.#keyOf(entry);
    this.#overflow.set(this.#options.nameOf(key), entry);
    this.#bytes += overflowEntryBytes + key.length;
  }

  /** Reserves `size` bytes after the newest entry. */
  #append(size: number): number {
    const last = this.#last;
    const chunk = last !== undefined && last.end + size <= last.bytes.length ? last : this.#addChunk(size);
    const entry = (chunk.id << offsetBits) | (chunk.end >> 3);
    chunk.end += size;
    return entry;
  }

  #addChunk(size: number): Chunk {
    let spare = this.#spare;
    if (spare !== undefined && size <= spare.bytes.length) this.#spare = undefined;
    else spare = undefined;
    const { bytes, words, numbers } = spare ?? this.#allocate(size);
    const id = this.#freeIds.pop() ?? this.#chunks.length;
    const chunk: Chunk = { id, bytes, words, numbers, end: 0, next: undefined };
    this.#chunks[id] = chunk;
    if (this.#last === undefined) this.#first = chunk;
    else this.#last.next = chunk;
    this.#last = chunk;
    return chunk;
  }

  /** Chunks start small and grow with the map, because the simulator creates thousands of maps that stay nearly empty. */
  #allocate(size: number): Pick<Chunk, 'bytes' | 'words' | 'numbers'> {
    const usual = Math.min(Math.max(chunkBytesMin, this.#bytes), this.#options.chunkBytes);
    const isShared =
      this.#options.isLongLived === true && this.#droppedChunks === 0 && usual === chunkBytesMax;
    const buffer = new (isShared ? SharedArrayBuffer : ArrayBuffer)(Math.max(size, aligned(usual)));
    this.#bytes += buffer.byteLength + chunkObjectBytes;
    return {
      bytes: new Uint8Array(buffer),
      words: new Int32Array(buffer),
      numbers: new Float64Array(buffer),
    };
  }

  #releaseFirst(chunk: Chunk): void {
    this.#first = chunk.next;
    this.#firstOffset = 0;
    if (chunk === this.#last) this.#last = undefined;
    this.#chunks[chunk.id] = undefined;
    this.#freeIds.push(chunk.id);
    chunk.end = 0;
    chunk.next = undefined;
    const isReusable = chunk.bytes.length === aligned(this.#options.chunkBytes);
    if (isReusable && this.#spare === undefined) {
      this.#spare = chunk;
      return;
    }
    this.#bytes -= chunk.bytes.length + chunkObjectBytes;
    this.#droppedChunks += Number(isReusable);
  }
}
