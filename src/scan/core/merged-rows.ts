/**
 * Merges the sorted rows of several nodes. The merge stops where the first page ends, because that node may have further keys. Rows
 * beyond that point are kept for the next round, so that no node lists a key twice.
 */

import type { compareBytes } from '../../core/bytes.ts';
import type { KeyRow, RowQueue } from './key-rows.ts';

type Order = typeof compareBytes;

/** Returns the key up to which every queue is complete, or `undefined` if all of them reach the end of the range. */
export function completeThrough(queues: readonly RowQueue[], order: Order): Uint8Array | undefined {
  let nearest: Uint8Array | undefined;
  for (const { through } of queues)
    if (through !== undefined && (nearest === undefined || order(through, nearest) < 0)) nearest = through;
  return nearest;
}

/** Removes and returns all rows of the next key. The result is empty if there is no key up to `through`. */
export function takeKey(
  queues: readonly RowQueue[],
  order: Order,
  through: Uint8Array | undefined,
): KeyRow[] {
  let key = through;
  let rows: KeyRow[] = [];
  for (const { head } of queues) {
    if (head === undefined) continue;
    const difference = key === undefined ? -1 : order(head.recordKey, key);
    if (difference === 0) rows.push(head);
    else if (difference < 0) {
      key = head.recordKey;
      rows = [head];
    }
  }
  let taken = 0;
  for (const queue of queues) {
    if (taken === rows.length || queue.head !== rows[taken]) continue;
    queue.advance();
    taken++;
  }
  return rows;
}

/**
 * - `live` and `dead`: all replicas agree.
 * - `unproven`: all replicas have the same state, but for different reasons. Their records may still be equal.
 * - `differ`: the key must be read.
 */
export type KeyVerdict = 'live' | 'dead' | 'unproven' | 'differ';

/** Decides about a key from its rows. `replicas` is the number of nodes that were asked for its partition. */
export function verdictOf(rows: readonly KeyRow[], replicas: number | undefined): KeyVerdict {
  const { state, proof } = rows[0] as KeyRow;
  if (state === 'unknown' || rows.length !== replicas) return 'differ';
  let verdict: KeyVerdict = state;
  for (const row of rows) {
    if (row.state !== state) return 'differ';
    if (row.proof !== proof) verdict = 'unproven';
  }
  return verdict;
}

/** Estimates from its bytes how far a key is on the way from `first` to `last`, from 0 to 1. */
export function fractionBetween(first: Uint8Array, last: Uint8Array, key: Uint8Array, order: Order): number {
  if (order(key, first) <= 0) return 0;
  if (order(key, last) >= 0) return 1;
  const shared = last.findIndex((byte, at) => byte !== first[at]);
  const from = shared < 0 ? last.length : shared;
  const [start, end, now] = [first, last, key].map((bytes) => {
    let place = 0;
    for (let at = from; at < from + 6; at++) place = place * 256 + (bytes[at] ?? 0);
    return place;
  }) as [number, number, number];
  return start === end ? 0 : Math.abs((now - start) / (end - start));
}
