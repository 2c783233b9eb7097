/** Adds sick nodes to another profile's plan, and clients that resend their writes to get around them. */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { FaultPlan, PlanProfile, SeedPlan } from './seed-plan.ts';

/** Separate random streams leave the rest of each plan unchanged. */
const faultStream = 0x1_0000_0000 * 0x736c;
const baseStream = 0x1_0000_0000 * 0x736d;
/** A node that is frozen for this long can no longer adopt the hybrid clocks of its peers. */
const longFreezeMs = 11_000;

export function slowNodesPlanOf(seed: number, planOf: (base: PlanProfile) => SeedPlan): SeedPlan {
  const base = new SeededRandom(seed + baseStream).pick([
    'linearizable',
    'linearizable',
    'updates',
    'crash',
  ] as const);
  return { ...withSlowNodes(planOf(base), 100), profile: 'slow-nodes' };
}

/** Changes `percent` of the seeds. */
export function withSlowNodes(plan: SeedPlan, percent: number): SeedPlan {
  const random = new SeededRandom(plan.seed + faultStream);
  if (!random.percent(percent)) return plan;
  const firstId = Math.max(0, ...plan.faults.map(({ id }) => id)) + 1;
  const spanMs = Math.max(8_000, ...plan.faults.map(({ atMs }) => atMs));
  const added = Array.from({ length: random.between(4, 8) }, (_, index): FaultPlan => {
    const kind = random.pick(['hung-disk', 'hung-disk', 'slow-disk', 'suspend', 'freeze', 'freeze'] as const);
    // Garbage collection assumes that no clock stops for most of the grace period.
    const isLong = kind === 'freeze' && plan.repair?.graceMs === undefined && random.percent(15);
    const forMs = isLong ? longFreezeMs : random.between(600, 3_000);
    const fault = {
      id: firstId + index,
      atMs: random.between(0, spanMs),
      node: random.pick(plan.nodes),
      forMs,
    };
    return kind === 'slow-disk' ? { ...fault, kind, factor: 200 } : { ...fault, kind };
  });
  return { ...plan, faults: [...plan.faults, ...added].sort((a, b) => a.atMs - b.atMs), resenders: 3 };
}
