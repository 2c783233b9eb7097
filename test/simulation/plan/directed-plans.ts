/** Small plans that provoke one race many times. A random seed reaches each of these races only once in dozens of runs. */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { calmDisk, calmNetwork } from '../world/test-world.ts';
import { numbered } from './draw-faults.ts';
import type { ClientProfile, SeedPlan } from './seed-plan.ts';

const nodes = ['n1', 'n2', 'n3'];
const spanMs = 6_000;

/** One replica lags, and its clock is behind by less than it can measure. It stamps its writes below those that it has missed. */
export function outrankedWrites(seed: number): SeedPlan {
  const plan = planWith(
    seed,
    'lww',
    [...Array<ClientProfile>(8).fill('retrier'), 'blind', 'reader', 'reader'],
    16,
  );
  const lag = { kind: 'slow-link', atMs: 0, to: 'n3', extraMs: 200, forMs: 2 * spanMs } as const;
  // A restart discards the precise measurements from before the lag.
  const restart = { kind: 'restart', atMs: 1, node: 'n3', downMs: 0 } as const;
  return {
    ...plan,
    clocks: nodes.map((node) => ({ node, wallOffsetMicros: node === 'n3' ? -180_000 : 0, driftPpm: 0 })),
    faults: numbered([{ ...lag, from: 'n1' }, { ...lag, from: 'n2' }, restart]),
  };
}

/** All replicas are cut off from each other. They store first attempts until they notice, and then reject the retries. */
export function rejectedRetries(seed: number): SeedPlan {
  const plan = planWith(seed, 'default', Array<ClientProfile>(8).fill('retrier'));
  const cut = { kind: 'partition', atMs: 500, direction: 'both', forMs: spanMs } as const;
  return {
    ...plan,
    clients: plan.clients.map((client) => ({ ...client, operations: 60, writeTimeoutMs: 700 })),
    faults: numbered([
      { ...cut, from: ['n1'], to: ['n2', 'n3'] },
      { ...cut, from: ['n2'], to: ['n3'] },
    ]),
  };
}

/** Clients keep changing the TTLs of watched keys, and many of those TTLs outlast the run. */
export function watchedTouches(seed: number): SeedPlan {
  return { ...planWith(seed, 'default', ['expirer', 'expirer', 'expirer', 'expirer'], 30), watchers: 2 };
}

function planWith(seed: number, bucket: string, profiles: readonly ClientProfile[], keyCount = 2): SeedPlan {
  const random = new SeededRandom(seed);
  const keys = Array.from({ length: keyCount }, (_, index) => ({ bucket, key: `k${index + 1}` }));
  return {
    seed,
    profile: 'mixed',
    nodes,
    partitions: 8,
    network: calmNetwork,
    disk: calmDisk,
    clocks: [],
    clients: profiles.map((profile, index) => ({
      name: `c${index + 1}`,
      seed: random.next(),
      operations: 120,
      profile,
      pauseMs: 30,
      keys,
    })),
    faults: [],
    rarePaths: {},
  };
}
