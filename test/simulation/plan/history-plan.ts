import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { historyBuckets, isLinearizableBucket, linearizableBucket } from '../../workload/workload-buckets.ts';
import { isLinearizable, type PlanProfile, type SeedPlan } from './seed-plan.ts';

const historyStream = 0x1_0000_0000 * 0x6869;

/** Adds the clients of `historians.ts` to the faults of one of `bases`, or of a story with regions. */
export function historyPlanOf(
  seed: number,
  bases: readonly PlanProfile[],
  planOf: (seed: number, base: PlanProfile) => SeedPlan,
): SeedPlan {
  const random = new SeededRandom(seed + historyStream);
  const hasRegions = random.percent(20);
  while (hasRegions) {
    // Only the stories with linearizable keys preserve a majority of their replicas.
    const { regions, ...plan } = planOf(random.next(), 'regions');
    if (regions === undefined || !plan.clients.some(isLinearizable)) continue;
    const { copies } = regions;
    const added = historyBuckets.map(({ name }) => [
      name,
      copies?.[isLinearizableBucket(name) ? linearizableBucket.name : 'default'],
    ]);
    const placed =
      copies === undefined ? regions : { ...regions, copies: { ...copies, ...Object.fromEntries(added) } };
    return { ...plan, seed, regions: placed, plainStubs: false, historians: true };
  }
  const { trial: _, ...base } = planOf(seed, random.pick(bases));
  const clients = base.clients.slice(0, 1);
  return {
    ...base,
    clients,
    partitions: Math.min(16, base.partitions),
    profile: 'history',
    historians: true,
  };
}
