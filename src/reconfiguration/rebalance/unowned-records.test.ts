import { expect, test } from 'vitest';
import { partitionId } from '../../core/identity.ts';
import { dropUnownedRecords } from './unowned-records.ts';

const classes = new Map([
  ['carts', { replication: 3 }],
  ['default', { replication: 3 }],
  ['sessions', { replication: 1 }],
]);

test('of each partition the buckets are emptied whose keys the node owns no more', async () => {
  const cleared: string[] = [];
  const clear = async (
    partition: number,
    replications: readonly number[],
    buckets: readonly string[] = ['everything'],
  ) => {
    cleared.push(`${partition} ${replications.join()} ${buckets.join(' ')}`);
  };
  const owns = (replication: number, partition: number) => replication === 3 && partition < 2;
  await dropUnownedRecords({ partitions: [0, 1, 2].map(partitionId), classes, owns, clear }, () => false);
  expect(cleared.sort()).toEqual(['0 1 sessions', '1 1 sessions', '2 3,1 everything']);
});

test('it ends early when it is stopped, and with the error of a disk', async () => {
  let cleared = 0;
  const all = {
    partitions: Array.from({ length: 1_000 }, (_, id) => partitionId(id)),
    classes,
    owns: () => false,
  };
  const counting = { ...all, clear: async () => void cleared++ };
  await dropUnownedRecords(counting, () => cleared >= 10);
  expect(cleared).toBeLessThan(20);
  const failing = { ...all, clear: () => Promise.reject(new Error('the disk')) };
  await expect(dropUnownedRecords(failing, () => false)).rejects.toThrow('the disk');
});
