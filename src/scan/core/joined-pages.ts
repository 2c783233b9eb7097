/**
 * Joins the pages that several replicas return for one range. Each page lists records in key order until it is full. The result
 * stops at the page that ends earliest, because that page's replica may hold further records that it hasn't listed.
 *
 * Invariants (test/property/joined-pages.test.ts): up to `through`, every listed key appears exactly once and in order, and no
 * other key appears. A page that reached the end of the range doesn't limit the result.
 */

import { compareBytes } from '../../core/bytes.ts';

export interface ListedRecord {
  readonly key: Uint8Array;
  /**
   * Equal records have equal digests. Undefined if the key must be read, because the record is corrupt or depends on another key.
   * `isLive` is false in the first case and true in the second.
   */
  readonly digest: string | undefined;
  /** True if a read from this replica would currently find a value. */
  readonly isLive: boolean;
}

export interface ListedPage<Listed extends ListedRecord = ListedRecord> {
  readonly records: readonly Listed[];
  /** The last key that the replica examined, whether or not it is listed. Undefined at the end of the range. */
  readonly through: Uint8Array | undefined;
}

export type JoinedRecord<Listed extends ListedRecord = ListedRecord> =
  /** All replicas hold this record. */
  | { readonly kind: 'equal'; readonly record: Listed }
  /**
   * The replicas disagree, so the key must be read. `mayBeLive` is false if only one replica has a record and that record isn't
   * live.
   */
  | { readonly kind: 'differ'; readonly key: Uint8Array; readonly mayBeLive: boolean };

export interface JoinedPages<Listed extends ListedRecord = ListedRecord> {
  readonly records: readonly JoinedRecord<Listed>[];
  /** The result is complete up to and including this key. Undefined if it covers the whole range. */
  readonly through: Uint8Array | undefined;
}

type Order = typeof compareBytes;

/** Joins pages that are all sorted by `order`. When the replicas agree, the record comes from `first`. */
export function joinPages<Listed extends ListedRecord>(
  first: ListedPage<Listed>,
  others: readonly ListedPage[],
  order: Order = compareBytes,
): JoinedPages<Listed> {
  const through = shortest([first, ...others], order);
  if (others.length === 0) {
    const records = first.records.map((record): JoinedRecord<Listed> => settled(record));
    return { records, through };
  }
  const pages: readonly ListedPage[] = [first, ...others];
  const positions = pages.map(() => 0);
  const records: JoinedRecord<Listed>[] = [];
  for (;;) {
    const key = nextKey(pages, positions, order);
    if (key === undefined || (through !== undefined && order(key, through) > 0)) return { records, through };
    const held = pages.flatMap((page, at) => {
      const record = page.records[positions[at] as number];
      if (record === undefined || compareBytes(record.key, key) !== 0) return [];
      positions[at] = (positions[at] as number) + 1;
      return [record];
    });
    const [one] = held;
    const isEqual = held.length === pages.length && held.every(({ digest }) => digest === one?.digest);
    if (isEqual) records.push(settled(one as Listed));
    else records.push({ kind: 'differ', key, mayBeLive: held.length > 1 || mayBeLive(one as ListedRecord) });
  }
}

function settled<Listed extends ListedRecord>(record: Listed): JoinedRecord<Listed> {
  if (record.digest !== undefined) return { kind: 'equal', record };
  return { kind: 'differ', key: record.key, mayBeLive: true };
}

/** A corrupt record may have held a value. */
function mayBeLive({ digest, isLive }: ListedRecord): boolean {
  return isLive || digest === undefined;
}

function shortest(pages: readonly ListedPage[], order: Order): Uint8Array | undefined {
  let nearest: Uint8Array | undefined;
  for (const { through } of pages)
    if (through !== undefined && (nearest === undefined || order(through, nearest) < 0)) nearest = through;
  return nearest;
}

function nextKey(
  pages: readonly ListedPage[],
  positions: readonly number[],
  order: Order,
): Uint8Array | undefined {
  let next: Uint8Array | undefined;
  for (const [at, { records }] of pages.entries()) {
    const key = records[positions[at] as number]?.key;
    if (key !== undefined && (next === undefined || order(key, next) < 0)) next = key;
  }
  return next;
}
