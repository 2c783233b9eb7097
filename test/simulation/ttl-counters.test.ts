/** A replica rarely misses a touch for long in the `combinations` profile, so these plans restart nodes to cause that. */

import { expect, test } from 'vitest';
import { planOf } from './plan/generate-plan.ts';
import type { FaultPlan } from './plan/seed-plan.ts';
import { runSeed } from './simulation.ts';

test.for([1, 2, 3, 4, 5, 6])(
  'counters survive restarts that hide their touches (seed %i)',
  { tags: 'slow' },
  async (seed) => {
    const plan = planOf(seed, 'updates');
    const faults = Array.from({ length: 4 }, (_, id): FaultPlan => {
      const node = plan.nodes[id % plan.nodes.length] as string;
      return { id, atMs: 3_000 + 2_500 * id, kind: 'restart', node, downMs: 1_800 };
    });
    const { violations, crash } = await runSeed({ ...plan, faults, ttlCounters: 6 });
    expect({ violations, crash }).toEqual({ violations: [], crash: undefined });
  },
);
