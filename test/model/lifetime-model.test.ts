import { expect, test } from 'vitest';
import { runLifetimeModel } from './lifetime-model.ts';

const seeds = Array.from({ length: 300 }, (_, index) => index + 1);

test('nothing that was removed or has expired returns, and no addition is lost', () => {
  expect(seeds.flatMap((seed) => runLifetimeModel(seed)?.concat(` with seed ${seed}`) ?? [])).toEqual([]);
});

test.for(['has returned', 'is lost'])('with one expiry for all lifetimes, an addition %s', (problem) => {
  expect(seeds.some((seed) => runLifetimeModel(seed, 'one-lifetime')?.endsWith(problem))).toBe(true);
});
