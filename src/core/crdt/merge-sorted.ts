/**
 * Merges two sorted, duplicate-free lists. `join` receives the matching item from each list, or `undefined` if a list has none, and
 * returns the item to keep. Returns `a` itself if the result has the same items.
 */
export function mergeSorted<Item>(
  a: readonly Item[],
  b: readonly Item[],
  compare: (x: Item, y: Item) => number,
  join: (x: Item | undefined, y: Item | undefined) => Item | undefined,
): readonly Item[] {
  /** Allocated only once the result differs from `a`, because most merges leave one side unchanged. */
  let merged: Item[] | undefined;
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    const order = i === a.length ? 1 : j === b.length ? -1 : compare(a[i] as Item, b[j] as Item);
    const x = order <= 0 ? a[i] : undefined;
    const y = order >= 0 ? b[j] : undefined;
    const item = join(x, y);
    if (item !== x) merged ??= a.slice(0, i);
    if (item !== undefined) merged?.push(item);
    if (order <= 0) i++;
    if (order >= 0) j++;
  }
  return merged ?? a;
}
