/** Replays every plan that has violated a guarantee in the past. */

import { expect, test } from 'vitest';
import { runSeed } from '../simulation.ts';
import { readRegressions } from '../tool/regressions.ts';

// Read at load time, so that a malformed or misnamed file fails the suite even though it gets no test.
const regressions = await readRegressions(import.meta.dirname);

test('every regression has a unique name and identifies its fix', () => {
  expect(new Set(regressions.map(({ name }) => name)).size).toBe(regressions.length);
  expect(regressions.filter(({ fixedIn }) => fixedIn === '').map(({ name }) => name)).toEqual([]);
});

for (const { name, plan } of regressions) {
  test(name, { tags: 'slow' }, async () => {
    const { violations, crash } = await runSeed(plan);
    expect(crash).toBeUndefined();
    expect(violations).toEqual([]);
  });
}
