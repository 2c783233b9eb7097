/** Binary search in sorted lists. */

type Compare<Key> = (a: Key, b: Key) => number;

/** Returns the index of the first item that doesn't precede `key`, or the length of the list if there is none. */
export function lowerBound<Key>(items: readonly Key[], key: Key, compare: Compare<Key>): number {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compare(items[middle] as Key, key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns the first item that compares equal to `key`. */
export function findSorted<Key, Item extends Key>(
  items: readonly Item[],
  key: Key,
  compare: Compare<Key>,
): Item | undefined {
  const item = items[lowerBound(items, key, compare)];
  return item !== undefined && compare(item, key) === 0 ? item : undefined;
}
