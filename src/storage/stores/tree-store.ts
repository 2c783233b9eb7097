/**
 * The hashes of whole partitions at a time when they were quiet, so that a start does not have to read all records. Engine key:
 * 0x04, partition as two bytes big-endian. Value: a format byte, 8 bytes that name the rules by which records were sorted into
 * trees, the number of trees, and for each tree a bit for every leaf, followed by the hashes of the leaves that are not empty.
 *
 * A stored copy is never out of date, whatever a crash or a loss of power leaves. For that, the caller must keep two rules:
 *
 * - `put` is called only when everything that the trees count is on stable storage, or is synced earlier in the queue.
 * - `remove` is called before the first write to the partition is queued, and is synced. A later write cannot survive without it.
 */

import { type PartitionId, partitionId } from '../../core/identity.ts';
import { leavesPerPartition, PartitionTree, treeHashBytes } from '../../core/repair/merkle-tree.ts';
import type { StorageEngine } from '../engine.ts';
import type { GroupCommit } from '../engines/group-commit.ts';
import { type Crc32, openValue, sealValue } from '../value-envelope.ts';

export interface TreeStoreDependencies {
  readonly engine: StorageEngine;
  readonly crc32: Crc32;
  readonly commit: GroupCommit;
}

/** The stored trees of one partition: one for each replication, in ascending order. */
export interface StoredTrees {
  readonly partition: PartitionId;
  /** `undefined`: damaged, in another format, or made under other rules. */
  readonly trees: readonly PartitionTree[] | undefined;
}

const prefix = 0x04;
/** Increases when the layout of the value or the hashes themselves change. */
const format = 1;
const bitmapBytes = leavesPerPartition / 8;
const rulesBytes = 8;
const headerBytes = 1 + rulesBytes + 2;
const allTrees = { from: Uint8Array.of(prefix), to: Uint8Array.of(prefix + 1) };

export class TreeStore {
  readonly #deps: TreeStoreDependencies;

  constructor(deps: TreeStoreDependencies) {
    this.#deps = deps;
  }

  /** Everything that is stored. `rules`: 8 bytes. Trees that were stored under other rules are left out. Throws EngineError. */
  async *entries(rules: Uint8Array): AsyncIterable<StoredTrees> {
    for await (const [key, value] of this.#deps.engine.entries(allTrees)) {
      const partition = partitionId(((key[1] as number) << 8) | (key[2] as number));
      const payload = openValue(this.#deps.crc32, key, value);
      yield { partition, trees: payload === undefined ? undefined : decodeTrees(payload, rules) };
    }
  }

  /**
   * Brings the trees of a partition to stable storage. One fsync for many costs less than a flush for what is not synced. Rejects
   * with EngineError.
   */
  put(partition: PartitionId, trees: readonly PartitionTree[], rules: Uint8Array): Promise<void> {
    const key = engineKeyOf(partition);
    const value = sealValue(this.#deps.crc32, key, encodeTrees(trees, rules));
    return this.#deps.commit.write({ kind: 'put', key, value }, { sync: true });
  }

  /** Removes a stored copy, on stable storage. Rejects with EngineError. */
  remove(partition: PartitionId): Promise<void> {
    return this.#deps.commit.write({ kind: 'delete', key: engineKeyOf(partition) }, { sync: true });
  }

  /** Brings everything that was queued before to stable storage. Rejects with EngineError. */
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

/** `undefined`: the bytes were not written under these rules and in this format. */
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
