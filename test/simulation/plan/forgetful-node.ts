/**
 * One machine loses power again and again, and most writes do not wait for the disk. So its replica forgets writes that the others have,
 * and goes on with the same keys in new epochs: the only way in which an epoch of a living store has writes that the store does not know.
 */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { FaultPlan, SeedPlan } from './seed-plan.ts';

/** In percent: with fewer, somebody waits for the disk all the time, and nothing is forgotten. */
const bufferedPercent = 97;

/** The other machines keep their power, because nothing is promised of what two replicas forget. The plan may not lose a disk either. */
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
