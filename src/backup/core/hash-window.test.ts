import fc from 'fast-check';
import { expect, test } from 'vitest';
import { HashWindow } from './hash-window.ts';

test('successive windows report each missing hash exactly once, and never one that was added', () => {
  const hash = fc.nat(200);
  fc.assert(
    fc.property(
      fc.uniqueArray(hash, { size: 'large' }),
      fc.integer({ min: 4, max: 40 }),
      (added, capacity) => {
        const all = Array.from({ length: 201 }, (_, one) => one);
        const missing: number[] = [];
        for (let from = 0; Number.isFinite(from); ) {
          const window = new HashWindow(from, capacity);
          for (const one of added) window.add(one);
          missing.push(...all.filter((one) => window.lacks(one)));
          from = window.to;
        }
        expect(missing).toEqual(all.filter((one) => !added.includes(one)));
      },
    ),
  );
});

test('a window grows until it reaches its capacity', () => {
  const window = new HashWindow(0, 5_000);
  for (let hash = 5_000; hash > 0; hash--) window.add(hash);
  expect([window.to, window.lacks(0), window.lacks(1), window.lacks(5_000)]).toEqual([
    Infinity,
    true,
    false,
    false,
  ]);
  window.add(0);
  expect([window.to, window.lacks(0)]).toEqual([3_751, false]);
});
