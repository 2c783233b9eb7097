/**
 * A scenario in which one machine repeatedly loses power while most writes are buffered. Its replica loses writes that its peers
 * have, and continues in new epochs. This is the only way for a live store to be missing writes from its own epochs.
 */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { FaultPlan, SeedPlan } from './seed-plan.ts';

/** With a lower share, frequent syncs would leave nothing to lose. */
const bufferedPercent = 97;

/** No other machine loses power, because nothing is guaranteed if two replicas lose data. The plan must not lose a disk either. */
export function withForgetfulNode(random: SeededRandom, plan: SeedPlan): SeedPlan {
  const node = random.pick(plan.nodes);
  const lastMs = Math.max(...plan.faults.map(({ atMs }) => atMs));
  const others = plan.faults.map((fault) => (fault.kind === 'crash' ? { ...fault, power: false } : fault));
  const cuts = Array.from(
    { length: random.between(8, 16) },
    (): FaultPlan => ({
      id: 0,
      atMs: random.between(500, lastMs),
      kind: 'crash',
      node,
      downMs: random.between(10, 200),
      power: true,
      midWrite: true,
    }),
  );
  const faults = [...others, ...cuts].sort((a, b) => a.atMs - b.atMs);
  return {
    ...plan,
    faults: faults.map((fault, index) => ({ ...fault, id: index + 1 })),
    clients: plan.clients.map((client) => ({ ...client, bufferedPercent })),
  };
}
