/** What a seed is about, and how long and busy it is then. */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { isReconfiguration, reconfigurationProfiles } from './draw-reconfiguration.ts';
import { withForgetfulNode } from './forgetful-node.ts';
import type { DetectionTrial, PlanProfile, RepairPlan, SeedPlan } from './seed-plan.ts';

/** In a hundred of the seeds whose members do not change. */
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
  // Needs the history of the repository.
  upgrade: 0,
  // Like `mixed`, and all of them have what half of the others have from seed 1,000 on.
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
};
/** Of all seeds. */
const reconfigurationPercent = 20;

/** All of them, the most frequent first. */
export const planProfiles: readonly PlanProfile[] = Object.keys(shares) as PlanProfile[];

/** `change`: another stream of chance, so that the other seeds are what they were. */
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

/** Seeds in which tombstones grow old: they take long, so their clients do little. */
export function isLong(profile: PlanProfile): boolean {
  return profile === 'deletes' || profile === 'long-absence';
}

/** The least grace that a configuration with requests of 2 to 5 s may have, and a little more. */
export function drawRepair(random: SeededRandom, profile: PlanProfile): RepairPlan {
  const graceMs = random.between(12_000, 15_000);
  const often = random.pick([1_000, 1_500, 2_000]);
  const exchangeMs = random.pick([1_000, 2_000, 2_000, 5_000]);
  const isShort = random.percent(25);
  if (isLong(profile)) return { graceMs, comparisonMs: often };
  return isShort ? { graceMs, comparisonMs: exchangeMs } : { comparisonMs: exchangeMs };
}

/** Takes seconds of a run that is over otherwise, so most seeds have none. */
export function drawTrial(random: SeededRandom, profile: PlanProfile): DetectionTrial | undefined {
  const drawn = random.pick(['crash', 'power', 'link'] as const);
  if (isReconfiguration(profile)) return undefined;
  const percent = profile === 'quiet' ? 100 : isLong(profile) ? 0 : profile === 'mixed' ? 8 : 25;
  return random.percent(percent) ? drawn : undefined;
}

/**
 * In most seeds epochs are closed, as soon as the faults allow: a message may be under way for as long as a network is cut, and then reach a
 * node though its sender has forgotten what it says. Nodes compare and open epochs often, so that there is something to close.
 */
export function withClosedEpochs(random: SeededRandom, plan: SeedPlan): SeedPlan {
  const { profile, faults, repair, rarePaths } = plan;
  const spareMs = random.between(800, 2_500);
  const newEpochs = random.between(5, 40);
  // Each new map begins the wait anew, so changes of members seldom leave the time. An earlier release could not come back afterwards.
  const isLeftOut = random.percent(profile !== undefined && isReconfiguration(profile) ? 80 : 15);
  if (isLeftOut || profile === 'upgrade' || repair === undefined) return plan;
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
