import { describe, expect, test } from 'vitest';
import { brokenVersionOf } from './all-broken-versions.ts';
import { catchWithSeeds, catchWithTest } from './catch-bug.ts';

describe('a bug does not count as caught', { tags: 'slow' }, () => {
  test('if it cannot be loaded', async () => {
    const bug = { ...brokenVersionOf('gap-not-told'), name: 'no-such-bug' };
    await expect(catchWithSeeds(bug, 1)).rejects.toThrow('unknown planted bug');
  });

  test('if its test passes', async () => {
    await expect(catchWithTest('gap-not-told', 'src/env/backoff.test.ts')).rejects.toThrow('no test in');
  });
});
