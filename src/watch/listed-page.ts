/** Lists the watched records on this node page by page, when a watch begins and after a gap. */

import type { PartitionId } from '../core/identity.ts';
import { isWithinKeyGroup, type RecordRange, rangeAfter } from '../core/layout/key-range.ts';
import { isStatusKey } from '../core/linearizable/status-key.ts';
import type { RangeEntry } from '../gen/kindred/peer/v1/peer.ts';
import type { KeyIndex } from '../storage/stores/key-index.ts';
import type { RecordStore } from '../storage/stores/record-store.ts';
import { type ChangesQuery, entryBytes, pieceBytes, type ShowRecord } from './change-feed.ts';
import { isTombstone } from './core/visible-change.ts';
import type { FollowedShare } from './followed-share.ts';

export interface ListedPageDependencies {
  readonly records: Pick<RecordStore, 'blocksWithin'>;
  readonly index: Pick<KeyIndex, 'isComplete' | 'blocks'>;
  readonly shown: ShowRecord;
}

interface ListPosition {
  /** The partition at which the listing resumes, or `inKeyOrder`. */
  readonly partition: number;
  /** The last record key that was examined there, or empty. */
  readonly after: Uint8Array;
}

export interface ListedPage extends ListPosition {
  readonly entries: RangeEntry[];
  readonly done: boolean;
  /** The size of the deleted keys that were read but not listed. */
  readonly skippedBytes: number;
}

interface LocalKey {
  readonly recordKey: Uint8Array;
  readonly partition: number;
  readonly state: 'listed' | 'deleted' | 'unwatched';
}

/** Marks a position in the key index. */
const inKeyOrder = 2 ** 32 - 1;
const nothing = new Uint8Array(0);
const start: ListPosition = { partition: 0, after: nothing };
/** A page opens its partitions in groups that grow from this size, because a large range fills the page from the first few. */
const partitionsFirst = 16;
/** A page of small values has about this many keys, so it needs one round trip to the storage thread. */
const entriesExpected = 256;
/** A skipped key counts a little, which bounds the time that a page takes. */
const skippedWeight = 4;

/** Rejects with EngineError. */
export async function listedPage(
  deps: ListedPageDependencies,
  { keys, share }: Pick<ChangesQuery, 'keys' | 'share'>,
  from: ListPosition,
): Promise<ListedPage> {
  const blocks =
    keys.kind === 'key'
      ? [[{ recordKey: keys.recordKey, partition: 0, state: 'listed' } as const]]
      : localKeys(deps, keys.range, share, from);
  const entries: RangeEntry[] = [];
  let bytes = 0;
  let skippedBytes = 0;
  for await (const block of blocks)
    for (const { recordKey, partition, state } of block) {
      if (state === 'deleted') skippedBytes += recordKey.length + entryBytes;
      // Read the record again, because it may have changed since the iteration started.
      const record = state === 'listed' ? deps.shown(recordKey) : 'skipped';
      if (typeof record === 'string') bytes += skippedWeight;
      else {
        // The copy keeps the entry from holding on to a whole page of the engine.
        entries.push({ key: new Uint8Array(recordKey), record });
        bytes += entryBytes + recordKey.length + record.length;
      }
      if (bytes >= pieceBytes && keys.kind === 'range')
        return { entries, skippedBytes, done: false, partition, after: new Uint8Array(recordKey) };
    }
  return { entries, skippedBytes, done: true, ...start };
}

function localKeys(
  { records, index }: ListedPageDependencies,
  range: RecordRange,
  share: FollowedShare,
  from: ListPosition,
): AsyncIterable<readonly LocalKey[]> {
  const isResumed = from.partition === inKeyOrder;
  // If the index is being rebuilt, the listing starts over. Sending a key twice does no harm.
  if (!index.isComplete) return byPartition(records, range, share, isResumed ? start : from);
  if (isResumed) return fromIndex(index, rangeAfter(range, from.after), share);
  const isFirst = from.partition === 0 && from.after.length === 0;
  return isFirst && !isWithinKeyGroup(range)
    ? fromIndex(index, range, share)
    : byPartition(records, range, share, from);
}

async function* fromIndex(
  index: ListedPageDependencies['index'],
  range: RecordRange,
  share: FollowedShare,
): AsyncIterable<readonly LocalKey[]> {
  for await (const block of index.blocks(range, entriesExpected))
    yield block.map(({ recordKey, entry }) => ({
      recordKey,
      partition: inKeyOrder,
      state: !share.has(entry.partition) ? 'unwatched' : entry.kind === 'dead' ? 'deleted' : 'listed',
    }));
}

/** Reads a key group, or any range of a store that has no complete key index yet. */
async function* byPartition(
  records: ListedPageDependencies['records'],
  range: RecordRange,
  share: FollowedShare,
  { partition: first, after }: ListPosition,
): AsyncIterable<readonly LocalKey[]> {
  const partitions = share.partitions.filter((partition) => partition >= first);
  for (let next = 0; next < partitions.length; ) {
    const isBegun = partitions[next] === first && after.length > 0;
    const group = partitions.slice(next, next + (isBegun ? 1 : Math.max(partitionsFirst, 7 * next)));
    next += group.length;
    const rest = isBegun ? rangeAfter(range, after) : range;
    for await (const blocks of records.blocksWithin(group, rest, entriesExpected))
      yield blocks.flatMap(({ at, entries }) =>
        entries.map(([recordKey, read]) => {
          const isDeleted = read.kind === 'found' && isTombstone(read.record);
          const state = isStatusKey(recordKey) ? 'unwatched' : isDeleted ? 'deleted' : 'listed';
          return { recordKey, partition: group[at] as PartitionId, state } as const;
        }),
      );
  }
}
