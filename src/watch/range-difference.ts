/**
 * Finds the keys of a range that differ between this replica and a peer. It reads the same pages as a quorum scan, so it needs neither
 * complete Merkle trees nor a turn in the queue of anti-entropy.
 *
 * A partition is skipped if both replicas report the same Merkle root. The two roots needn't be from the same moment, because a replica
 * never loses a write. Each replica then has everything that the other had when the comparison began.
 */

import type { PartitionId } from '../core/identity.ts';
import { type RecordRange, rangeAfter } from '../core/layout/key-range.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { isReliable } from '../core/partition-state.ts';
import { smallPage } from '../scan/caller-queues.ts';
import { joinPages } from '../scan/core/joined-pages.ts';
import {
  type FailedPage,
  type PagesRequest,
  type PagesResponse,
  type PartitionPage,
  pageRecordsMax,
} from '../scan/partition-pages.ts';

export type ReadPages = (request: PagesRequest) => Promise<PagesResponse>;

export interface ComparedRange {
  readonly ownerClass: OwnerClass;
  readonly partitions: readonly PartitionId[];
  readonly range: RecordRange;
  /** See `isReliable`. */
  readonly isRegional?: boolean;
}

/** The result of one round trip. */
export interface DifferingKeys {
  readonly kind: 'keys';
  readonly keys: readonly Uint8Array[];
  /** The number of keys that were compared. */
  readonly compared: number;
  /** Whether reads could rely on the peer's partitions (core/partition-state.ts). */
  readonly isReliable: boolean;
}

type PagePair = readonly [own: PartitionPage, theirs: PartitionPage];

/** The first page is too small to be throttled, and has its own queue. A small range therefore waits for no scan and no large range. */
const firstPage: Omit<PagesRequest, 'ownerClass' | 'partitions' | 'range'> = {
  content: 'digests',
  withDeleted: true,
  recordsMax: smallPage.records - 1,
  caller: 'watches',
};
/** After a full page, the next request names at least this many partitions. */
const partitionsMin = 16;
/** With this many partitions, the roots are first compared in groups. That spares replicas that are equal a page per partition. */
const groupedMin = 16;

/**
 * Yields the differing keys, page by page, and stops after a failed page. `caller` names the queue for every page after the first.
 * Rejects with EngineError.
 */
export async function* differingKeys(
  own: ReadPages,
  peer: ReadPages,
  { ownerClass, partitions: all, range, isRegional }: ComparedRange,
  caller: string,
): AsyncGenerator<DifferingKeys | FailedPage> {
  let isPeerReliable = true;
  let pageOptions = firstPage;
  const readPairs = async (
    partitions: readonly PartitionId[],
    within: RecordRange | undefined,
    partitionsPerHash?: number,
  ): Promise<readonly PagePair[] | FailedPage> => {
    const request = { ...pageOptions, ownerClass, partitions, range: within, partitionsPerHash };
    const [mine, theirs] = await Promise.all([own(request), peer(request)]);
    if (mine.kind === 'failed') return mine;
    if (theirs.kind === 'failed') return theirs;
    isPeerReliable &&= theirs.pages.every(({ state }) => isReliable(state, isRegional));
    return mine.pages
      .slice(0, theirs.pages.length)
      .map((page, at) => [page, theirs.pages[at] as PartitionPage]);
  };

  let partitions = all;
  if (all.length >= groupedMin) {
    const size = Math.ceil(Math.sqrt(all.length));
    const pairs = await readPairs(all, undefined, size);
    if ('kind' in pairs) return yield pairs;
    const isEqual = pairs.map(([{ hash }, theirs]) => hash !== undefined && hash === theirs.hash);
    partitions = all.filter((_, at) => isEqual[Math.floor(at / size)] !== true);
  }
  // Under load, most roots that differ do so only because a write is in flight. Compare them again for as long as that helps.
  for (let before = Number.POSITIVE_INFINITY; partitions.length > 0 && 2 * partitions.length <= before; ) {
    before = partitions.length;
    const unequal: PartitionId[] = [];
    for (let next = 0; next < partitions.length; ) {
      const pairs = await readPairs(partitions.slice(next), undefined);
      if ('kind' in pairs) return yield pairs;
      for (const [{ hash }, theirs] of pairs) {
        if (hash === undefined || hash !== theirs.hash) unequal.push(partitions[next] as PartitionId);
        next++;
      }
    }
    partitions = unequal;
  }
  yield { kind: 'keys', keys: [], compared: 0, isReliable: isPeerReliable };

  let after: Uint8Array | undefined;
  for (let next = 0, width = partitions.length; next < partitions.length; ) {
    const pairs = await (after === undefined
      ? readPairs(partitions.slice(next, next + width), range)
      : readPairs(partitions.slice(next, next + 1), rangeAfter(range, after)));
    if ('kind' in pairs) return yield pairs;
    pageOptions = { ...firstPage, recordsMax: pageRecordsMax, caller };
    if (after === undefined) width = Math.max(partitionsMin, 2 * pairs.length);
    const keys: Uint8Array[] = [];
    let compared = 0;
    for (const [page, theirs] of pairs) {
      const { records, through } = joinPages(page, [theirs]);
      compared += records.length;
      // The copies keep the keys from holding on to a whole page.
      for (const record of records) if (record.kind === 'differ') keys.push(new Uint8Array(record.key));
      after = through;
      if (through === undefined) next++;
    }
    yield { kind: 'keys', keys, compared, isReliable: isPeerReliable };
  }
}
