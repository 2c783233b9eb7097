import { expect, test } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { partial } from '../../../test/support/fakes/partial.ts';
import { type NodeId, nodeId, type PartitionId } from '../../core/identity.ts';
import type { CopyCounts, CopyRequest } from '../../core/layout/copy-sources.ts';
import { unthrottled } from '../../core/rate-limit/throttle.ts';
import type { RangeEntry } from '../../gen/kindred/peer/v1/peer.ts';
import type { CallOf } from '../../peer-link/peer-calls.ts';
import { PartitionCopy, type PartitionCopyDependencies } from './partition-copy.ts';

const [n1, n2] = [nodeId('n1'), nodeId('n2')];
const entriesPerResponse = 100;

/** Simulates source replicas and a copying node that counts its merges per event-loop iteration. */
class Copying {
  readonly stored = new Set<string>();
  readonly mergedInTurns: number[] = [0];
  readonly silent = new Set<NodeId>();
  readonly counts: CopyCounts = { partitionsDone: 0, records: 0, bytes: 0 };
  readonly missing: Set<PartitionId>;
  readonly stop = new AbortController();
  readonly layout = {
    partitions: 64,
    ownerClassOf: () => undefined,
    version: 2,
    newest: 2,
    region: undefined as string | undefined,
  };
  readonly sources = new Set<NodeId>();
  ownersOf: CopyRequest['ownersOf'] = () => [[n1, n2]];
  readonly #records: number;

  constructor(partitions: number, records: number) {
    this.missing = new Set(Array.from({ length: partitions }, (_, partition) => partition as PartitionId));
    this.#records = records;
  }

  /** `onStored` is called for each record. */
  run(onStored: () => void = () => {}): Promise<boolean> {
    const { clock, timers } = new FakeEnv();
    const endOfTick = (run: () => void): void =>
      void setImmediate(() => {
        this.mergedInTurns.push(0);
        run();
      });
    const dependencies: PartitionCopyDependencies = {
      env: { clock, timers: { ...timers, endOfTick } },
      layout: partial(this.layout),
      keyHash64: () => ({ high: 0, low: 0 }),
      trees: partial({ ownerClasses: [], treesOf: () => undefined, rebuild: async () => {} }),
      records: partial({
        queueNew: () => undefined,
        queueMerge: (key) => {
          onStored();
          this.mergedInTurns.push((this.mergedInTurns.pop() ?? 0) + 1);
          this.stored.add(Buffer.from(key).toString());
          return { stored: undefined };
        },
      }),
      peers: partial({
        clientCallsServed: 0,
        isUp: () => true,
        latencyMs: () => 1,
        background: (source) => ({
          call: (body, _, callback) => {
            const { partition, after } = body.value as CallOf<'readRange'>;
            const value = this.#read(source, partition as PartitionId, after);
            callback(
              value
                ? { kind: 'reply', reply: { $case: 'recordRange', value } }
                : { kind: 'not-sent', reason: 'not-connected' },
            );
          },
        }),
      }),
      throttle: unthrottled,
      diskGuard: partial({ isLow: false, isFull: false }),
      keysPerSecond: 1e9,
    };
    const request = {
      missing: this.missing,
      counts: this.counts,
      ownersOf: this.ownersOf,
      isUrgent: true,
    };
    return new PartitionCopy(dependencies, request, this.stop.signal).run();
  }

  #read(
    source: NodeId,
    partition: PartitionId,
    after: Uint8Array,
  ): { readonly entries: RangeEntry[]; readonly more: boolean } | undefined {
    if (this.silent.has(source)) return undefined;
    this.sources.add(source);
    const from = after.length === 0 ? 0 : Number(Buffer.from(after).toString().split('/')[1]) + 1;
    const to = Math.min(this.#records, from + entriesPerResponse);
    const entries = Array.from({ length: to - from }, (_, index) => ({
      key: Buffer.from(`${partition}/${from + index}`),
      record: Buffer.from('record'),
    }));
    return { entries, more: to < this.#records };
  }
}

test('copies all records of all partitions across multiple responses', async () => {
  const copying = new Copying(50, 250);
  expect(await copying.run()).toBe(true);
  expect(copying.stored.size).toBe(12_500);
  expect(copying.missing.size).toBe(0);
  expect(copying.counts).toMatchObject({ partitionsDone: 50, records: 12_500 });
});

test('stores only a few records per event-loop iteration, even if many responses arrive at once', async () => {
  const copying = new Copying(50, 250);
  await copying.run();
  expect(Math.max(...copying.mergedInTurns)).toBeLessThanOrEqual(128);
});

test.each([
  ['a stop', (copying: Copying) => copying.stop.abort()],
  ['a newer map', (copying: Copying) => void copying.layout.newest++],
])('discards waiting records after %s and leaves their partition missing', async (_, end) => {
  const copying = new Copying(10, 100);
  expect(await copying.run(() => end(copying))).toBe(false);
  expect(copying.stored.size).toBe(100);
  expect(copying.missing.size).toBe(10);
});

test('falls back to another replica, and leaves a partition missing if none responds', async () => {
  const copying = new Copying(10, 5);
  copying.silent.add(n1);
  expect(await copying.run()).toBe(true);
  const without = new Copying(10, 5);
  without.silent.add(n1).add(n2);
  expect(await without.run()).toBe(false);
  expect(without.missing.size).toBe(10);
});

test('a disk failure ends the copy', async () => {
  const copying = new Copying(10, 5);
  await expect(
    copying.run(() => {
      throw new Error('the disk');
    }),
  ).rejects.toThrow('the disk');
  expect(copying.missing.size).toBe(10);
});

test('with regions, copies from a second source only the classes that the first one lacks', async () => {
  const n3 = nodeId('n3');
  const copying = new Copying(1, 10);
  copying.layout.region = 'eu';
  copying.ownersOf = () => [[n1, n2], [n1], [n3]];
  expect(await copying.run()).toBe(true);
  expect([...copying.sources]).toEqual([n1, n3]);
});
