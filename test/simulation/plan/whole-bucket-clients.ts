/** Adds watchers, scanners or range deleters to another profile's plan. */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { ClientPlan, SeedPlan } from './seed-plan.ts';

const quietMs = 2_000;

/** Adds watchers. Many keys are written once, so a later change can't hide a missed one. */
export function withWatchers(random: SeededRandom, plan: SeedPlan): SeedPlan {
  const watchers = random.between(3, 6);
  const rarePaths = { ...plan.rarePaths, 'watch-piece-of-one': random.pick([0, 50, 90]) };
  const spanMs = Math.max(10_000, ...plan.faults.map(({ atMs }) => atMs));
  const writers = [1, 2, 3].map((number): ClientPlan => {
    const keys = Array.from({ length: 50 }, (_, index) => ({
      bucket: 'default',
      key: `once-${number}-${index + 1}`,
    }));
    const pauseMs = Math.floor((spanMs * 0.8) / keys.length);
    return {
      name: `o${number}`,
      seed: random.next(),
      operations: keys.length,
      profile: 'blind',
      pauseMs,
      keys,
    };
  });
  return {
    ...plan,
    profile: 'watches',
    watchers,
    rarePaths,
    // A watch can move to another replica after an anti-entropy exchange with it.
    repair: { ...plan.repair, comparisonMs: random.pick([200, 400, 1_000]) },
    clients: [...writers, ...plan.clients.slice(0, 4)],
  };
}

/** Adds scanners, and more keys with and without a group in a few partitions. */
export function withScanners(random: SeededRandom, plan: SeedPlan): SeedPlan {
  const keys = Array.from({ length: 20 }, (_, index) => {
    const group = ['', 'g1:', 'g2:'][index % 3];
    return { bucket: 'default', key: `${group}row-${index + 1}` };
  });
  const spanMs = Math.max(10_000, ...plan.faults.map(({ atMs }) => atMs));
  const writers = (['blind', 'deleter', 'mixed'] as const).map((profile, index): ClientPlan => {
    const operations = random.between(60, 120);
    const pauseMs = Math.floor((spanMs * 0.6) / operations);
    return { name: `r${index + 1}`, seed: random.next(), operations, profile, pauseMs, keys };
  });
  return {
    ...plan,
    profile: 'scans',
    partitions: random.pick([8, 16]),
    clients: [...writers, ...plan.clients.slice(0, 4)],
    // The first write to a key group requires all members to be up.
    faults: plan.faults.map((fault) => ({ ...fault, atMs: fault.atMs + quietMs })),
    rarePaths: {
      ...plan.rarePaths,
      'scan-page-of-one': random.pick([0, 30, 90]),
      'scan-without-hash': random.pick([0, 30, 90]),
      'scan-without-index': random.pick([0, 0, 30]),
    },
    scanners: random.between(3, 5),
  };
}

/** Adds range deleters. Clocks must be correct, because the cutoff is a timestamp. */
export function withRangeDeleters(random: SeededRandom, plan: SeedPlan): SeedPlan {
  const clocks = plan.nodes.map((node) => ({ node, wallOffsetMicros: 0, driftPpm: 0 }));
  const clients = plan.clients.slice(0, 3);
  return { ...plan, profile: 'range-deletes', clocks, clients, rangeDeleters: random.between(1, 2) };
}
