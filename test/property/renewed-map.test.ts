/** Checks that `RenewedMap` behaves like a `Map` under any changes, including during iteration. */

import fc from 'fast-check';
import { expect, test } from 'vitest';
import { RenewedMap, RenewedSet } from '../../src/core/renewed-map.ts';

type Change = { readonly set: number } | { readonly delete: number } | 'clear' | 'many';

const changes = fc.array(
  fc.oneof(
    { weight: 5, arbitrary: fc.record({ set: fc.nat({ max: 9 }) }) },
    { weight: 5, arbitrary: fc.record({ delete: fc.nat({ max: 9 }) }) },
    { weight: 1, arbitrary: fc.constant('clear' as const) },
    // Enough changes to make the map move its entries.
    { weight: 2, arbitrary: fc.constant('many' as const) },
  ),
  { maxLength: 30 },
);

type Either = Map<number, number> | RenewedMap<number, number>;

function change(map: Either, what: Change, value: number): void {
  if (what === 'clear') map.clear();
  else if (what === 'many') {
    for (let i = 0; i < 200; i++) {
      map.set(100 + i, value);
      map.delete(100 + i);
    }
  } else if ('set' in what) map.set(what.set, value);
  else map.delete(what.delete);
}

/** Applies `before`, then iterates and applies one change from `during` at each step. Returns what the iteration saw. */
function walked(map: Either, before: readonly Change[], during: readonly Change[], steps: number): unknown {
  let value = 0;
  for (const what of before) change(map, what, value++);
  const seen: [number, number][] = [];
  let step = 0;
  for (const entry of map) {
    seen.push(entry);
    const what = during[step++];
    if (what !== undefined) change(map, what, value++);
    if (step >= steps) break;
  }
  change(map, 'many', value);
  return { seen, size: map.size, after: [...map], values: [...map.values()], has: [map.has(3), map.get(3)] };
}

test('a renewed map behaves like a Map, including during iteration', () => {
  fc.assert(
    fc.property(changes, changes, fc.nat({ max: 40 }), (before, during, steps) => {
      expect(walked(new RenewedMap(), before, during, steps)).toEqual(
        walked(new Map(), before, during, steps),
      );
    }),
  );
});

test('a renewed set holds each item once, in insertion order', () => {
  const set = new RenewedSet<string>();
  for (const item of ['b', 'a', 'b']) set.add(item);
  expect([...set]).toEqual(['b', 'a']);
  expect(set.delete('b')).toBe(true);
  expect(set.delete('b')).toBe(false);
  expect([set.size, set.has('a'), set.has('b')]).toEqual([1, true, false]);
});
