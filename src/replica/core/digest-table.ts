/**
 * Maps a 64-bit hash of a key to the 64-bit digest of its record, in 16 bytes per key outside the JavaScript heap. The table is a
 * set-associative cache: it may drop any entry, so a missing entry says nothing about the key.
 *
 * The table is divided into segments that double independently, so it starts small and never pauses for long.
 */

import type { Token } from '../../core/layout/token.ts';

/** An entry consists of the two halves of the key's hash and the two halves of the digest. */
const entryWords = 4;
const entryBytes = 4 * entryWords;
const setWords = 8 * entryWords;
const setBytes = 4 * setWords;
const segmentBytesMax = 2 ** 20;
/** Up to this size, a segment is copied when it grows. */
const copiedBytesMax = 16 * 1024;
/** Beyond this load, most new entries would replace another one. */
const fullShare = 0.9;

interface Segment {
  words: Uint32Array;
  size: number;
}

export class DigestTable {
  readonly #segments: readonly Segment[];
  readonly #segmentBytes: number;
  #bytesMax: number;
  #bytes = 0;
  #size = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#segmentBytes = Math.min(segmentBytesMax, 2 ** Math.floor(Math.log2(Math.max(setBytes, bytesMax))));
    const length = Math.max(1, Math.floor(bytesMax / this.#segmentBytes));
    this.#segments = Array.from({ length }, () => ({ words: noWords, size: 0 }));
  }

  get size(): number {
    return this.#size;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** True if the table holds about as many entries as it can. */
  get isFull(): boolean {
    const doublingBytes = Math.max(setBytes, this.#bytes / this.#segments.length);
    const isGrown = this.#bytes + doublingBytes > this.#bytesMax;
    return isGrown && this.#size * entryBytes >= fullShare * this.#bytes;
  }

  get(key: Token): Token | undefined {
    const { words } = this.#segmentOf(key);
    const at = find(words, key.high, markedLow(key));
    return at < 0 ? undefined : { high: words[at + 2] as number, low: words[at + 3] as number };
  }

  set(key: Token, digest: Token): void {
    const segment = this.#segmentOf(key);
    const low = markedLow(key);
    let at = find(segment.words, key.high, low);
    if (at < 0) at = this.#claim(segment, low);
    if (at < 0) return;
    const { words } = segment;
    words[at] = key.high;
    words[at + 1] = low;
    words[at + 2] = digest.high;
    words[at + 3] = digest.low;
  }

  delete(key: Token): void {
    const segment = this.#segmentOf(key);
    const at = find(segment.words, key.high, markedLow(key));
    if (at < 0) return;
    segment.words[at + 1] = 0;
    segment.size--;
    this.#size--;
  }

  /** Changes the limit, and drops whole segments until the rest fit. The table never grows beyond its first limit. */
  resize(bytesMax: number): void {
    this.#bytesMax = bytesMax;
    for (const segment of this.#segments) {
      if (this.#bytes <= bytesMax) return;
      this.#bytes -= segment.words.byteLength;
      this.#size -= segment.size;
      segment.words = noWords;
      segment.size = 0;
    }
  }

  #segmentOf({ high }: Token): Segment {
    return this.#segments[high % this.#segments.length] as Segment;
  }

  /** Returns the position for a new entry, or -1 if the segment has no memory. */
  #claim(segment: Segment, low: number): number {
    let at = findFree(segment.words, low);
    while (at < 0 && this.#grow(segment)) at = findFree(segment.words, low);
    if (at < 0)
      return segment.words.length === 0 ? -1 : setOf(segment.words, low) + (low >>> 29) * entryWords;
    segment.size++;
    this.#size++;
    return at;
  }

  /** Splits each set in two. Returns false if the segment may not grow. */
  #grow(segment: Segment): boolean {
    const before = segment.words;
    const bytes = Math.max(setBytes, 2 * before.byteLength);
    if (bytes > this.#segmentBytes || this.#bytes + bytes - before.byteLength > this.#bytesMax) return false;
    const words = this.#enlarged(before, bytes);
    for (let at = 0; at < before.length; at += entryWords) {
      const low = words[at + 1] as number;
      const to = setOf(words, low) + (at % setWords);
      if (low === 0 || to === at) continue;
      for (let word = 0; word < entryWords; word++) words[to + word] = words[at + word] as number;
      words[at + 1] = 0;
    }
    this.#bytes += bytes - before.byteLength;
    segment.words = words;
    return true;
  }

  /**
   * Returns a longer array that starts with `words`. A large segment reserves its final size and then grows in place, because the
   * outgrown arrays would take as much memory as the table. The system commits a reserved page only when it is first written.
   */
  #enlarged(words: Uint32Array, bytes: number): Uint32Array {
    if (bytes <= words.buffer.byteLength) return new Uint32Array(words.buffer, 0, bytes / 4);
    // See `FlatMapOptions.isLongLived` for why this memory is shared.
    const buffer =
      bytes > copiedBytesMax ? new SharedArrayBuffer(this.#segmentBytes) : new ArrayBuffer(bytes);
    const longer = new Uint32Array(buffer, 0, bytes / 4);
    longer.set(words);
    return longer;
  }
}

const noWords = new Uint32Array(0);

/** A low half of 0 marks a free entry. */
function markedLow({ low }: Token): number {
  return low || 1;
}

function setOf(words: Uint32Array, low: number): number {
  return (low * setWords) & (words.length - 1);
}

function find(words: Uint32Array, high: number, low: number): number {
  if (words.length === 0) return -1;
  const set = setOf(words, low);
  for (let at = set; at < set + setWords; at += entryWords)
    if (words[at + 1] === low && words[at] === high) return at;
  return -1;
}

function findFree(words: Uint32Array, low: number): number {
  if (words.length === 0) return -1;
  const set = setOf(words, low);
  for (let at = set; at < set + setWords; at += entryWords) if (words[at + 1] === 0) return at;
  return -1;
}
