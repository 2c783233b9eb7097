/**
 * Adds a faulty time server to another profile's plan. All wall clocks step together and are corrected later. After a forward step,
 * the hybrid clocks stay ahead of the wall clocks.
 */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { ClientPlan, FaultPlan, SeedPlan } from './seed-plan.ts';

/** A separate random stream leaves the rest of each plan unchanged. */
const steppingStream = 0x1_0000_0000 * 0x7374;
const dayMs = 86_400_000;

/** In `percent` of the seeds, steps the clocks once or twice, and adds a client that leaves values with a TTL behind. */
export function withClockSteps(plan: SeedPlan, percent: number): SeedPlan {
  const random = new SeededRandom(plan.seed + steppingStream);
  if (!random.percent(percent)) return plan;
  let id = Math.max(0, ...plan.faults.map((fault) => fault.id));
  const step = (atMs: number, direction: number): FaultPlan => ({
    id: ++id,
    atMs,
    kind: 'clock-step',
    nodes: plan.nodes,
    byMs: direction * random.pick([30_000, 600_000, dayMs, 400 * dayMs]),
    forMs: random.between(500, 3_000),
  });
  // The first step comes early, so that garbage collection has time to reach the values that are written after it.
  const steps = [step(random.between(0, 2_000), 1)];
  if (random.percent(50)) {
    const spanMs = Math.max(8_000, ...plan.faults.map(({ atMs }) => atMs));
    steps.push(step(random.between(5_000, spanMs), random.pick([-1, 1])));
  }
  // Other clients would overwrite the values, so this client has its own keys.
  const expirer: ClientPlan = {
    name: 'ttl',
    seed: random.next(),
    operations: 50,
    profile: 'expirer',
    pauseMs: 150,
    keys: ['default', 'lww'].flatMap((bucket) => [1, 2, 3].map((n) => ({ bucket, key: `ttl-${n}` }))),
  };
  const faults = [...plan.faults, ...steps].sort((a, b) => a.atMs - b.atMs);
  return { ...plan, faults, clients: [...plan.clients, expirer] };
}
