import { expect, test, vi } from 'vitest';
import { ComparableReplica } from '../../../test/support/services/comparable-replica.ts';
import { twoMembers } from '../../../test/support/services/compared-pair.ts';
import type { PartitionId } from '../../core/identity.ts';
import { CopiedRecords } from './copied-records.ts';

const { partitions } = twoMembers;
const names = Array.from({ length: 400 }, (_, at) => `key-${at}`);

/** Opens a new replica and an old one that has a few hundred records in a few partitions. */
async function opened() {
  const [former, next] = await Promise.all([
    ComparableReplica.open('a', twoMembers),
    ComparableReplica.open('b', twoMembers),
  ]);
  for (const name of names) await former.write(name, 'copied');
  const merges = vi.spyOn(next.records, 'queueMerge');
  /** Copies everything. `meanwhile` is called after each record. */
  const copy = async (meanwhile = async (): Promise<void> => {}): Promise<void> => {
    for (let id = 0; id < partitions; id++) {
      const copied = new CopiedRecords(next.node, id as PartitionId);
      for await (const [key, read] of former.store.entries(id as PartitionId)) {
        if (read.kind === 'found') await copied.store([{ key, record: read.record }]);
        await meanwhile();
      }
    }
  };
  const mergedSoFar = (): number => merges.mock.calls.filter(([, , { isNew }]) => !isNew).length;
  return { former, next, copy, mergedSoFar };
}

/** Checks that the Merkle trees match a rebuild from disk. */
async function expectRightTrees({ trees }: ComparableReplica): Promise<void> {
  for (let partition = 0; partition < partitions; partition++) await trees.rebuild(partition as PartitionId);
  expect(trees.progress.repaired).toBe(0);
}

test('an empty node stores copied records without merging', async () => {
  const { former, next, copy, mergedSoFar } = await opened();
  await copy();
  expect(await next.contents()).toEqual(await former.contents());
  expect(mergedSoFar()).toBe(0);
  await expectRightTrees(next);
  // Copy everything again, as after a failure.
  await copy();
  expect(mergedSoFar()).toBe(names.length);
  expect(await next.contents()).toEqual(await former.contents());
});

test('merges copied records with earlier and concurrent client writes', async () => {
  const { former, next, copy, mergedSoFar } = await opened();
  const written = new Map<string, Uint8Array>();
  const writeOne = async (): Promise<void> => {
    const name = names[(written.size * 37) % names.length] as string;
    if (written.size < 40) written.set(name, await next.write(name, 'written'));
  };
  for (let i = 0; i < 20; i++) await writeOne();
  await copy(writeOne);
  for (const [name, record] of written) await former.receive(name, record);
  expect(await next.contents()).toEqual(await former.contents());
  expect(mergedSoFar()).toBeGreaterThanOrEqual(20);
  expect(mergedSoFar()).toBeLessThan(names.length / 2);
  await expectRightTrees(next);
});
