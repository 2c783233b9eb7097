import fc from 'fast-check';
import { expect, test } from 'vitest';
import { HeavyHitters } from './heavy-hitters.ts';

test('counts are exact while there is room', () => {
  const hitters = new HeavyHitters(3);
  for (const name of ['a', 'b', 'a', 'c', 'a', 'b']) hitters.add(name);
  expect(hitters.top(2)).toEqual([
    { name: 'a', count: 3, error: 0 },
    { name: 'b', count: 2, error: 0 },
  ]);
});

test('finds a frequent item among many unique ones', () => {
  const hitters = new HeavyHitters(10);
  for (let index = 0; index < 10_000; index++) hitters.add(index % 4 === 0 ? 'hot' : `once ${index}`);
  expect(hitters.top(5).map(({ name }) => name)).toEqual(['hot']);
  expect(hitters.top(1)[0]?.count).toBeGreaterThanOrEqual(2_500);
});

test('never undercounts, and overcounts by at most the error bound', () => {
  const names = fc.array(fc.integer({ min: 0, max: 12 }).map(String), { maxLength: 300 });
  fc.assert(
    fc.property(names, (added) => {
      const hitters = new HeavyHitters(5);
      const counts = new Map<string, number>();
      for (const name of added) {
        hitters.add(name);
        counts.set(name, (counts.get(name) ?? 0) + 1);
      }
      for (const { name, count, error } of hitters.top(100)) {
        const real = counts.get(name) ?? 0;
        expect(count).toBeGreaterThanOrEqual(real);
        expect(count - error).toBeLessThanOrEqual(real);
      }
    }),
  );
});
