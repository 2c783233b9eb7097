/** Finds the first keys of a range in a store whose key index is incomplete. It has to seek in every partition. */

import type { PartitionId } from '../core/identity.ts';
import { orderOf, type RecordRange, rangeAfter, rangeThrough } from '../core/layout/key-range.ts';
import { otherEntry } from '../storage/core/index-entry.ts';
import type { IndexedKey } from '../storage/stores/key-index.ts';
import type { RecordStore } from '../storage/stores/record-store.ts';

/**
 * Returns the first `count` keys in scan order, as entries that refer to their records. Whenever it has twice as many, it keeps the
 * better half and narrows the range, so it reads only a small part of a large range. Rejects with EngineError.
 */
export async function unindexedKeys(
  records: Pick<RecordStore, 'keysWithin'>,
  partitions: readonly PartitionId[],
  range: RecordRange,
  count: number,
): Promise<IndexedKey[]> {
  const order = orderOf(range);
  let found: IndexedKey[] = [];
  const best = (): IndexedKey[] => found.sort((a, b) => order(a.recordKey, b.recordKey)).slice(0, count);
  let wanted = range;
  /** Returns the last key that it has read, unless it has reached the end. It reads in ascending order, which is much faster. */
  const collect = async (
    some: readonly PartitionId[],
    keys: RecordRange,
  ): Promise<IndexedKey | undefined> => {
    for await (const { partition, recordKeys } of records.keysWithin(some, keys)) {
      const entry = { ...otherEntry, partition };
      for (const recordKey of recordKeys) found.push({ recordKey, entry });
      if (found.length < 2 * count) continue;
      const last = found.at(-1);
      found = best();
      wanted = rangeThrough(range, (found.at(-1) as IndexedKey).recordKey);
      return last;
    }
    return undefined;
  };
  for (let rest = partitions; rest.length > 0; ) {
    let last = await collect(rest, wanted);
    if (last === undefined) break;
    const { partition } = last.entry;
    while (last !== undefined)
      last = await collect([partition], rangeAfter({ from: wanted.from, to: wanted.to }, last.recordKey));
    rest = rest.slice(rest.indexOf(partition) + 1);
  }
  return best();
}
