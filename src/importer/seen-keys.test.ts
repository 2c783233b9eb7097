import { expect, test } from 'vitest';
import { SeenKeys } from './seen-keys.ts';

test('finds early and late duplicates among millions of keys, and no others', () => {
  const seen = new SeenKeys();
  let duplicates = 0;
  for (let n = 0; n < 1_600_000; n++) if (seen.repeats(`k${n}`)) duplicates++;
  expect([duplicates, seen.repeats('k0'), seen.repeats('k1599999')]).toEqual([0, true, true]);
});
