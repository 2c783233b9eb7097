/**
 * Checks that each outage scenario gives the liveness checker something to check.
 *
 * @module-tag slow
 */

import { expect, test } from 'vitest';
import { planOf } from './plan/generate-plan.ts';
import { outageStoryOf } from './plan/watch-outages.ts';
import { runSeed } from './simulation.ts';

// In the last four seeds, a disk hangs, a replica syncs over slow links, a disk is full, and a disk fails all reads.
test.for([21, 25, 29, 33, 37, 69, 85, 109, 169].map((seed) => ({ seed, story: outageStoryOf(seed) })))(
  'watches meet their deadlines in the scenario $story of seed $seed',
  async ({ seed, story }) => {
    const { violations, crash, counts } = await runSeed(planOf(seed, 'watches'));
    expect({ violations, crash }).toEqual({ violations: [], crash: undefined });
    const hasOutage = story !== 'new-buckets';
    expect(counts.watches?.[hasOutage ? 'degradedChanges' : 'changes']).toBeGreaterThanOrEqual(30);
    expect(counts.watches?.[hasOutage ? 'degradedSyncs' : 'syncs']).toBeGreaterThanOrEqual(3);
  },
);
