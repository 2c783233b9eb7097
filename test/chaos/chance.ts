/** Random choices for chaos runs. */

import type { SeededRandom } from '../support/fakes/seeded-random.ts';

/** Returns `count` distinct items in random order. */
export function pickSome<Item>(items: readonly Item[], count: number, random: SeededRandom): readonly Item[] {
  const left = [...items];
  const picked: Item[] = [];
  while (picked.length < count && left.length > 0) {
    picked.push(...left.splice(random.below(left.length), 1));
  }
  return picked;
}

/** Splits the items into two non-empty groups, with the smaller group first. */
export function split<Item>(
  items: readonly Item[],
  random: SeededRandom,
): readonly [readonly Item[], readonly Item[]] {
  const few = pickSome(items, random.between(1, items.length >> 1), random);
  return [few, items.filter((item) => !few.includes(item))];
}
