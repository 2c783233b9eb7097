/** The clients for one round of a chaos run. Each round uses new keys, so that later writes can't hide the loss of earlier data. */

import type { KeyName } from '../simulation/plan/seed-plan.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { Profile, WorkloadPlan } from '../workload/client.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';

const usualPauseMs = 15;
const ledgerPauseMs = 20;

/** The number of clients for each profile and bucket. */
const crew: readonly { readonly profile: Profile; readonly count: number; readonly bucket: string }[] = [
  { profile: 'ledger', count: 3, bucket: 'default' },
  { profile: 'register', count: 4, bucket: 'default' },
  { profile: 'session', count: 3, bucket: 'default' },
  { profile: 'merger', count: 3, bucket: 'default' },
  { profile: 'blind', count: 1, bucket: 'default' },
  { profile: 'blind', count: 1, bucket: 'lww' },
  { profile: 'retrier', count: 3, bucket: 'default' },
  { profile: 'deleter', count: 2, bucket: 'default' },
  { profile: 'expirer', count: 1, bucket: 'short-lived' },
  { profile: 'batcher', count: 1, bucket: 'default' },
  { profile: 'streamer', count: 1, bucket: 'default' },
  { profile: 'mixed', count: 2, bucket: 'default' },
  { profile: 'mixed', count: 1, bucket: 'lww' },
];

const ownKeys = 40;
const sharedKeys = 150;
const hotKeys = 3;

/** Returns a round's clients, which run until they are stopped. */
export function roundClients(
  round: number,
  random: SeededRandom,
  pauseMs: number = usualPauseMs,
): readonly WorkloadPlan[] {
  const plans: WorkloadPlan[] = [];
  for (const { profile, count, bucket } of crew) {
    for (let index = 0; index < count; index++) {
      const name = `r${round}-${profile}-${bucket}-${index + 1}`;
      plans.push({
        name,
        seed: random.next(),
        operations: Number.POSITIVE_INFINITY,
        profile,
        pauseMs: profile === 'ledger' ? ledgerPauseMs : pauseMs,
        keys: keysOf(profile, name, round, bucket),
      });
    }
  }
  return plans;
}

const linearizersPerRound = 3;
/** Enough keys that few operations race on each, which keeps the linearizability check fast. */
const linearizableKeys = 20;

/** Returns the clients for clusters with a linearizable bucket. */
export function linearizers(round: number, random: SeededRandom): readonly WorkloadPlan[] {
  return Array.from({ length: linearizersPerRound }, (_, index) => ({
    name: `r${round}-linearizer-${index + 1}`,
    seed: random.next(),
    operations: Number.POSITIVE_INFINITY,
    profile: 'linearizer',
    pauseMs: usualPauseMs,
    keys: numbered(linearizableBucket.name, `r${round}/`, linearizableKeys),
  }));
}

function keysOf(profile: Profile, client: string, round: number, bucket: string): readonly KeyName[] {
  if (profile === 'ledger') return [{ bucket, key: `${client}/` }];
  // A register client is the only writer of its keys.
  if (profile === 'register') return numbered(bucket, `${client}/`, ownKeys);
  const shared = numbered(bucket, `r${round}/shared/`, sharedKeys);
  return profile === 'merger' ? [...shared, ...numbered(bucket, `r${round}/hot/`, hotKeys)] : shared;
}

function numbered(bucket: string, prefix: string, count: number): readonly KeyName[] {
  return Array.from({ length: count }, (_, index) => ({ bucket, key: `${prefix}${index}` }));
}
