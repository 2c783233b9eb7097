import { expect, test } from 'vitest';
import { type CacheUsage, hitRate } from './cache-usage.ts';

const before: CacheUsage = { recordBytes: 0, digestBytes: 0, reads: 1_000, hits: 100 };

test.each([
  ['only the reads since the first scrape', { reads: 1_100, hits: 190 }, 0.9],
  ['nothing without reads', {}, Number.NaN],
])('the hit rate counts %s', (_, after, rate) => {
  expect(hitRate(before, { ...before, ...after })).toBe(rate);
});
