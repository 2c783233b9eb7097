import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import type { ClusterLayout } from '../config/cluster-layout.ts';
import { ClusterTime } from '../core/causality/cluster-time.ts';
import { encodeRecord } from '../core/causality/record-codec.ts';
import { type PartitionId, partitionId, replicaId } from '../core/identity.ts';
import { bucketNameOf, recordKeyOf } from '../core/layout/record-key.ts';
import { absentSince } from '../core/linearizable/linearizable-record.ts';
import { encodeLinearizableRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { crc32 } from '../env/crc32.ts';
import type { Logger } from '../observe/log.ts';
import type { StoredRead } from '../storage/stores/record-store.ts';
import { StoredBytes } from './stored-bytes.ts';

const place = (bucket: string, key: string, partition: number) => ({
  recordKey: recordKeyOf(bucket, Buffer.from(key)),
  partition: partitionId(partition),
});
type Place = ReturnType<typeof place>;

/** A store of four partitions, of which the node holds two. */
class World {
  readonly records = new Map<PartitionId, (readonly [Uint8Array, Uint8Array])[]>();
  quotas: readonly (readonly [string, number])[] = [['carts', 1_000]];
  held: readonly number[] = [0, 1];
  /** Called after each slice of records, and at the end of a partition. */
  onSlice: () => void = () => {};
  nowMicros = 0;
  readonly errors: unknown[] = [];
  readonly counted = new StoredBytes({
    clusterTime: new ClusterTime({ monotonicMs: () => 0, wallMicros: () => this.nowMicros }),
    env: partial({
      clock: { monotonicMs: () => 0 },
      timers: new FakeEnv().timers,
    }),
    log: { error: (fields: unknown) => this.errors.push(fields) } as unknown as Logger,
    layout: this.#layout(),
    records: { bucketEntries: (partition, bucket) => this.#entries(partition, bucket) },
    throttle: { take: async () => this.onSlice() },
  });

  write({ recordKey, partition }: Place, length: number): void {
    const others = (this.records.get(partition) ?? []).filter(
      ([key]) => Buffer.compare(key, recordKey) !== 0,
    );
    const before = this.records.get(partition)?.find(([key]) => Buffer.compare(key, recordKey) === 0)?.[1];
    const after = length === 0 ? undefined : new Uint8Array(length);
    this.counted.changed({ recordKey, partition }, before, after);
    const all = after === undefined ? others : [...others, [recordKey, after] as const];
    this.records.set(
      partition,
      all.sort(([a], [b]) => Buffer.compare(a, b)),
    );
  }

  get bytes(): number | undefined {
    return this.counted.view().find(({ bucket }) => bucket === 'carts')?.bytes;
  }

  #layout(): ClusterLayout {
    const bucketQuotas = () => this.quotas.map(([bucket, storedBytes]) => ({ bucket, storedBytes }));
    return {
      self: { id: 'n1' },
      partitions: 4,
      get map() {
        return { access: { bucketQuotas: bucketQuotas() } };
      },
      ownerClassOf: () => 3,
      heldPartitions: () => this.held,
    } as unknown as ClusterLayout;
  }

  async *#entries(partition: PartitionId, bucket: string): AsyncIterable<readonly [Uint8Array, StoredRead]> {
    const snapshot = [...(this.records.get(partition) ?? [])];
    for (const [key, record] of snapshot)
      if (bucketNameOf(key) === bucket) yield [key, { kind: 'found', record }];
  }
}

test('scans existing records once and counts concurrent changes', async () => {
  const world = new World();
  // The key "carts", a zero byte and three digits bring each entry to 100 bytes.
  for (let i = 100; i < 700; i++) world.write(place('carts', String(i), 0), 91);
  world.write(place('cart', 'a', 0), 1_000);
  world.write(place('carts2', 'a', 0), 1_000);
  let slices = 0;
  world.onSlice = () => {
    slices++;
    if (slices !== 2) return;
    world.write(place('carts', '100', 0), 191);
    world.write(place('carts', '699', 0), 191);
    world.write(place('carts', '101', 0), 0);
    world.write(place('carts', 'new', 0), 91);
  };
  world.counted.start();
  await expect.poll(() => slices).toBeGreaterThanOrEqual(4);
  // The node holds two of four partitions, so the estimate is doubled.
  expect(world.bytes).toBe(2 * (600 * 100 + 200));
  expect(world.counted.isFull('carts')).toBe(true);
  world.write(place('carts', 'new', 0), 0);
  expect(world.bytes).toBe(2 * (599 * 100 + 200));
  await world.counted.stop();
  expect(world.errors).toEqual([]);
});

test('follows changes to quotas and partitions', async () => {
  const world = new World();
  world.quotas = [];
  world.counted.start();
  for (const partition of [0, 1, 2]) world.write(place('carts', 'abc', partition), 91);
  expect(world.counted.isFull('carts')).toBe(false);
  expect(world.counted.view()).toEqual([]);
  world.quotas = [['carts', 400]];
  world.counted.layoutChanged();
  await expect.poll(() => world.bytes).toBe(400);
  expect(world.counted.isFull('carts')).toBe(true);
  world.held = [1, 2, 3];
  world.counted.layoutChanged();
  await expect.poll(() => world.bytes).toBe(267);
  expect(world.counted.isFull('carts')).toBe(false);
  world.quotas = [];
  world.counted.layoutChanged();
  expect(world.counted.view()).toEqual([]);
  await world.counted.stop();
});

test('a record counts until it expires, and removing it later changes nothing', async () => {
  const world = new World();
  const second = 1_000_000;
  const day = 86_400 * second;
  const recordOf = (expiresAt: number | undefined, value?: Uint8Array): Uint8Array =>
    encodeLinearizableRecord({ ...absentSince(0), stamp: 1, expiresAt, value }, crc32);
  const brief = recordOf(5 * second, new Uint8Array(1_000));
  const lasting = recordOf(day, new Uint8Array(100));
  const [a, b, c] = ['a', 'b', 'c'].map((key) => place('carts', key, 0)) as [Place, Place, Place];
  const sizeOf = (record: Uint8Array): number => 2 * (a.recordKey.length + record.length);
  world.records.set(a.partition, [[a.recordKey, brief]]);
  world.counted.start();
  await expect.poll(() => world.bytes).toBe(sizeOf(brief));
  world.counted.changed(b, undefined, lasting);
  // A tombstone never counts.
  world.counted.changed(c, undefined, recordOf(undefined));
  world.nowMicros = 5 * second - 1;
  expect([world.bytes, world.counted.isFull('carts')]).toEqual([sizeOf(brief) + sizeOf(lasting), true]);
  world.nowMicros = 5 * second;
  expect([world.bytes, world.counted.isFull('carts')]).toEqual([sizeOf(lasting), false]);
  world.counted.changed(a, brief, undefined);
  world.nowMicros = day - 1;
  expect(world.bytes).toBe(sizeOf(lasting));
  world.nowMicros = day * 1.001;
  expect(world.bytes).toBe(0);
  await world.counted.stop();
});

test.each([1, 1e12])(
  'counts a value with timestamp %i whenever the wall clock shows it as live',
  async (writtenAt) => {
    const world = new World();
    const { recordKey, partition } = place('carts', 'a', 0);
    const dot = { replica: replicaId(1), epoch: 1, counter: 1 };
    const version = {
      dot,
      clock: [],
      value: new Uint8Array(500),
      writtenAt,
      expiresAt: 3_600e6,
      requestId: undefined,
    };
    world.records.set(partition, [[recordKey, encodeRecord({ clock: [dot], versions: [version] }, crc32)]]);
    world.counted.start();
    await expect.poll(() => world.counted.isFull('carts')).toBe(true);
    world.nowMicros = 3_700e6;
    expect(world.bytes).toBe(0);
    world.nowMicros = 10e6;
    await expect.poll(() => world.counted.isFull('carts')).toBe(true);
    await world.counted.stop();
  },
);
