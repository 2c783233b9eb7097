/**
 * A key's token is its position on the ring 0..2^64, which is divided into Q equal partitions (Dynamo, DeCandia et al. 2007,
 * section 4.2 and strategy 3 in section 6.2).
 */

import { assert } from '../assert.ts';
import { type PartitionId, partitionId } from '../identity.ts';
import { placingPart } from './record-key.ts';

/** Two unsigned 32-bit halves, because a number can't hold 64 bits and a bigint is slow. */
export interface Token {
  readonly high: number;
  readonly low: number;
}

/**
 * xxh64 with seed 0, from `loadHash64`. It is injected because core imports no packages. All nodes and all clients that route keys
 * must use the same function for the lifetime of the data.
 */
export type Hash64 = (bytes: Uint8Array) => Token;

/** A partition number takes 16 bits on disk and on the wire. */
export const partitionCountMax = 65_536;

/**
 * Returns the token of a record key. Stored data and clients depend on it, so it must never change. All keys in a group share a
 * token. Merkle trees hash the whole record key instead, so that a group doesn't collapse into one leaf.
 */
export function tokenOf(hash: Hash64, recordKey: Uint8Array): Token {
  return hash(placingPart(recordKey));
}

export function compareTokens(a: Token, b: Token): number {
  return a.high !== b.high ? a.high - b.high : a.low - b.low;
}

/** Formats a token as 16 lowercase hex digits. */
export function tokenText(token: Token): string {
  return token.high.toString(16).padStart(8, '0') + token.low.toString(16).padStart(8, '0');
}

export function isPartitionCount(count: number): boolean {
  return Number.isInteger(count) && count >= 1 && count <= partitionCountMax && (count & (count - 1)) === 0;
}

/** Returns the number of high token bits that select the partition, from 0 to 16. */
export function partitionBits(partitionCount: number): number {
  assert(
    isPartitionCount(partitionCount),
    `partition count ${partitionCount} is not a power of two from 1 to 65536`,
  );
  return 31 - Math.clz32(partitionCount);
}

export function partitionOf(token: Token, partitionCount: number): PartitionId {
  assert(
    isPartitionCount(partitionCount),
    `partition count ${partitionCount} is not a power of two from 1 to 65536`,
  );
  // In JavaScript, a shift by 32 does nothing, so a ring with a single partition needs a special case.
  return partitionId(partitionCount === 1 ? 0 : token.high >>> (Math.clz32(partitionCount) + 1));
}
