/** Adds clients for linearizable keys, CRDTs or all features to another profile's plan. */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { linearizableBucket } from '../../workload/workload-buckets.ts';
import type { ClientPlan, FaultPlan, SeedPlan } from './seed-plan.ts';
import { withScanners, withWatchers } from './whole-bucket-clients.ts';

/** The most keys per client in a seed with all features. */
const keysMax = 20;

/** Adds clients for linearizable keys, with few other clients. */
export function withLinearizers(random: SeededRandom, plan: SeedPlan): SeedPlan {
  const linearizers = drawLinearizers(random, plan);
  return { ...plan, profile: 'linearizable', clients: [...linearizers, ...plan.clients.slice(0, 2)] };
}

/** Adds clients that compete for a lock while the wall clocks step back and forth. */
export function withLockHolders(random: SeededRandom, plan: SeedPlan): SeedPlan {
  const firstId = Math.max(0, ...plan.faults.map(({ id }) => id)) + 1;
  const steps = Array.from(
    { length: random.between(6, 14) },
    (_, index): FaultPlan => ({
      id: firstId + index,
      atMs: random.between(500, 12_000),
      kind: 'clock-jump',
      node: random.pick(plan.nodes),
      byMs: random.pick([-1, 1]) * random.pick([700, 5_000, 120_000]),
    }),
  );
  const faults = [...plan.faults, ...steps].sort((a, b) => a.atMs - b.atMs);
  const clients = drawLinearizers(random, plan).slice(0, 2);
  return { ...plan, profile: 'locks', clients, faults, lockHolders: random.between(2, 6) };
}

/** Adds plain stubs for every bucket type. The seeds are short and have few other clients, so that many can run. */
export function withPlainStubs(random: SeededRandom, plan: SeedPlan): SeedPlan {
  const others = plan.clients.filter(({ profile }) => profile !== 'updater').slice(0, 1);
  const clients = [...drawLinearizers(random, plan).slice(0, 1), ...others];
  const partitions = Math.min(16, plan.partitions);
  const { trial: _trial, ...rest } = withUpdaters(random, { ...plan, clients, partitions }, 1);
  return { ...hurried(rest), profile: 'stubs', plainStubs: true };
}

function drawLinearizers(random: SeededRandom, plan: SeedPlan): readonly ClientPlan[] {
  const keys = Array.from({ length: random.between(2, 4) }, (_, index) => ({
    bucket: linearizableBucket.name,
    key: `k${index + 1}`,
  }));
  const spanMs = Math.max(10_000, ...plan.faults.map(({ atMs }) => atMs));
  return Array.from({ length: random.between(3, 6) }, (_, index): ClientPlan => {
    const operations = random.between(40, 90);
    const pauseMs = Math.floor((spanMs * random.between(50, 75)) / 100 / operations);
    return { name: `l${index + 1}`, seed: random.next(), operations, profile: 'linearizer', pauseMs, keys };
  });
}

/** Adds clients that update CRDTs on separate keys. */
export function withUpdaters(random: SeededRandom, plan: SeedPlan, count: number): SeedPlan {
  const keys = ['tally-1', 'tally-2', 'fleeting'].map((key) => ({ bucket: 'default', key }));
  const updaters = Array.from({ length: count }, (_, index): ClientPlan => {
    const name = `u${index + 1}`;
    return {
      name,
      seed: random.next(),
      operations: 60,
      profile: 'updater',
      pauseMs: random.between(150, 250),
      keys,
    };
  });
  return { ...plan, clients: [...plan.clients, ...updaters] };
}

/**
 * Adds clients for several features. Each seed omits some, because too much activity can hide a bug. The seeds are short, so that
 * many can run.
 */
export function withAllClients(random: SeededRandom, plan: SeedPlan): SeedPlan {
  const isIn = (): boolean => random.percent(60);
  const others = plan.clients.filter(({ profile }) => profile !== 'updater').slice(0, 4);
  let full: SeedPlan = { ...plan, clients: others, partitions: Math.min(16, plan.partitions) };
  // The scan checker requires a constant replication factor.
  if (isIn() && plan.profile !== 'copies')
    full = { ...withScanners(random, full), scanners: random.between(1, 2) };
  if (isIn()) full = { ...fewerKeys(withWatchers(random, full)), watchers: random.between(1, 2) };
  if (isIn()) full = withUpdaters(random, full, random.between(1, 2));
  if (isIn()) full = { ...full, clients: [...drawLinearizers(random, full).slice(0, 3), ...full.clients] };
  const exchangeMs = random.pick([400, 1_000]);
  return { ...hurried(full), profile: 'everything', repair: { ...full.repair, comparisonMs: exchangeMs } };
}

/** Reduces the keys, because reading them all through every node would take half of the run. */
function fewerKeys(plan: SeedPlan): SeedPlan {
  const clients = plan.clients.map((client): ClientPlan => {
    const keys = client.keys.slice(0, keysMax);
    if (keys.length === client.keys.length) return client;
    const pauseMs = Math.floor((client.pauseMs * client.keys.length) / keysMax);
    return { ...client, keys, operations: keysMax, pauseMs };
  });
  return { ...plan, clients };
}

/** Scales all start times to three fifths. */
function hurried(plan: SeedPlan): SeedPlan {
  const soon = (ms: number): number => Math.round(ms * 0.6);
  const { reconfiguration } = plan;
  const operators = reconfiguration?.operators.map((operator) => ({
    ...operator,
    acts: operator.acts.map((act) => ({ ...act, atMs: soon(act.atMs) })),
  }));
  return {
    ...plan,
    clients: plan.clients.map((client) => ({ ...client, pauseMs: soon(client.pauseMs) })),
    faults: plan.faults.map((fault) => ({ ...fault, atMs: soon(fault.atMs) })),
    ...(reconfiguration !== undefined &&
      operators !== undefined && { reconfiguration: { ...reconfiguration, operators } }),
  };
}
