/** A node's records and Merkle trees on any engine, with a full disk scan to check the trees against. */

import type { DeletedBucket } from '../../../src/core/cluster-map/cluster-map.ts';
import { type NodeId, nodeId, type PartitionId } from '../../../src/core/identity.ts';
import type { Layout } from '../../../src/core/layout/layout.ts';
import { type OwnerClass, stableOwnerClass } from '../../../src/core/layout/owner-class.ts';
import { Placement } from '../../../src/core/layout/placement.ts';
import { recordKeyOf, splitRecordKey } from '../../../src/core/layout/record-key.ts';
import { partitionOf } from '../../../src/core/layout/token.ts';
import { corruptDigest, elementHash, leafOf, leavesPerPartition } from '../../../src/core/merkle-tree.ts';
import type { Env } from '../../../src/env/env.ts';
import { systemEnv } from '../../../src/env/system-env.ts';
import { loadHash64 } from '../../../src/env/xxhash.ts';
import type { RecordPlace } from '../../../src/replica/record-cache.ts';
import type { StorageEngine } from '../../../src/storage/engine.ts';
import { encodedRecordOf } from './record-cache.ts';
import { errorsOf, replace, type WiredNode, wiredNode } from './wired-node.ts';

const hash64 = await loadHash64();

export const partitions = 4;
/** Two replication factors, so that some partitions have one tree and others have two. */
export const buckets: ReadonlyMap<string, OwnerClass> = new Map([
  ['two', stableOwnerClass(2)],
  ['three', stableOwnerClass(3)],
]);
export const self: NodeId = nodeId('n1');
export const peers: readonly NodeId[] = [nodeId('n2'), nodeId('n3')];

const layout: Layout = {
  version: 1,
  members: [self, ...peers].map((id) => ({ id, zone: id, weight: 1 })),
  replication: 3,
  partitions,
};
const placements = new Map([2, 3].map((n) => [n, new Placement(layout, n, hash64)]));
const placementFor = (replication: number): Placement => placements.get(replication) as Placement;

export interface TreeLayout {
  readonly buckets: Map<string, OwnerClass>;
  readonly deleted: DeletedBucket[];
  heldPartitions: (replication: number, node: NodeId) => readonly PartitionId[];
  ownedPartitions: (replication: number, node: NodeId) => readonly PartitionId[];
}

/** Returns a three-member layout with no change in progress. */
export function settledLayout(): TreeLayout {
  return {
    buckets: new Map(buckets),
    deleted: [],
    heldPartitions: (replication, node) => placementFor(replication).ownedPartitions(node),
    ownedPartitions: (replication, node) => placementFor(replication).ownedPartitions(node),
  };
}

export interface TreeNodeOptions {
  readonly isAged?: (recordKey: Uint8Array) => boolean;
  /** Tests may change the layout, and must then notify the trees. */
  readonly layout?: TreeLayout;
}

export class TreeNode {
  readonly engine: StorageEngine;
  readonly trees: WiredNode['trees'];
  readonly store: WiredNode['store'];
  readonly records: WiredNode['store']['records'];
  readonly pending: WiredNode['replica']['pending'];
  readonly #node: WiredNode;
  readonly #timers: ReadonlyMap<() => void, number>;
  readonly #layout: TreeLayout;
  #version = 0;

  private constructor(
    node: WiredNode,
    engine: StorageEngine,
    layout: TreeLayout,
    timers: ReadonlyMap<() => void, number>,
  ) {
    this.engine = engine;
    this.trees = node.trees;
    this.store = node.store;
    this.records = node.store.records;
    this.pending = node.replica.pending;
    this.#node = node;
    this.#timers = timers;
    this.#layout = layout;
  }

  /** Loads the saved trees, but doesn't start building the missing ones. */
  static async load(
    engine: StorageEngine,
    { layout = settledLayout(), isAged }: TreeNodeOptions = {},
  ): Promise<TreeNode> {
    const real = systemEnv();
    const timers = new Map<() => void, number>();
    const every: Env['timers']['every'] = (intervalMs, task) => {
      timers.set(task, intervalMs);
      return { cancel: () => timers.delete(task) };
    };
    const node = await wiredNode({
      engine,
      members: [self, ...peers],
      partitions,
      env: { ...real, random: { ...real.random, fraction: () => 0 }, timers: { ...real.timers, every } },
      // A cluster map can't give a node an arbitrary set of partitions.
      prepare: (foundation) =>
        replace(foundation.layout, {
          classes: layout.buckets,
          map: { ...foundation.layout.map, deleted: layout.deleted },
          heldPartitions: (replication, id) => layout.heldPartitions(replication, id),
          placementFor: (replication) => ({
            ownedPartitions: (id) => layout.ownedPartitions(replication, id),
          }),
        }),
    });
    if (isAged) replace(node.tombstones, { isAged });
    return new TreeNode(node, engine, layout, timers);
  }

  static async open(engine: StorageEngine, options: TreeNodeOptions = {}): Promise<TreeNode> {
    const node = await TreeNode.load(engine, options);
    node.trees.start();
    return node;
  }

  /** Errors from background work. */
  get errors(): readonly unknown[] {
    return errorsOf(this.#node);
  }

  /** Partitions whose trees were corrected. */
  get repaired(): readonly unknown[] {
    return this.#node.logged.flatMap(({ partition }) => partition ?? []);
  }

  /** Fires the timer that persists idle partitions, or the one that rebuilds the next partition. */
  fire(which: 'store' | 'rebuild'): void {
    for (const [task, intervalMs] of this.#timers)
      if ((intervalMs === 10_000) === (which === 'store')) task();
  }

  put(place: RecordPlace, value: string, options: { readonly sync: boolean }): Promise<void> {
    const current = this.pending.current(place.partition, place.recordKey);
    return this.pending.write(
      place,
      current,
      encodedRecordOf(++this.#version, { value: Buffer.from(value) }),
      options,
    );
  }

  /** Drops a partition's records for this replication factor, as a node does after transferring them. */
  async empty(partition: PartitionId, replication: number): Promise<void> {
    const names = [...this.#layout.buckets].filter(([, ownerClass]) => ownerClass === replication);
    await this.trees.emptied(partition, [replication], () =>
      this.#node.recordCache.whileRemoving(partition, async () => {
        for (const [name] of names) await this.records.clear(partition, name);
      }),
    );
  }

  /** Returns the leaves of all shared partitions as text, for each replication factor. */
  leaves(): ReadonlyMap<string, string> {
    const all = new Map<string, string>();
    for (const replication of this.trees.ownerClasses) {
      for (const peer of peers) {
        const shared = this.trees.sharedPartitions(peer, stableOwnerClass(replication), 'held');
        const bytes = this.trees.hashes(peer, stableOwnerClass(replication), 'held', 3, shared);
        if (bytes === undefined || !this.trees.ready(replication)) throw new Error('the trees are not ready');
        shared.forEach((partition, at) => {
          const size = leavesPerPartition * 8;
          const leaves = bytes.subarray(at * size, (at + 1) * size);
          all.set(`${replication}/${partition}`, leavesText(leaves));
        });
      }
    }
    return all;
  }

  /** Computes the same leaves as `leaves` from a full disk scan. */
  async leavesOnDisk(): Promise<ReadonlyMap<string, string>> {
    const all = new Map<string, string>();
    for (const replication of this.trees.ownerClasses) {
      for (const partition of this.#layout.heldPartitions(replication, self)) {
        const leaves = await this.#leavesOf(partition, replication);
        all.set(`${replication}/${partition}`, leavesText(leaves));
      }
    }
    return all;
  }

  async #leavesOf(partition: PartitionId, replication: number): Promise<Uint8Array> {
    const leaves = new Uint8Array(leavesPerPartition * 8);
    const view = new DataView(leaves.buffer);
    for await (const [recordKey, read] of this.records.entries(partition)) {
      if (this.#layout.buckets.get(splitRecordKey(recordKey).bucket) !== replication) continue;
      const token = hash64(recordKey);
      const element = elementHash(token, read.kind === 'found' ? hash64(read.record) : corruptDigest);
      const at = 8 * leafOf(token, partitions);
      view.setUint32(at, view.getUint32(at) ^ element.high);
      view.setUint32(at + 4, view.getUint32(at + 4) ^ element.low);
    }
    return leaves;
  }

  /** Resolves once all trees are complete and no partition is being scanned. Rejects if a failed rebuild has left a tree incomplete. */
  async rest(): Promise<void> {
    do {
      await new Promise((resolve) => setImmediate(resolve));
      const { unbuilt, waiting } = this.trees.progress;
      if (unbuilt > 0 && waiting === 0 && this.errors.length > 0)
        throw new Error(`a rebuild failed: ${JSON.stringify(this.errors)}`);
    } while (this.trees.progress.unbuilt > 0 || this.trees.progress.waiting > 0);
  }
}

export interface BucketPlace extends RecordPlace {
  readonly bucket: { readonly replication: number };
}

/** Returns the place of the numbered key. Even numbers are in the bucket with two replicas. */
export function placeOf(key: number): BucketPlace {
  const name = key % 2 === 0 ? 'two' : 'three';
  const recordKey = recordKeyOf(name, new TextEncoder().encode(`key ${key}`));
  const bucket = { replication: buckets.get(name) as OwnerClass };
  return { recordKey, partition: partitionOf(hash64(recordKey), partitions), bucket };
}

export function isReplicaOf(place: BucketPlace): boolean {
  return placementFor(place.bucket.replication).isReplica(place.partition, self);
}

function leavesText(leaves: Uint8Array): string {
  return Buffer.from(leaves).toString('hex').replace(/0{16}/g, '.');
}
