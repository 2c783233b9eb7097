import { expect, test } from 'vitest';
import { KeptValues } from './deletions-keep-later.ts';

test('a range deletion may remove earlier writes but not later ones', () => {
  const kept = new KeptValues('default');
  kept.acknowledged('old', { number: 1, invokedMicros: 5_000 });
  kept.deletes(10_000);
  kept.acknowledged('new', { number: 2, invokedMicros: 20_000 });
  kept.read('old', [], kept.least('old'), 30);
  kept.read('new', [1, 3], kept.least('new'), 30);
  expect(kept.violations).toEqual([]);
  kept.read('new', [1], kept.least('new'), 31);
  expect(kept.violations).toMatchObject([{ checker: 'deletions-keep-later', key: 'new', atMs: 31 }]);
});

test('a deletion that starts during a read may remove the value', () => {
  const kept = new KeptValues('default');
  kept.acknowledged('k', { number: 1, invokedMicros: 10_000 });
  const least = kept.least('k');
  kept.deletes(20_000);
  kept.read('k', [], least, 30);
  expect(kept.violations).toEqual([]);
});
