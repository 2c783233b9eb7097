/** Adds disks that run short of space to another profile's plan. Any number of nodes may be affected, because no data is lost. */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { FaultPlan, SeedPlan } from './seed-plan.ts';

/** A separate random stream leaves the rest of each plan unchanged. */
const lowDisksStream = 0x1_0000_0000 * 0x6c64;

/** Adds up to four such faults in `percent` of the seeds. */
export function withLowDisks(plan: SeedPlan, percent: number): SeedPlan {
  const random = new SeededRandom(plan.seed + lowDisksStream);
  if (!random.percent(percent)) return plan;
  const lastId = Math.max(0, ...plan.faults.map(({ id }) => id));
  const spanMs = Math.max(1_000, ...plan.faults.map(({ atMs }) => atMs));
  const added = Array.from(
    { length: random.between(1, 4) },
    (_, index): FaultPlan => ({
      id: lastId + index + 1,
      atMs: random.between(0, spanMs),
      kind: 'disk-low',
      node: random.pick(plan.nodes),
      isFull: random.percent(70),
      forMs: random.between(1_000, 8_000),
    }),
  );
  return { ...plan, faults: [...plan.faults, ...added].sort((a, b) => a.atMs - b.atMs) };
}
