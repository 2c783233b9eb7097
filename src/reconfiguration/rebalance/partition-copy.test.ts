import { expect, test } from 'vitest';
import { type NodeId, nodeId, type PartitionId } from '../../core/identity.ts';
import { unthrottled } from '../../core/rate-limit/throttle.ts';
import type { RangeEntry } from '../../gen/kindred/peer/v1/peer.ts';
import { type CopyCounts, copyPartitions, type PartitionCopyDependencies } from './partition-copy.ts';

const [n1, n2] = [nodeId('n1'), nodeId('n2')];
const entriesPerResponse = 100;

/** Owners that hold so many records of each partition, and this node, which counts what it merges in each turn of the event loop. */
class Copying {
  readonly stored = new Set<string>();
  readonly mergedInTurns: number[] = [0];
  readonly silent = new Set<NodeId>();
  readonly counts: CopyCounts = { partitionsDone: 0, records: 0, bytes: 0 };
  readonly missing: Set<PartitionId>;
  readonly #records: number;

  constructor(partitions: number, records: number) {
    this.missing = new Set(Array.from({ length: partitions }, (_, partition) => partition as PartitionId));
    this.#records = records;
  }

  run(changed: Partial<PartitionCopyDependencies> = {}): Promise<boolean> {
    const dependencies: PartitionCopyDependencies = {
      prepare: () => Promise.resolve(),
      readRange: (source, partition, after) => Promise.resolve(this.#read(source, partition, after)),
      copiedOf: () => ({
        store: async (entries) => {
          this.mergedInTurns.push((this.mergedInTurns.pop() ?? 0) + entries.length);
          for (const { key } of entries) this.stored.add(Buffer.from(key).toString());
        },
      }),
      sourcesOf: () => [n1, n2],
      throttle: unthrottled,
      nextTurn: () =>
        new Promise((resolve) =>
          setImmediate(() => {
            this.mergedInTurns.push(0);
            resolve();
          }),
        ),
      isStopped: () => false,
      ...changed,
    };
    return copyPartitions(dependencies, this.missing, this.counts);
  }

  #read(
    source: NodeId,
    partition: PartitionId,
    after: Uint8Array,
  ): { readonly entries: readonly RangeEntry[]; readonly more: boolean } | undefined {
    if (this.silent.has(source)) return undefined;
    const from = after.length === 0 ? 0 : Number(Buffer.from(after).toString().split('/')[1]) + 1;
    const to = Math.min(this.#records, from + entriesPerResponse);
    const entries = Array.from({ length: to - from }, (_, index) => ({
      key: Buffer.from(`${partition}/${from + index}`),
      record: Buffer.from('record'),
    }));
    return { entries, more: to < this.#records };
  }
}

test('all records of all partitions come, in as many answers as it takes', async () => {
  const copying = new Copying(50, 250);
  expect(await copying.run()).toBe(true);
  expect(copying.stored.size).toBe(12_500);
  expect(copying.missing.size).toBe(0);
  expect(copying.counts).toMatchObject({ partitionsDone: 50, records: 12_500 });
});

test('clients never wait for more than a few records, however many answers come at once', async () => {
  const copying = new Copying(50, 250);
  await copying.run();
  expect(Math.max(...copying.mergedInTurns)).toBeLessThanOrEqual(128);
});

test('records that wait for their turn are not stored after a stop, and their partition stays missing', async () => {
  const copying = new Copying(10, 100);
  expect(await copying.run({ isStopped: () => copying.stored.size > 0 })).toBe(false);
  expect(copying.stored.size).toBe(100);
  expect(copying.missing.size).toBe(10);
});

test('another owner takes the place of one that does not answer, and what none gives stays missing', async () => {
  const copying = new Copying(10, 5);
  copying.silent.add(n1);
  expect(await copying.run()).toBe(true);
  const without = new Copying(10, 5);
  without.silent.add(n1).add(n2);
  expect(await without.run()).toBe(false);
  expect(without.missing.size).toBe(10);
});

test('a failure of the disk ends the copying', async () => {
  const copying = new Copying(10, 5);
  await expect(
    copying.run({ copiedOf: () => ({ store: () => Promise.reject(new Error('the disk')) }) }),
  ).rejects.toThrow('the disk');
  expect(copying.missing.size).toBe(10);
});
