/**
 * The Merkle trees that let two replicas find differences without transferring data (Merkle 1987; Dynamo, DeCandia et al. 2007,
 * section 4.7). Each partition is split into 64 leaves by the next bits of the key's token, and each leaf is a 64-bit hash.
 *
 * - Each key contributes one element: a hash of the key's token and its record's digest. A leaf is the XOR of its elements, so
 *   it is independent of write order. An update takes two XORs: one removes the old element and one adds the new.
 * - A parent is the XOR of its children. The levels are leaves, partitions, groups of 64 partitions, and the root.
 * - Two nodes compare the partitions that both replicate. They list them in the same order, so an index identifies a group.
 *
 * The hash detects accidents, not attacks: anyone who can choose records can construct a collision. Hashes are sent to peers and
 * stored on disk, so changing how they're computed requires new protocol and storage format versions.
 */

import { assert } from './assert.ts';
import type { PartitionId } from './identity.ts';
import type { Token } from './layout/token.ts';

/** With 4,096 partitions and a million keys, a leaf covers about four keys. */
export const leavesPerPartition = 64;
/** The number of shared partitions under each tree node at level 1. */
export const partitionsPerGroup = 64;
/** The size of a hash on the wire and on disk, where it is big-endian. */
export const treeHashBytes = 8;
/** The maximum number of tree nodes whose child hashes can be fetched in one request. */
export const treeParentsMax = 1_024;

/** A level of the tree: 0 is the root, 1 holds groups of partitions, 2 holds partitions and 3 holds leaves. */
export type TreeLevel = 0 | 1 | 2 | 3;

/** A 64-bit hash as two unsigned 32-bit halves. */
export type TreeHash = Token;

/** The digest used for a record that fails its checksum, so that a corrupt replica never looks equal to an intact one. */
export const corruptDigest: TreeHash = { high: 0x64616d61, low: 0x67656421 };

/** The hash of a partition whose tree is still being built. An exchange skips such a partition. */
const unbuiltHash: TreeHash = { high: 0xffffffff, low: 0xffffffff };

/** Returns a key's leaf within its partition: the six token bits after those that select the partition. */
export function leafOf(token: Token, partitionCount: number): number {
  // There are at most 2^16 partitions, so these bits are always in the high half.
  return (token.high << (31 - Math.clz32(partitionCount))) >>> 26;
}

/** Returns a key's contribution to its leaf. */
export function elementHash(token: Token, digest: TreeHash): TreeHash {
  // Mix the inputs with Murmur3 rounds, in a different order for each half of the hash. The hash must be nonlinear, or two keys in
  // a leaf could swap records without changing the leaf.
  let high = round(0x9e3779b9, token.high);
  high = round(high, digest.low);
  high = round(high, token.low);
  high = round(high, digest.high);
  let low = round(0x85ebca6b, digest.high);
  low = round(low, token.low);
  low = round(low, digest.low);
  low = round(low, token.high);
  return { high: finish(high), low: finish(low) };
}

function round(hash: number, word: number): number {
  const mixed = Math.imul(word, 0xcc9e2d51);
  const next = hash ^ Math.imul((mixed << 15) | (mixed >>> 17), 0x1b873593);
  return (Math.imul((next << 13) | (next >>> 19), 5) + 0xe6546b64) | 0;
}

function finish(hash: number): number {
  let mixed = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return (mixed ^ (mixed >>> 16)) >>> 0;
}

/** Each leaf takes two 32-bit words, the high word first. */
const wordsPerPartition = 2 * leavesPerPartition;

/**
 * The leaves of many partitions, stored contiguously. Consecutive writes rarely hit the same partition, so the cost of updating a
 * tree is dominated by CPU cache misses. With a separate object and array per partition, each update would touch twice as many
 * cache lines.
 */
export class TreeTable {
  readonly #leaves: Uint32Array;
  readonly #partitions: Uint32Array;

  /** Creates empty trees for `slots` partitions, numbered from 0. */
  constructor(slots: number) {
    this.#leaves = new Uint32Array(slots * wordsPerPartition);
    this.#partitions = new Uint32Array(slots * 2);
  }

  /** Adds an element to a leaf or removes it. With XOR, these are the same operation. */
  toggle(slot: number, leaf: number, element: TreeHash): void {
    const at = slot * wordsPerPartition + 2 * leaf;
    const leaves = this.#leaves;
    leaves[at] = (leaves[at] as number) ^ element.high;
    leaves[at + 1] = (leaves[at + 1] as number) ^ element.low;
    const partitions = this.#partitions;
    partitions[2 * slot] = (partitions[2 * slot] as number) ^ element.high;
    partitions[2 * slot + 1] = (partitions[2 * slot + 1] as number) ^ element.low;
  }

  leaf(slot: number, leaf: number): TreeHash {
    assert(leaf >= 0 && leaf < leavesPerPartition, 'leaf index out of range');
    const at = slot * wordsPerPartition + 2 * leaf;
    return { high: this.#leaves[at] as number, low: this.#leaves[at + 1] as number };
  }

  /** Copies `count` partitions from `otherSlot` of another table to `slot` of this one. */
  copy(slot: number, others: TreeTable, otherSlot: number, count: number): void {
    const leaves = others.#leaves.subarray(
      otherSlot * wordsPerPartition,
      (otherSlot + count) * wordsPerPartition,
    );
    this.#leaves.set(leaves, slot * wordsPerPartition);
    this.#partitions.set(others.#partitions.subarray(2 * otherSlot, 2 * (otherSlot + count)), 2 * slot);
  }

  /**
   * Returns the combined hash of the partitions. `slotOf` maps each partition to its slot, or to a negative number if it has none.
   */
  hashOfAll(partitions: readonly PartitionId[], slotOf: Int32Array): TreeHash {
    const hashes = this.#partitions;
    let [high, low] = [0, 0];
    // Avoid iterators and allocations. An exchange hashes thousands of partitions at once, and client requests wait until it's
    // done.
    for (let at = 0; at < partitions.length; at++) {
      const slot = slotOf[partitions[at] as number] ?? -1;
      if (slot < 0) continue;
      high ^= hashes[2 * slot] as number;
      low ^= hashes[2 * slot + 1] as number;
    }
    return { high: high >>> 0, low: low >>> 0 };
  }

  hash(slot: number): TreeHash {
    return { high: this.#partitions[2 * slot] as number, low: this.#partitions[2 * slot + 1] as number };
  }
}

/** The leaves of one partition, either in a shared table or standalone. `hash` is always the XOR of all leaves. */
export class PartitionTree {
  readonly #table: TreeTable;
  readonly #slot: number;

  constructor(table: TreeTable = new TreeTable(1), slot = 0) {
    this.#table = table;
    this.#slot = slot;
  }

  /** Adds an element to a leaf or removes it. */
  toggle(leaf: number, element: TreeHash): void {
    this.#table.toggle(this.#slot, leaf, element);
  }

  leaf(index: number): TreeHash {
    return this.#table.leaf(this.#slot, index);
  }

  get hash(): TreeHash {
    return this.#table.hash(this.#slot);
  }

  equals(other: PartitionTree): boolean {
    for (let leaf = 0; leaf < leavesPerPartition; leaf++) {
      const [own, its] = [this.leaf(leaf), other.leaf(leaf)];
      if (own.high !== its.high || own.low !== its.low) return false;
    }
    return true;
  }

  /** Overwrites this tree with the contents of `other`. */
  assign(other: PartitionTree): void {
    for (let leaf = 0; leaf < leavesPerPartition; leaf++) {
      const [own, its] = [this.leaf(leaf), other.leaf(leaf)];
      this.toggle(leaf, { high: own.high ^ its.high, low: own.low ^ its.low });
    }
  }
}

export interface PartitionTrees {
  /** Returns `undefined` for an empty partition. */
  of(partition: PartitionId): PartitionTree | undefined;
  hashOfAll(partitions: readonly PartitionId[]): TreeHash;
  /** If omitted, every tree is complete. */
  isUnbuilt?(partition: PartitionId): boolean;
}

export function groupCount(sharedCount: number): number {
  return Math.ceil(sharedCount / partitionsPerGroup);
}

/** Returns the partitions in a group. `shared` lists the partitions that both nodes replicate, in ascending order. */
export function partitionsOfGroup(shared: readonly PartitionId[], group: number): readonly PartitionId[] {
  return shared.slice(group * partitionsPerGroup, (group + 1) * partitionsPerGroup);
}

/**
 * Returns the concatenated 8-byte child hashes of each parent, or `undefined` if the request is invalid. `parents` is strictly
 * ascending. It holds group numbers at level 2 and partition numbers at level 3, and is empty at levels 0 and 1.
 */
export function treeHashes(
  trees: PartitionTrees,
  shared: readonly PartitionId[],
  level: TreeLevel,
  parents: readonly number[],
): Uint8Array | undefined {
  if (parents.length > treeParentsMax || !isAscending(parents)) return undefined;
  switch (level) {
    case 0: {
      if (parents.length > 0) return undefined;
      const hashes = new HashWriter(1);
      hashes.write(trees.hashOfAll(shared));
      return hashes.bytes;
    }
    case 1: {
      if (parents.length > 0) return undefined;
      const groups = groupCount(shared.length);
      const hashes = new HashWriter(groups);
      for (let group = 0; group < groups; group++) {
        hashes.write(trees.hashOfAll(partitionsOfGroup(shared, group)));
      }
      return hashes.bytes;
    }
    case 2: {
      const groups = groupCount(shared.length);
      if (parents.some((group) => !(Number.isInteger(group) && group >= 0 && group < groups)))
        return undefined;
      const children = parents.flatMap((group) => partitionsOfGroup(shared, group));
      const hashes = new HashWriter(children.length);
      for (const partition of children)
        hashes.write(trees.isUnbuilt?.(partition) ? unbuiltHash : (trees.of(partition)?.hash ?? nothing));
      return hashes.bytes;
    }
    case 3: {
      if (parents.some((partition) => !includesSorted(shared, partition))) return undefined;
      const hashes = new HashWriter(parents.length * leavesPerPartition);
      for (const partition of parents) {
        const tree = trees.of(partition as PartitionId);
        for (let leaf = 0; leaf < leavesPerPartition; leaf++) hashes.write(tree?.leaf(leaf) ?? nothing);
      }
      return hashes.bytes;
    }
  }
}

/** Returns this node's partition hashes, changed to match the peer's wherever either node's tree is still being built. */
export function skippingUnbuilt(own: Uint8Array, theirs: Uint8Array): Uint8Array {
  if (own.length !== theirs.length) return own;
  const hashes = own.slice();
  for (let at = 0; at < own.length; at += treeHashBytes) {
    const pair = [own.subarray(at, at + treeHashBytes), theirs.subarray(at, at + treeHashBytes)] as const;
    if (pair.some((hash) => hash.every((byte) => byte === 0xff))) hashes.set(pair[1], at);
  }
  return hashes;
}

/** The hash of the empty set. */
const nothing: TreeHash = { high: 0, low: 0 };

function isAscending(numbers: readonly number[]): boolean {
  for (let i = 1; i < numbers.length; i++) {
    if (!((numbers[i] as number) > (numbers[i - 1] as number))) return false;
  }
  return true;
}

function includesSorted(sorted: readonly number[], wanted: number): boolean {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((sorted[middle] as number) < wanted) low = middle + 1;
    else high = middle;
  }
  return sorted[low] === wanted;
}

class HashWriter {
  readonly bytes: Uint8Array;
  readonly #view: DataView;
  #at = 0;

  constructor(count: number) {
    this.bytes = new Uint8Array(count * treeHashBytes);
    this.#view = new DataView(this.bytes.buffer);
  }

  write(hash: TreeHash): void {
    this.#view.setUint32(this.#at, hash.high);
    this.#view.setUint32(this.#at + 4, hash.low);
    this.#at += treeHashBytes;
  }
}
