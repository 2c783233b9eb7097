/** Checks paged scans over random replicas against a naive reference that examines every key. */

import fc from 'fast-check';
import { expect, test } from 'vitest';
import { orderOf } from '../../src/core/layout/key-range.ts';
import { joinPages, type ListedPage, type ListedRecord } from '../../src/scan/core/joined-pages.ts';

/** Each replica maps one-byte keys to record digests. Digests below 2 are tombstones. */
const replicas = fc.array(fc.dictionary(fc.nat(40).map(String), fc.nat(3), { maxKeys: 30 }), {
  minLength: 1,
  maxLength: 4,
});

const ascending = orderOf({ from: Uint8Array.of(0), to: Uint8Array.of(99) });
const descending = orderOf({ from: Uint8Array.of(0), to: Uint8Array.of(99), reverse: true });

function recordsOf(replica: Readonly<Record<string, number>>, order = ascending): readonly ListedRecord[] {
  return Object.entries(replica)
    .map(([key, digest]) => ({
      key: Uint8Array.of(Number(key)),
      digest: digest === 3 ? undefined : String(digest),
      isLive: digest === 2,
    }))
    .sort((a, b) => order(a.key, b.key));
}

/** Returns a page that omits the records matching `isLeftOut` but still counts them as scanned. */
function pageOf(
  all: readonly ListedRecord[],
  after: Uint8Array | undefined,
  size: number,
  isLeftOut: (key: number) => boolean,
  order = ascending,
): ListedPage {
  const rest = all.filter(({ key }) => after === undefined || order(key, after) > 0);
  const seen = rest.slice(0, size);
  const records = seen.filter(({ key }) => !isLeftOut(key[0] as number));
  return { records, through: seen.length < rest.length ? seen.at(-1)?.key : undefined };
}

test('joining pages of any length yields every key once, in order, and reports whether the replicas differ', () => {
  fc.assert(
    fc.property(
      replicas,
      fc.infiniteStream(fc.integer({ min: 1, max: 9 })),
      fc.boolean(),
      (held, sizes, up) => {
        const order = up ? ascending : descending;
        const lists = held.map((replica) => recordsOf(replica, order));
        const found: [key: number, kind: string][] = [];
        let after: Uint8Array | undefined;
        for (let steps = 0; ; steps++) {
          expect(steps).toBeLessThanOrEqual(41);
          const [first, ...others] = lists.map((list) =>
            pageOf(list, after, sizes.next().value as number, () => false, order),
          );
          const { records, through } = joinPages(first as ListedPage, others, order);
          for (const each of records) {
            const key = each.kind === 'equal' ? each.record.key : each.key;
            found.push([key[0] as number, each.kind === 'differ' && !each.mayBeLive ? 'dead' : each.kind]);
          }
          if (through === undefined) break;
          after = through;
        }
        const keys = [...new Set(held.flatMap((replica) => Object.keys(replica).map(Number)))].sort((a, b) =>
          up ? a - b : b - a,
        );
        expect(found).toEqual(keys.map((key) => [key, reference(held.map((replica) => replica[key]))]));
      },
    ),
  );
});

/** Returns the reference result for one key, given its digests on all replicas. */
function reference(digests: readonly (number | undefined)[]): string {
  const held = digests.filter((digest) => digest !== undefined);
  if (held.length === digests.length && held.every((digest) => digest === held[0] && digest < 3))
    return 'equal';
  return held.length === 1 && (held[0] as number) < 2 ? 'dead' : 'differ';
}

test('a page whose last records were omitted still resolves the keys that it scanned', () => {
  const all = recordsOf({ 1: 2, 2: 0, 3: 0, 4: 2 });
  const page = pageOf(all, undefined, 3, (key) => key > 1);
  const { records, through } = joinPages(page, [page]);
  expect(records).toHaveLength(1);
  expect(through).toEqual(Uint8Array.of(3));
});
