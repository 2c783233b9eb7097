/** Adds to the weather of another profile clients that work on whole buckets: watchers, scanners, and those that delete ranges. */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { ClientPlan, SeedPlan } from './seed-plan.ts';

const quietMs = 2_000;

/** Clients that follow all changes. Many keys are written once: a change that was not told stays unknown. */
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
    // A watch can go on at another home once that has been compared.
    repair: { ...plan.repair, comparisonMs: random.pick([200, 400, 1_000]) },
    clients: [...writers, ...plan.clients.slice(0, 4)],
  };
}

/** Some more keys in few partitions, with and without a group, and clients that scan them. */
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
    // The first key with a group needs all members up.
    faults: plan.faults.map((fault) => ({ ...fault, atMs: fault.atMs + quietMs })),
    rarePaths: {
      ...plan.rarePaths,
      'scan-page-of-one': random.pick([0, 30, 90]),
      'scan-without-hash': random.pick([0, 30, 90]),
    },
    scanners: random.between(3, 5),
  };
}

/** Clients that delete ranges and write to them. What they may delete is told by a time, so no clock is wrong. */
export function withRangeDeleters(random: SeededRandom, plan: SeedPlan): SeedPlan {
  const clocks = plan.nodes.map((node) => ({ node, wallOffsetMicros: 0, driftPpm: 0 }));
  const clients = plan.clients.slice(0, 3);
  return { ...plan, profile: 'range-deletes', clocks, clients, rangeDeleters: random.between(1, 2) };
}
