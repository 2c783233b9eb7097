/**
 * Persists the Merkle trees of idle partitions, so that startup doesn't have to read every record. The engine key is 0x04 and the
 * partition (2 bytes, big-endian). The value is a format byte, an 8-byte digest of the rules that assign records to trees, and the
 * number of trees. The trees follow, each encoded as a bitmap of its nonempty leaves and then the hashes of those leaves.
 *
 * A stored tree is never stale, even after a crash or power loss, provided that the caller follows two rules. First, before calling
 * `put`, make sure that every write included in the trees is either durable or already queued with `sync`. Second, call `remove`
 * before queuing the next write to the partition. The removal is synced, so it is durable before any later write is.
 */

import { type PartitionId, partitionId } from '../../core/identity.ts';
import { leavesPerPartition, PartitionTree, treeHashBytes } from '../../core/merkle-tree.ts';
import { removeRange } from '../remove-range.ts';
import { openValue, sealValue } from '../value-envelope.ts';
import type { SharedStorage } from './store-dependencies.ts';

/** The stored trees of one partition, in ascending order of owner class. */
export interface StoredTrees {
  readonly partition: PartitionId;
  /** `undefined` if the entry is corrupt, is in another format, or used different rules to assign records to trees. */
  readonly trees: readonly PartitionTree[] | undefined;
}

const prefix = 0x04;
/** Increment this when the layout of the value or the way that hashes are computed changes. */
const format = 1;
const bitmapBytes = leavesPerPartition / 8;
const rulesBytes = 8;
const headerBytes = 1 + rulesBytes + 2;
const allTrees = { from: Uint8Array.of(prefix), to: Uint8Array.of(prefix + 1) };

export class TreeStore {
  readonly #deps: SharedStorage;

  constructor(deps: SharedStorage) {
    this.#deps = deps;
  }

  /** Yields all stored entries. Trees are omitted if their stored 8-byte digest doesn't match `rules`. Throws EngineError. */
  async *entries(rules: Uint8Array): AsyncIterable<StoredTrees> {
    for await (const [key, value] of this.#deps.engine.entries(allTrees)) {
      const partition = partitionId(((key[1] as number) << 8) | (key[2] as number));
      const payload = openValue(this.#deps.crc32, key, value);
      yield { partition, trees: payload === undefined ? undefined : decodeTrees(payload, rules) };
    }
  }

  /**
   * Durably stores a partition's trees. The write is synced, because sharing an fsync now is cheaper than flushing an unsynced
   * write later. Rejects with EngineError.
   */
  put(partition: PartitionId, trees: readonly PartitionTree[], rules: Uint8Array): Promise<void> {
    const key = engineKeyOf(partition);
    const value = sealValue(this.#deps.crc32, key, encodeTrees(trees, rules));
    return this.#deps.commit.write({ kind: 'put', key, value }, { sync: true });
  }

  /** Durably removes a partition's trees. Rejects with EngineError. */
  remove(partition: PartitionId): Promise<void> {
    return this.#deps.commit.write({ kind: 'delete', key: engineKeyOf(partition) }, { sync: true });
  }

  /** Durably removes the trees of every partition. Rejects with EngineError. */
  async removeAll(): Promise<void> {
    await removeRange(this.#deps, allTrees);
    await this.flush();
  }

  /** Makes all previously queued writes durable. Rejects with EngineError. */
  flush(): Promise<void> {
    return this.#deps.commit.flush();
  }
}

function engineKeyOf(partition: PartitionId): Uint8Array {
  return Uint8Array.of(prefix, partition >> 8, partition & 0xff);
}

function encodeTrees(trees: readonly PartitionTree[], rules: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(
    headerBytes + trees.length * (bitmapBytes + leavesPerPartition * treeHashBytes),
  );
  const view = new DataView(bytes.buffer);
  bytes[0] = format;
  bytes.set(rules, 1);
  view.setUint16(1 + rulesBytes, trees.length);
  let at = headerBytes;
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

/** Returns `undefined` unless the trees are encoded in the current format and were built under `rules`. */
function decodeTrees(bytes: Uint8Array, rules: Uint8Array): PartitionTree[] | undefined {
  if (bytes.length < headerBytes || bytes[0] !== format) return undefined;
  for (let i = 0; i < rulesBytes; i++) if (bytes[1 + i] !== rules[i]) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const trees: PartitionTree[] = [];
  let at = headerBytes;
  for (let left = view.getUint16(1 + rulesBytes); left > 0; left--) {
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
