/**
 * Pages in descending order from nodes that run an earlier release, which only lists in ascending order. The whole range is read
 * for each page.
 */

import type { PagesResponse } from './page-client.ts';
import type { PagedRecord, PartitionPage } from './partition-pages.ts';

/** The approximate size of a page, like that of pages that nodes make themselves. */
const pageBytesMax = 256 * 1024;

/**
 * `first`: the first page of the range in ascending order. `read`: reads the part of the range after a record key. `recordsMax`:
 * for the returned page, which begins with the last record of the range.
 */
export async function reversedPage(
  first: PartitionPage,
  read: (after: Uint8Array) => Promise<PagesResponse>,
  recordsMax: number,
): Promise<PagesResponse> {
  let last: readonly PagedRecord[] = [];
  let isCut = false;
  let page = first;
  let { hash } = first;
  for (;;) {
    const records = [...last, ...page.records];
    last = fitting(records, recordsMax);
    isCut ||= last.length < records.length;
    if (page.through === undefined) break;
    const response = await read(page.through);
    if (response.kind === 'failed') return response;
    page = response.pages[0] as PartitionPage;
    // Only if the hash was the same before every page do they all show the same records.
    if (page.hash !== hash) hash = undefined;
  }
  const records = last.toReversed();
  const through = isCut ? records.at(-1)?.key : undefined;
  return { kind: 'pages', pages: [{ records, through, hash }] };
}

/** The last records that fit into a page: at least one. */
function fitting(records: readonly PagedRecord[], recordsMax: number): readonly PagedRecord[] {
  let from = records.length;
  for (let bytes = 0; from > 0 && records.length - from < recordsMax && bytes < pageBytesMax; from--) {
    const { key, record } = records[from - 1] as PagedRecord;
    bytes += key.length + (record?.length ?? 0);
  }
  return records.slice(from);
}
