/**
 * Persists the Merkle trees of idle partitions, so that startup doesn't have to read every record. The engine key is 0x04 and the
 * partition (2 bytes, big-endian). The value is a format byte, a list of the buckets that have records in the partition, and the
 * number of trees. The trees follow, each encoded as a bitmap of its nonempty leaves and then the hashes of those leaves.
 *
 * A stored tree is never stale, even after a crash or power loss, provided that the caller follows two rules. First, before calling
 * `put`, make sure that every write included in the trees is either durable or already queued with `sync`. Second, call `remove`
 * before queuing the next write to the partition. The removal is synced, so it is durable before any later write is.
 */

import { ByteReader, MalformedError, ScratchWriter } from '../../core/binary.ts';
import { type PartitionId, partitionId } from '../../core/identity.ts';
import { leavesPerPartition, PartitionTree, treeHashBytes } from '../../core/merkle-tree.ts';
import { openValue, sealValue } from '../value-envelope.ts';
import type { SharedStorage } from './store-dependencies.ts';

/** A bucket that has records in a partition. */
export interface CountedBucket {
  readonly name: string;
  /** The owner class of the tree that includes the records, or `undefined` if no tree does. */
  readonly ownerClass: number | undefined;
  readonly records: number;
}

/** The stored trees of one partition, in ascending order of owner class. */
export interface StoredTrees {
  readonly partition: PartitionId;
  /** `undefined` if the entry is corrupt or in an unknown format. */
  readonly trees?: readonly PartitionTree[] | undefined;
  /** Only the owner classes of these buckets have a stored tree. */
  readonly buckets?: readonly CountedBucket[];
}

const prefix = 0x04;
/** Increment this when the layout of the value or the way that hashes are computed changes. */
const format = 2;
const bitmapBytes = leavesPerPartition / 8;
const scratch = new ScratchWriter();
const allTrees = { from: Uint8Array.of(prefix), to: Uint8Array.of(prefix + 1) };

export class TreeStore {
  readonly #deps: SharedStorage;

  constructor(deps: SharedStorage) {
    this.#deps = deps;
  }

  /** Yields all stored entries. Throws EngineError. */
  async *entries(): AsyncIterable<StoredTrees> {
    for await (const [key, value] of this.#deps.engine.entries(allTrees)) {
      const partition = partitionId(((key[1] as number) << 8) | (key[2] as number));
      const payload = openValue(this.#deps.crc32, key, value);
      yield { partition, ...(payload && decodeEntry(payload)) };
    }
  }

  /**
   * Durably stores a partition's trees. The write is synced, because sharing an fsync now is cheaper than flushing an unsynced
   * write later. Rejects with EngineError.
   */
  put(
    partition: PartitionId,
    trees: readonly PartitionTree[],
    buckets: readonly CountedBucket[],
  ): Promise<void> {
    const key = engineKeyOf(partition);
    const value = sealValue(
      this.#deps.crc32,
      key,
      Buffer.concat([encodeBuckets(buckets), encodeTrees(trees)]),
    );
    return this.#deps.commit.write({ kind: 'put', key, value }, { sync: true });
  }

  /** Durably removes a partition's trees. Rejects with EngineError. */
  remove(partition: PartitionId): Promise<void> {
    return this.#deps.commit.write({ kind: 'delete', key: engineKeyOf(partition) }, { sync: true });
  }

  /** Makes all previously queued writes durable. Rejects with EngineError. */
  flush(): Promise<void> {
    return this.#deps.commit.flush();
  }
}

function engineKeyOf(partition: PartitionId): Uint8Array {
  return Uint8Array.of(prefix, partition >> 8, partition & 0xff);
}

/** The result is valid until the next call. */
function encodeBuckets(buckets: readonly CountedBucket[]): Uint8Array {
  scratch.clear();
  scratch.u8(format);
  scratch.varint(buckets.length);
  for (const { name, ownerClass = 0, records } of buckets) {
    scratch.u8(name.length);
    scratch.raw(Buffer.from(name, 'latin1'));
    scratch.varint(ownerClass);
    scratch.varint(records);
  }
  return scratch.written;
}

function encodeTrees(trees: readonly PartitionTree[]): Uint8Array {
  const bytes = new Uint8Array(2 + trees.length * (bitmapBytes + leavesPerPartition * treeHashBytes));
  const view = new DataView(bytes.buffer);
  view.setUint16(0, trees.length);
  let at = 2;
  for (const tree of trees) {
    const bitmapAt = at;
    at += bitmapBytes;
    for (let leaf = 0; leaf < leavesPerPartition; leaf++) {
      const { high, low } = tree.leaf(leaf);
      if (high === 0 && low === 0) continue;
      const byte = bitmapAt + (leaf >> 3);
      bytes[byte] = (bytes[byte] as number) | (1 << (leaf & 7));
      view.setUint32(at, high);
      view.setUint32(at + 4, low);
      at += treeHashBytes;
    }
  }
  return bytes.subarray(0, at);
}

function decodeEntry(bytes: Uint8Array): Omit<StoredTrees, 'partition'> {
  const reader = new ByteReader(bytes);
  try {
    if (reader.u8() !== format) return {};
    const buckets: CountedBucket[] = [];
    for (let left = reader.varint(); left > 0; left--) {
      const name = String.fromCharCode(...reader.view(reader.u8()));
      buckets.push({ name, ownerClass: reader.varint() || undefined, records: reader.varint() });
    }
    return { buckets, trees: decodeTrees(reader.view(reader.remaining)) };
  } catch (error) {
    if (error instanceof MalformedError) return {};
    throw error;
  }
}

function decodeTrees(bytes: Uint8Array): PartitionTree[] | undefined {
  if (bytes.length < 2) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const trees: PartitionTree[] = [];
  let at = 2;
  for (let left = view.getUint16(0); left > 0; left--) {
    const bitmapAt = at;
    at += bitmapBytes;
    if (at > bytes.length) return undefined;
    const tree = new PartitionTree();
    for (let leaf = 0; leaf < leavesPerPartition; leaf++) {
      if ((((bytes[bitmapAt + (leaf >> 3)] as number) >> (leaf & 7)) & 1) === 0) continue;
      if (at + treeHashBytes > bytes.length) return undefined;
      tree.toggle(leaf, { high: view.getUint32(at), low: view.getUint32(at + 4) });
      at += treeHashBytes;
    }
    trees.push(tree);
  }
  return at === bytes.length ? trees : undefined;
}
