/**
 * The ring of virtual nodes (Karger et al. 1997; Dynamo section 4.2). Each member has many tokens, so its share of the ring is
 * roughly proportional to its weight, and adding or removing a member affects all the other members about evenly.
 */

import { assert } from '../assert.ts';
import { type LayoutMember, ringNameOf } from './layout.ts';
import type { Hash64 } from './token.ts';

/** Must be the same on all nodes and must not change during a cluster's lifetime. */
export const virtualNodesPerWeight = 160;

/** The virtual nodes, sorted by token. `memberIndex` holds indexes into the members that the ring was built from. */
export interface Ring {
  readonly size: number;
  /** The high 32 bits of each token. */
  readonly high: Uint32Array;
  readonly memberIndex: Uint16Array;
}

export function virtualNodeCount(weight: number): number {
  return Math.max(1, Math.round(virtualNodesPerWeight * weight));
}

/**
 * Returns the hash input for a virtual node: the ASCII ring name, a zero byte and the index as a big-endian u32. Placement depends
 * on these bytes, so they must never change.
 */
export function virtualNodeName(ringName: string, index: number): Uint8Array {
  const name = new Uint8Array(ringName.length + 5);
  for (let i = 0; i < ringName.length; i++) {
    const character = ringName.charCodeAt(i);
    assert(character > 0 && character < 128, 'a ring name is ASCII');
    name[i] = character;
  }
  writeIndex(name, index);
  return name;
}

/** `members` must be sorted by ring name, because member order breaks ties between equal tokens. */
export function buildRing(members: readonly LayoutMember[], hash: Hash64): Ring {
  let size = 0;
  for (const member of members) size += virtualNodeCount(member.weight);
  const high = new Uint32Array(size);
  const low = new Uint32Array(size);
  const memberIndex = new Uint16Array(size);
  let next = 0;
  for (const [index, member] of members.entries()) {
    const name = virtualNodeName(ringNameOf(member), 0);
    const count = virtualNodeCount(member.weight);
    for (let i = 0; i < count; i++) {
      writeIndex(name, i);
      const token = hash(name);
      high[next] = token.high;
      low[next] = token.low;
      memberIndex[next] = index;
      next++;
    }
  }
  const order = orderByToken(high, low);
  return {
    size,
    high: permuted(high, order, new Uint32Array(size)),
    memberIndex: permuted(memberIndex, order, new Uint16Array(size)),
  };
}

/** Returns the position of the first virtual node at or after `startHigh`, wrapping around to 0. */
export function firstAtOrAfter(ring: Ring, startHigh: number): number {
  let from = 0;
  let to = ring.size;
  while (from < to) {
    const middle = (from + to) >>> 1;
    if ((ring.high[middle] as number) < startHigh) from = middle + 1;
    else to = middle;
  }
  return from === ring.size ? 0 : from;
}

function writeIndex(name: Uint8Array, index: number): void {
  const end = name.length;
  name[end - 4] = index >>> 24;
  name[end - 3] = index >>> 16;
  name[end - 2] = index >>> 8;
  name[end - 1] = index;
}

/** For rings smaller than this, the radix sort is faster with 8-bit digits than with 16-bit digits. */
const smallRing = 16_384;

/**
 * Returns the positions, stably sorted by token. For 160,000 virtual nodes, this LSD radix sort takes a few milliseconds, whereas a
 * comparison sort takes 100 ms.
 */
function orderByToken(high: Uint32Array, low: Uint32Array): Uint32Array {
  const digitBits = high.length < smallRing ? 8 : 16;
  const digits = 2 ** digitBits;
  let order = new Uint32Array(high.length);
  for (let i = 0; i < order.length; i++) order[i] = i;
  let scratch = new Uint32Array(high.length);
  const starts = new Uint32Array(digits + 1);
  for (const half of [low, high]) {
    for (let shift = 0; shift < 32; shift += digitBits) {
      starts.fill(0);
      for (let i = 0; i < half.length; i++) {
        const digit = ((half[i] as number) >>> shift) & (digits - 1);
        starts[digit + 1] = (starts[digit + 1] as number) + 1;
      }
      for (let digit = 0; digit < digits; digit++) {
        starts[digit + 1] = (starts[digit + 1] as number) + (starts[digit] as number);
      }
      for (let i = 0; i < order.length; i++) {
        const position = order[i] as number;
        const digit = ((half[position] as number) >>> shift) & (digits - 1);
        const slot = starts[digit] as number;
        scratch[slot] = position;
        starts[digit] = slot + 1;
      }
      [order, scratch] = [scratch, order];
    }
  }
  return order;
}

function permuted<A extends Uint16Array | Uint32Array>(values: A, order: Uint32Array, into: A): A {
  for (let i = 0; i < order.length; i++) into[i] = values[order[i] as number] as number;
  return into;
}
