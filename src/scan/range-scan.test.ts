import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { nodeId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { unthrottled } from '../core/rate-limit/throttle.ts';
import type { PartitionScanDependencies } from './partition-scan.ts';
import { type FoundKeys, scanRange, scanStart } from './range-scan.ts';

const partitions = 256;
const replica = nodeId('n1');

/** Scans `count` records of the given size per partition. `asked` lists the requested partitions in order. */
function scanOf(
  bytesOf: (partition: number) => number,
  count = 1,
): {
  readonly asked: number[];
  readonly parts: AsyncGenerator<FoundKeys<never>, void, undefined>;
} {
  const asked: number[] = [];
  const dependencies: PartitionScanDependencies = {
    env: new FakeEnv(),
    clientOf: () => ({
      read: async ({ partition }) => {
        asked.push(partition);
        const record = new Uint8Array(bytesOf(partition));
        const records = Array.from({ length: count }, (_, at) => ({
          key: Uint8Array.of(partition, at),
          digest: '',
          isLive: true,
          record,
        }));
        return { kind: 'page', page: { records, through: undefined, hash: 'same' } };
      },
    }),
    nearest: (nodes) => nodes,
    layout: partial({ reached: () => Promise.resolve() }),
    throttle: unthrottled,
  };
  const options = {
    ownersOf: () => ({
      ownerClass: stableOwnerClass(1),
      groups: [{ nodes: [replica], responses: 1 }],
      mapVersion: 1,
    }),
    range: { from: Uint8Array.of(0), to: Uint8Array.of(255, 255) },
    from: scanStart,
    records: true,
    withDeleted: false,
    read: async () => undefined,
  };
  return { asked, parts: scanRange<never>(dependencies, options, partitions) };
}

async function take(parts: AsyncGenerator<FoundKeys<never>>, count: number): Promise<number[]> {
  const keys: number[] = [];
  for (let part = 0; part < count; part++) {
    const { value } = await parts.next();
    keys.push(...(value as FoundKeys<never>).found.map(({ recordKey }) => recordKey[0] as number));
  }
  return keys;
}

test('reads ahead at most a megabyte of large records, but many partitions of small ones', async () => {
  const large = scanOf(() => 100_000);
  await take(large.parts, 60);
  expect(large.asked.length - 60).toBeLessThanOrEqual(10);
  const small = scanOf(() => 100);
  await take(small.parts, 60);
  expect(small.asked.length - 60).toBeGreaterThan(20);
});

test('reads several partitions with hundreds of keys ahead', async () => {
  const { asked, parts } = scanOf(() => 100, 200);
  await take(parts, 4);
  expect(asked.length - 4).toBeGreaterThanOrEqual(4);
});

test('discards read-ahead that exceeds the buffer and reads it again later', async () => {
  const { asked, parts } = scanOf((partition) => (partition < 100 ? 10 : 100_000));
  const keys = await take(parts, partitions);
  expect(keys).toEqual(Array.from({ length: partitions }, (_, partition) => partition));
  const again = asked.length - partitions;
  expect(again).toBeGreaterThan(20);
  expect(Math.max(...[...Map.groupBy(asked, (each) => each).values()].map(({ length }) => length))).toBe(2);
});
