import { expect, test } from 'vitest';
import { type PartitionId, partitionId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { GatheredPages } from './gathered-pages.ts';
import type { PageRequest, PagesResponse } from './partition-pages.ts';

const range = { from: Uint8Array.of(0), to: Uint8Array.of(9) };
const request: Omit<PageRequest, 'partition'> = {
  ownerClass: stableOwnerClass(3),
  range,
  content: 'keys',
  withDeleted: false,
  recordsMax: 9,
};

/** A replica that returns up to `pagesMax` partitions per call. `asked` lists the partitions of each call. */
function replicaOf(pagesMax: number): { readonly asked: number[][]; readonly pages: GatheredPages } {
  const asked: number[][] = [];
  const pageOf = (partition: PartitionId) => ({ records: [], through: undefined, hash: `tree ${partition}` });
  const read = async ({
    partitions,
  }: {
    readonly partitions: readonly PartitionId[];
  }): Promise<PagesResponse> => {
    asked.push([...partitions]);
    if (partitions.includes(partitionId(99))) return { kind: 'failed', reason: 'lost' };
    return { kind: 'pages', pages: partitions.slice(0, pagesMax).map(pageOf) };
  };
  return { asked, pages: new GatheredPages({ read }) };
}

async function hashes(pages: GatheredPages, partitions: readonly number[]): Promise<readonly unknown[]> {
  const responses = await Promise.all(
    partitions.map((partition) => pages.read({ ...request, partition: partitionId(partition) }, 1)),
  );
  return responses.map((response) => (response.kind === 'page' ? response.page.hash : response.reason));
}

test('combines concurrent requests into one call, and requests the overflow in the next', async () => {
  const { asked, pages } = replicaOf(2);
  expect(await hashes(pages, [1, 2, 3, 5, 8])).toEqual(['tree 1', 'tree 2', 'tree 3', 'tree 5', 'tree 8']);
  expect(asked).toEqual([[1, 2, 3, 5, 8], [3, 5, 8], [8]]);
});

test('sends parallel calls to a replica that returns one partition at a time', async () => {
  const { asked, pages } = replicaOf(1);
  expect(await hashes(pages, [1, 2, 3])).toEqual(['tree 1', 'tree 2', 'tree 3']);
  expect(asked).toEqual([[1, 2, 3], [2], [3]]);
});

test('an error from the replica rejects all waiting requests', async () => {
  const pages = new GatheredPages({ read: () => Promise.reject(new Error('a bug')) });
  const reads = [1, 2].map((partition) => pages.read({ ...request, partition: partitionId(partition) }, 1));
  const outcomes = await Promise.allSettled(reads);
  expect(outcomes.map(({ status }) => status)).toEqual(['rejected', 'rejected']);
});

test('sends incompatible requests separately, and a failure affects every request in its call', async () => {
  const { asked, pages } = replicaOf(9);
  const other = pages.read({ ...request, content: 'digests', partition: partitionId(7) }, 1);
  const older = pages.read({ ...request, partition: partitionId(8) }, 2);
  expect(await hashes(pages, [4, 99])).toEqual(['lost', 'lost']);
  expect([(await other).kind, (await older).kind]).toEqual(['page', 'page']);
  expect(asked).toEqual([[7], [8], [4, 99]]);
});
