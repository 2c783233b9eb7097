/** Chooses a seed's profile and the settings that depend on it. */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { isReconfiguration, reconfigurationProfiles } from './draw-reconfiguration.ts';
import { withForgetfulNode } from './forgetful-node.ts';
import type { DetectionTrial, PlanProfile, RepairPlan, SeedPlan } from './seed-plan.ts';
import { startsInOldFormat } from './starting-format.ts';

/** Each profile's percentage of the seeds without membership changes. */
const shares: Readonly<Record<PlanProfile, number>> = {
  mixed: 44,
  deletes: 16,
  crash: 5,
  pause: 5,
  partition: 6,
  'wiped-disk': 5,
  'restored-disk': 5,
  skew: 4,
  'slow-peers': 4,
  'long-absence': 4,
  quiet: 2,
  // Needs the Git history.
  upgrade: 0,
  // Like `mixed`, but always with CRDT clients. From seed 1,000 on, half of the other seeds have them too.
  updates: 0,
  linearizable: 0,
  watches: 0,
  scans: 0,
  exports: 0,
  'range-deletes': 0,
  locks: 0,
  restores: 0,
  everything: 0,
  grow: 0,
  shrink: 0,
  replace: 0,
  churn: 0,
  copies: 0,
  addresses: 0,
  // From seed 1,000 on, a tenth of the other seeds step their clocks too.
  'clock-steps': 0,
  // From seed 1,000 on, a third of the other seeds have slow nodes too.
  'slow-nodes': 0,
  stubs: 0,
  history: 0,
  // From seed 1,000 on, a fifth of the other seeds have transactions too.
  transactions: 0,
  backups: 0,
  regions: 0,
  combinations: 0,
  machines: 0,
  users: 0,
  'user-clocks': 0,
  foundings: 0,
};
/** The percentage of all seeds that have membership changes. */
const reconfigurationPercent = 20;

/** All profiles, most frequent first. */
export const planProfiles: readonly PlanProfile[] = Object.keys(shares) as PlanProfile[];

/** `change` is a separate random stream, so that seeds without membership changes are unaffected. */
export function drawProfile(random: SeededRandom, change: SeededRandom): PlanProfile {
  const usual = drawUsual(random);
  return change.percent(reconfigurationPercent) ? change.pick(reconfigurationProfiles) : usual;
}

function drawUsual(random: SeededRandom): PlanProfile {
  let drawn = random.below(100);
  for (const profile of planProfiles) {
    drawn -= shares[profile];
    if (drawn < 0) return profile;
  }
  return 'mixed';
}

/** Returns true for profiles that run long enough to collect tombstones. Their clients do few operations. */
export function isLong(profile: PlanProfile): boolean {
  return profile === 'deletes' || profile === 'long-absence';
}

/** Uses a grace period slightly above the minimum for request timeouts of 2 to 5 s. */
export function drawRepair(random: SeededRandom, profile: PlanProfile): RepairPlan {
  const graceMs = random.between(12_000, 15_000);
  const often = random.pick([1_000, 1_500, 2_000]);
  const exchangeMs = random.pick([1_000, 2_000, 2_000, 5_000]);
  const isShort = random.percent(25);
  if (isLong(profile)) return { graceMs, comparisonMs: often };
  return isShort ? { graceMs, comparisonMs: exchangeMs } : { comparisonMs: exchangeMs };
}

/** A trial adds several seconds to a run, so most seeds have none. */
export function drawTrial(random: SeededRandom, profile: PlanProfile): DetectionTrial | undefined {
  const drawn = random.pick(['crash', 'power', 'link'] as const);
  if (isReconfiguration(profile)) return undefined;
  const percent = profile === 'quiet' ? 100 : isLong(profile) ? 0 : profile === 'mixed' ? 8 : 25;
  return random.percent(percent) ? drawn : undefined;
}

/**
 * Enables vector clock compaction in most seeds, with the shortest safe delay. A partition can hold a message for its whole
 * duration, and deliver it after the sender has lost the data. Nodes also run anti-entropy and open epochs often, so that there is
 * something to compact.
 */
export function withClosedEpochs(random: SeededRandom, plan: SeedPlan): SeedPlan {
  const { profile, faults, repair, rarePaths } = plan;
  const spareMs = random.between(800, 2_500);
  const newEpochs = random.between(5, 40);
  // Each new map restarts the delay, so membership changes rarely leave enough time.
  const isLeftOut = random.percent(profile !== undefined && isReconfiguration(profile) ? 80 : 15);
  if (isLeftOut || startsInOldFormat(plan) || repair === undefined) return plan;
  const delaysMs = faults.map((fault) =>
    fault.kind === 'partition' ? fault.forMs : fault.kind === 'slow-link' ? fault.extraMs : 0,
  );
  const losesDisk = faults.some(({ kind }) => ['wipe', 'restore', 'bit-flip'].includes(kind));
  const forgets = !losesDisk && random.percent(profile === 'crash' ? 60 : profile === 'mixed' ? 15 : 0);
  return {
    ...(forgets ? withForgetfulNode(random, plan) : plan),
    repair: {
      ...repair,
      comparisonMs: Math.min(1_000, repair.comparisonMs),
      closingGraceMs: Math.max(0, ...delaysMs) + spareMs,
    },
    rarePaths: { ...rarePaths, 'epoch-not-continued': newEpochs },
  };
}
