/** Varies the record cache, because the few keys of a run would otherwise always fit, and no node would use its digest table. */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { SeedPlan } from './seed-plan.ts';

const cachesStream = 0x1_0000_0000 * 0x6361;
/** The first size has room for only 16 digests, and the second for no record. The others hold only the smaller records. */
const tinyCacheBytes = [256, 4_096, 20_000, 32_000];

export function withCaches(plan: SeedPlan): SeedPlan {
  if (plan.profile === 'quiet') return plan;
  const random = new SeededRandom(plan.seed + cachesStream);
  const rarePaths = {
    ...plan.rarePaths,
    ...(random.percent(50) && { 'cache-fill-late': 100 }),
    // The first miss makes a node keep digests, so a low rate tests them together with a cache that mostly hits.
    ...(random.percent(40) && { 'record-cache-misses': plan.rarePaths['record-cache-misses'] ?? 2 }),
  };
  return { ...plan, rarePaths, ...(random.percent(25) && { cacheBytes: random.pick(tinyCacheBytes) }) };
}
