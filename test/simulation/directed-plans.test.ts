import { expect, test } from 'vitest';
import { outrankedWrites, rejectedRetries, watchedTouches } from './plan/directed-plans.ts';
import { runSeed } from './simulation.ts';

test.each([
  ['a replica stamps writes below those that it has missed', outrankedWrites],
  ['retries are rejected after their first attempts were stored', rejectedRetries],
  ['clients change the TTLs of watched keys', watchedTouches],
])('every guarantee holds while %s', { tags: 'gate' }, async (_, planOf) => {
  for (const seed of [1, 2, 3]) {
    const { violations, crash } = await runSeed(planOf(seed));
    expect({ violations, crash }).toEqual({ violations: [], crash: undefined });
  }
});
