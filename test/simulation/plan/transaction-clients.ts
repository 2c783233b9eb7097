/** Adds clients that run transactions (`transactors.ts` and `backups.ts`) to another profile's plan. */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { linearizableBucket } from '../../workload/workload-buckets.ts';
import { withMoves } from './address-moves.ts';
import { withBackupStories } from './backup-stories.ts';
import { withClockSteps } from './clock-steps.ts';
import { reconfigurationProfiles } from './draw-reconfiguration.ts';
import { withLowDisks } from './low-disks.ts';
import {
  type ClientPlan,
  type FaultPlan,
  isLinearizable,
  type PlanProfile,
  type SeedPlan,
} from './seed-plan.ts';
import { withSlowNodes } from './slow-nodes.ts';
import { startsInOldFormat } from './starting-format.ts';

/** Separate random streams leave the rest of each plan unchanged. */
const clientStream = 0x1_0000_0000 * 0x7478;
const baseStream = 0x1_0000_0000 * 0x7479;
const backupStream = 0x1_0000_0000 * 0x626b;
const journalStream = 0x1_0000_0000 * 0x6a6e;
const rollingStream = 0x1_0000_0000 * 0x7275;

/** Takes the faults from one of `bases` or from a story with regions, adds slow nodes, and leaves out most other clients. */
export function transactionsPlanOf(
  seed: number,
  bases: readonly PlanProfile[],
  planOf: (seed: number, base: PlanProfile) => SeedPlan,
): SeedPlan {
  const random = new SeededRandom(seed + baseStream);
  const hasRegions = random.percent(20);
  while (hasRegions) {
    // Only the stories with linearizable keys preserve a majority of their replicas.
    const plan = planOf(random.next(), 'regions');
    if (plan.clients.some(isLinearizable)) return withTransactors(withSlowNodes({ ...plan, seed }, 100), 100);
  }
  // A trial of the failure detector would start only after the last transaction.
  const { trial: _, ...base } = planOf(seed, random.pick(bases));
  // A short grace period turns the journal off, and only the profile `deletes` runs long enough to need one.
  const repair =
    base.profile === 'deletes' ? base.repair : base.repair && { ...base.repair, graceMs: undefined };
  const stepping = withClockSteps({ ...base, repair, clients: base.clients.slice(0, 1) }, 25);
  const plan = withSlowNodes(withMoves(withLowDisks(stepping, 5), 5), 100);
  return { ...withTransactors(plan, 100), profile: 'transactions' };
}

/** Takes the faults of the profile `transactions`, with more membership changes and the faults of `backup-stories.ts`, and replaces its clients. */
export function backupsPlanOf(
  seed: number,
  bases: readonly PlanProfile[],
  planOf: (seed: number, base: PlanProfile) => SeedPlan,
): SeedPlan {
  const short = bases.filter((base) => base !== 'deletes');
  const {
    transactors: _transactors,
    resenders: _resenders,
    ...plan
  } = transactionsPlanOf(seed, [...short, ...reconfigurationProfiles], planOf);
  const random = new SeededRandom(seed + backupStream);
  // Small pages make a scan take longer, so that more faults and transactions happen during it.
  const rarePaths = { ...plan.rarePaths, 'scan-page-of-one': random.pick([0, 90]) };
  const profile = plan.regions === undefined ? 'backups' : plan.profile;
  return withBackupStories(random, { ...plan, profile, rarePaths, backupWriters: random.between(1, 3) });
}

/** Turns 30% of the `upgrade` plans with a new cluster into a rolling upgrade under transactions, which has no rollbacks. */
export function withRollingUpgrade(plan: SeedPlan): SeedPlan {
  if (startsInOldFormat(plan) || !new SeededRandom(plan.seed + rollingStream).percent(30)) return plan;
  const firstId = Math.max(0, ...plan.faults.map(({ id }) => id)) + 1;
  const restarts = plan.nodes.map(
    (node, at): FaultPlan => ({
      id: firstId + at,
      atMs: 1_000 * (at + 1),
      kind: 'restart',
      node,
      downMs: 100,
    }),
  );
  const later = plan.faults.map((fault) => ({ ...fault, atMs: fault.atMs + 1_000 * (restarts.length + 5) }));
  const [clients, repair] = [plan.clients.slice(0, 1), plan.repair && { ...plan.repair, graceMs: undefined }];
  return withTransactors({ ...plan, clients, repair, faults: [...restarts, ...later] }, 100);
}

/** An entry lives so briefly that few faults interrupt one. */
export function withAbandonedEntries(plan: SeedPlan): SeedPlan {
  if ((plan.transactors ?? plan.backupWriters) === undefined) return plan;
  const percent = new SeededRandom(plan.seed + journalStream).pick([0, 10, 30]);
  return { ...plan, rarePaths: { ...plan.rarePaths, 'entry-abandoned': percent } };
}

/** Changes `percent` of the seeds. */
export function withTransactors(plan: SeedPlan, percent: number): SeedPlan {
  const random = new SeededRandom(plan.seed + clientStream);
  if (!random.percent(percent)) return plan;
  // The cluster has a linearizable bucket only if a client of the main workload uses it.
  const keys = [{ bucket: linearizableBucket.name, key: 'k1' }];
  const linearizer: ClientPlan = {
    name: 'l1',
    seed: random.next(),
    operations: 5,
    profile: 'linearizer',
    pauseMs: 1_000,
    keys,
  };
  const clients = plan.clients.some(isLinearizable) ? plan.clients : [...plan.clients, linearizer];
  return { ...plan, clients, partitions: Math.min(16, plan.partitions), transactors: random.between(3, 5) };
}
