/**
 * A merge join of two paged listings of keys and digests, both sorted by key. It holds at most one page from each side.
 *
 * Invariant (test/property/exchange.test.ts): it reports exactly the keys that one side lacks, or whose digests differ or are
 * missing, once each and in ascending order.
 */

import { assert } from '../../core/assert.ts';
import { compareBytes } from '../../core/bytes.ts';

export interface ListedKey {
  readonly key: Uint8Array;
  /** The digest of the record, or empty if the record is corrupt. */
  readonly digest: Uint8Array;
}

export interface ListingPage {
  readonly entries: readonly ListedKey[];
  /** True if another page follows. A page that sets this flag must not be empty. */
  readonly more: boolean;
}

export type ListingSide = 'own' | 'theirs';

export type ListingStep =
  /** Fetch this side's page after the key `after` (the first page if undefined), and pass it to `give`. */
  | { readonly kind: 'page'; readonly side: ListingSide; readonly after: Uint8Array | undefined }
  | { readonly kind: 'differ'; readonly keys: readonly Uint8Array[] }
  | { readonly kind: 'done' };

interface Side {
  entries: readonly ListedKey[];
  position: number;
  more: boolean;
  last: Uint8Array | undefined;
}

export class ListingDifference {
  readonly #sides: Readonly<Record<ListingSide, Side>> = { own: unread(), theirs: unread() };
  #compared = 0;

  /** The number of distinct keys compared so far. */
  get compared(): number {
    return this.#compared;
  }

  /** Returns the next step. After a `page` step, call `give` before calling this again. */
  next(): ListingStep {
    const differing = this.#join();
    if (differing.length > 0) return { kind: 'differ', keys: differing };
    for (const side of ['own', 'theirs'] as const) {
      const { entries, position, more, last } = this.#sides[side];
      if (position === entries.length && more) return { kind: 'page', side, after: last };
    }
    return { kind: 'done' };
  }

  /** Supplies the requested page. Returns false, which ends the join, if the page is out of order or is empty with `more` set. */
  give(side: ListingSide, page: ListingPage): boolean {
    const state = this.#sides[side];
    assert(state.position === state.entries.length && state.more, 'no page was requested for this side');
    if (page.more && page.entries.length === 0) return false;
    let last = state.last;
    for (const { key } of page.entries) {
      if (last !== undefined && compareBytes(last, key) >= 0) return false;
      last = key;
    }
    state.entries = page.entries;
    state.position = 0;
    state.more = page.more;
    state.last = last;
    return true;
  }

  /** Advances until one side needs its next page, and returns the differing keys. */
  #join(): Uint8Array[] {
    const { own, theirs } = this.#sides;
    const differing: Uint8Array[] = [];
    for (;;) {
      const ours = own.entries[own.position];
      const other = theirs.entries[theirs.position];
      // If either listing has reached the end of its page but has more pages, stop until the next page arrives.
      if ((ours === undefined && own.more) || (other === undefined && theirs.more)) return differing;
      if (ours === undefined && other === undefined) return differing;
      this.#compared++;
      const order = ours === undefined ? 1 : other === undefined ? -1 : compareBytes(ours.key, other.key);
      if (order <= 0) own.position++;
      if (order >= 0) theirs.position++;
      if (order === 0 && sameDigest((ours as ListedKey).digest, (other as ListedKey).digest)) continue;
      differing.push(((order <= 0 ? ours : other) as ListedKey).key);
    }
  }
}

function unread(): Side {
  return { entries: [], position: 0, more: true, last: undefined };
}

/** A corrupt record has no digest, so it never matches any other record, even another corrupt one. */
function sameDigest(a: Uint8Array, b: Uint8Array): boolean {
  return a.length > 0 && a.length === b.length && compareBytes(a, b) === 0;
}
