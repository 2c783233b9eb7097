import { expect, test } from 'vitest';
import { SeededRandom } from '../../../test/support/fakes/seeded-random.ts';
import { type NameRange, RangeIndex } from './range-index.ts';

test('finds the same ranges as a linear search while ranges come and go', () => {
  const random = new SeededRandom(1);
  const name = (): string =>
    Array.from({ length: random.between(0, 3) }, () => random.pick(['\0', 'a', 'b', '\xff'])).join('');
  const index = new RangeIndex<number>();
  const ranges = new Map<number, NameRange>();
  for (let item = 0; item < 2_000; item++) {
    const [from = '', to = ''] = [name(), name()].sort();
    ranges.set(item, { from, to });
    index.add({ from, to }, item);
    if (random.percent(80)) {
      const [removed, range] = random.pick([...ranges]);
      ranges.delete(removed);
      index.delete(range, removed);
    }
    const key = name();
    const expected = [...ranges].flatMap(([each, range]) =>
      range.from <= key && key < range.to ? [each] : [],
    );
    expect(index.itemsAt(key).toSorted((a, b) => a - b)).toEqual(expected);
  }
  for (const [item, range] of ranges) index.delete(range, item);
  expect(index.isEmpty).toBe(true);
});

test('stays balanced when ranges arrive in order', () => {
  const index = new RangeIndex<number>();
  const name = (number: number): string => String(number).padStart(6, '0');
  // A tree without balance would overflow the stack.
  for (let item = 0; item < 50_000; item++) index.add({ from: name(item), to: name(item + 1) }, item);
  expect(index.itemsAt(name(31_415))).toEqual([31_415]);
});
