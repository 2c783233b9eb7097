import { expect, test } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import type { DataStore } from '../../storage/data-store.ts';
import { UnownedRecords } from './unowned-records.ts';

/** A node that owns only partitions 0 and 1 of the buckets with three replicas. */
function recordsOf(partitions: number, clear: (partition: number, bucket?: string) => Promise<unknown>) {
  const layout = {
    self: { id: 'n1' },
    partitions,
    classes: new Map([
      ['carts', 3],
      ['default', 3],
      ['sessions', 1],
    ]),
    classNumbers: [1, 3],
    placementFor: (ownerClass: number) => ({
      isReplica: (partition: number) => ownerClass === 3 && partition < 2,
    }),
  };
  const store = {
    records: { clear },
    tombstones: { forget: async () => {} },
    promises: { partitionsOf: () => [] },
  };
  const emptied: string[] = [];
  const records = new UnownedRecords({
    env: new FakeEnv(),
    layout: layout as unknown as ClusterLayout,
    store: store as unknown as DataStore,
    trees: {
      emptied: (partition, classes, remove) => {
        emptied.push(`${partition} ${classes.join()}`);
        return remove();
      },
    },
    recordCache: { forget: async () => {} },
  });
  return { records, emptied };
}

test('clears the buckets and trees of each partition that the node no longer owns', async () => {
  const cleared: string[] = [];
  const { records, emptied } = recordsOf(3, async (partition, bucket = 'everything') =>
    cleared.push(`${partition} ${bucket}`),
  );
  await records.drop(new AbortController().signal);
  expect(cleared.sort()).toEqual(['0 sessions', '1 sessions', '2 everything']);
  expect(emptied.sort()).toEqual(['0 1', '1 1', '2 1,3']);
});

test('stops early on abort and propagates disk errors', async () => {
  const stop = new AbortController();
  let cleared = 0;
  await recordsOf(1_000, async () => ++cleared === 10 && stop.abort()).records.drop(stop.signal);
  expect(cleared).toBe(10);
  const { records } = recordsOf(1_000, () => Promise.reject(new Error('the disk')));
  await expect(records.drop(new AbortController().signal)).rejects.toThrow('the disk');
});
