import { expect, test } from 'vitest';
import { allBrokenVersions, brokenVersionOf } from './all-broken-versions.ts';
import foundBy from './found-by.json' with { type: 'json' };
import { hunt } from './hunt.ts';

const seeds = Object.entries<number>(foundBy);
const names = allBrokenVersions.map(({ name }) => name);

/** Bugs that need more seeds than this are left to `npm run simulate:broken`. */
const quickMax = 30;
/** The fallback search may run 150 seeds at a low priority. `hunt` detects a seed that hangs. */
const timeout = 900_000;
const quick = seeds.filter(([, seed]) => seed <= quickMax);

test('seeds are recorded only for existing bugs, and most bugs are detected early', () => {
  expect(names).toEqual(expect.arrayContaining(seeds.map(([name]) => name)));
  expect(quick.length).toBeGreaterThan(names.length / 2);
});

/** Try the recorded seed first. If the source has changed, that seed may produce a different run, so fall back to a search. */
for (const [index, [version, seed]] of quick.entries()) {
  const tags = index === 0 ? [] : ['slow'];
  test.concurrent(`${version} is detected by seed ${seed}`, { tags, timeout }, async () => {
    const { profile } = brokenVersionOf(version);
    const sighting =
      (await hunt({ version, profile, from: seed, to: seed })) ??
      (await hunt({ version, profile, from: 1, to: 5 * quickMax }));
    expect(sighting?.checkers, 'the planted bug must be detected').toBeDefined();
    if (sighting?.seed !== seed)
      console.log(`To skip this search, update found-by.json: "${version}": ${sighting?.seed}`);
    expect(sighting?.message, 'the patch must not use a name that is gone').not.toMatch(
      /ReferenceError|is not a function/,
    );
  });
}

test('a bug that cannot be loaded is an error, not a detection', async () => {
  await expect(hunt({ version: 'no-such-bug', from: 1, to: 1 })).rejects.toThrow(/unknown planted bug/);
});
