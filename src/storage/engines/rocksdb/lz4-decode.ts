/** Decompresses a block of a table, which is its original length as a varint, followed by LZ4 sequences. See the LZ4 Block Format Description. */

import { Reader } from './leveldb-log.ts';

/** LZ4 can't compress better than this. */
const ratioMax = 255;
const matchBytesMin = 4;

/** Returns the block and the offset at which its input ends, or `undefined` if the input is malformed. */
export function lz4Decode(input: Uint8Array): { readonly block: Buffer; readonly end: number } | undefined {
  const header = new Reader(input);
  const length = header.varint();
  if (length === undefined || length > ratioMax * input.length) return undefined;
  const block = Buffer.allocUnsafe(length);
  let at = header.position;
  const extended = (nibble: number): number => {
    let count = nibble;
    for (let more = nibble === 15; more; more = input[at++] === 255) count += input[at] ?? 0;
    return count;
  };
  for (let filled = 0; at < input.length; ) {
    const token = input[at++] as number;
    const literals = extended(token >> 4);
    if (at + literals > input.length || filled + literals > length) break;
    block.set(input.subarray(at, at + literals), filled);
    at += literals;
    filled += literals;
    if (filled === length) return { block, end: at };
    const distance = (input[at++] ?? 0) | ((input[at++] ?? 0) << 8);
    const end = filled + matchBytesMin + extended(token & 15);
    if (distance === 0 || distance > filled || end > length) break;
    for (; filled < end; filled++) block[filled] = block[filled - distance] as number;
  }
  return undefined;
}
