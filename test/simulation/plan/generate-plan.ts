/**
 * Generates a plan from a seed. Each seed varies the intensities and omits some kinds of faults entirely. This is swarm testing
 * (Groce et al., ISSTA 2012), which finds bugs that a uniform mix hides.
 */

import type { RarePath } from '../../../src/env/rare-path.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { withMoves } from './address-moves.ts';
import { withCaches } from './caches.ts';
import { withClockSteps } from './clock-steps.ts';
import { combinationsPlanOf } from './combinations.ts';
import { drawFaults, type FaultConstraints } from './draw-faults.ts';
import { drawProfile, drawRepair, drawTrial, isLong, withClosedEpochs } from './draw-profile.ts';
import {
  drawReconfiguration,
  duringChanges,
  isReconfiguration,
  reconfigurationProfiles,
} from './draw-reconfiguration.ts';
import {
  withAllClients,
  withLinearizers,
  withLockHolders,
  withPlainStubs,
  withUpdaters,
} from './feature-clients.ts';
import { foundingPlanOf } from './founding-plan.ts';
import { historyPlanOf } from './history-plan.ts';
import { withLateFounder } from './late-founder.ts';
import { storyOf, withStory } from './linearizable-stories.ts';
import { withLowDisks } from './low-disks.ts';
import { machinesPlanOf } from './machines.ts';
import { drawProfileFaults } from './profile-faults.ts';
import { regionsPlanOf } from './region-stories.ts';
import type {
  ClientPlan,
  ClientProfile,
  ClockPlan,
  DiskWeather,
  FaultPlan,
  KeyName,
  NetworkWeather,
  PlanProfile,
  SeedPlan,
} from './seed-plan.ts';
import { slowNodesPlanOf, withSlowNodes } from './slow-nodes.ts';
import { startsInOldFormat, withStartingFormat } from './starting-format.ts';
import {
  backupsPlanOf,
  transactionsPlanOf,
  withAbandonedEntries,
  withRollingUpgrade,
  withTransactors,
} from './transaction-clients.ts';
import { userClocksPlanOf, usersPlanOf } from './user-stories.ts';
import { outageStoryOf, withOutageStory } from './watch-outages.ts';
import { watchStoryOf, withWatchStory } from './watch-stories.ts';
import { withRangeDeleters, withScanners, withWatchers } from './whole-bucket-clients.ts';

/** Separates the plan's random stream from the world's. */
const planStream = 0x1_0000_0000 * 0x706c;
const addressesStream = 0x1_0000_0000 * 0x6164;
const clockStepsStream = 0x1_0000_0000 * 0x6373;
const profileStream = 0x1_0000_0000 * 0x7072;
const changingStream = 0x1_0000_0000 * 0x726d;
const reconfigurationStream = 0x1_0000_0000 * 0x7263;
const closingStream = 0x1_0000_0000 * 0x636c;
const updatingStream = 0x1_0000_0000 * 0x7570;
const linearizableStream = 0x1_0000_0000 * 0x6c69;
const watchingStream = 0x1_0000_0000 * 0x7761;
const scanningStream = 0x1_0000_0000 * 0x7363;
const sharingStream = 0x1_0000_0000 * 0x7368;
const exportingStream = 0x1_0000_0000 * 0x6578;
const deletingStream = 0x1_0000_0000 * 0x6465;
const lockingStream = 0x1_0000_0000 * 0x6c6f;
const restoringStream = 0x1_0000_0000 * 0x7273;
const stubsStream = 0x1_0000_0000 * 0x7062;
const everythingStream = 0x1_0000_0000 * 0x616c;
/** Earlier seeds keep the plans that detect planted bugs. */
const firstSeedWithUpdates = 1_000;
/** Corruption is found by a full scan, at one partition per second. */
const corruptedPartitionsMax = 32;

/** Excludes `register` clients, which don't share their keys. */
const profiles: readonly Exclude<ClientProfile, 'register'>[] = [
  'session',
  'merger',
  'blind',
  'retrier',
  'deleter',
  'expirer',
  'batcher',
  'streamer',
  'mixed',
];

/** Profiles in which no disk loses acknowledged imports. */
const storiesOfExports: readonly PlanProfile[] = [
  'crash',
  'pause',
  'partition',
  'skew',
  'slow-peers',
  'quiet',
];

/** The base profiles for linearizable keys, watches and scans. */
const stories: readonly PlanProfile[] = [
  'mixed',
  'mixed',
  'mixed',
  'crash',
  'pause',
  'partition',
  'wiped-disk',
  'restored-disk',
  'skew',
  'slow-peers',
  'deletes',
  ...reconfigurationProfiles,
];

/** `undefined` stands for the seeds that draw their profile. */
const profilesWithStubs: readonly (PlanProfile | undefined)[] = [
  undefined,
  'regions',
  'machines',
  'combinations',
  'restores',
  'clock-steps',
  'slow-nodes',
];

/** Weighted toward deletes. */
const longRunProfiles: readonly ClientProfile[] = [
  'deleter',
  'deleter',
  'deleter',
  'expirer',
  'merger',
  'blind',
  'retrier',
  'batcher',
  'mixed',
];

const lateProfiles: readonly ClientProfile[] = ['deleter', 'deleter', 'session', 'blind', 'retrier', 'mixed'];

/** Newer fault injection points are drawn separately, so that existing seeds keep their plans. */
type LaterPath =
  | `${'scan' | 'watch'}-${string}`
  | `reads-${string}`
  | 'entry-abandoned'
  | 'comparison-ends-late'
  | 'cache-fill-late';

/** The maximum percentage for each fault injection point. Higher values would dominate the run or make it too slow. */
const rarePathMax: Readonly<Record<Exclude<RarePath, LaterPath>, number>> = {
  'group-commit-cut-short': 100,
  'peer-frame-cut-short': 100,
  'peer-flush-late': 50,
  'peer-replies-cut-short': 50,
  'replica-overloaded': 3,
  'read-farthest-first': 50,
  'read-no-digests': 100,
  'read-digest-differs': 50,
  'hedge-at-once': 50,
  'epoch-lease-of-one': 20,
  'epoch-not-continued': 5,
  'repair-needlessly': 30,
  'repair-backlog-full': 30,
  'hint-batch-of-one': 100,
  'hint-delivered-twice': 50,
  'admission-refuses': 3,
  'pipeline-of-one': 100,
  'tree-read-needlessly': 50,
  'tree-stored-early': 50,
  'comparison-page-of-one': 30,
  'record-cache-misses': 100,
  'epochs-used-up': 20,
};

/** Returns the seed's deterministic plan. `about` overrides its profile. */
export function planOf(seed: number, about?: PlanProfile): SeedPlan {
  const plan = withCaches(withAbandonedEntries(profilePlanOf(seed, about)));
  // Each write of a plan that counts the copies between regions must be sent once.
  const hasStubs =
    seed >= firstSeedWithUpdates &&
    profilesWithStubs.includes(about) &&
    plan.regions?.countsWanCopies !== true;
  return hasStubs ? { ...plan, plainStubs: true } : plan;
}

function profilePlanOf(seed: number, about: PlanProfile | undefined): SeedPlan {
  if (about === 'users') return withLateFounder(usersPlanOf(seed));
  if (about === 'user-clocks') return userClocksPlanOf(seed);
  if (about === 'foundings') return foundingPlanOf(seed);
  if (about === 'regions') return regionsPlanOf(seed, (base) => planOf(seed, base));
  if (about === 'combinations') return combinationsPlanOf(seed, (base) => planOf(seed, base));
  if (about === 'machines') return machinesPlanOf(profilePlanOf(seed, 'mixed'));
  if (about === 'slow-nodes') return slowNodesPlanOf(seed, (base) => planOf(seed, base));
  if (about === 'transactions') return withLateFounder(transactionsPlanOf(seed, stories, planOf));
  if (about === 'backups') return withLateFounder(backupsPlanOf(seed, stories, planOf));
  if (about === 'history') return historyPlanOf(seed, stories, planOf);
  if (about === 'everything') {
    const random = new SeededRandom(seed + everythingStream);
    const plan = planOf(seed, random.pick(stories.filter((story) => story !== 'deletes')));
    return withMoves(withAllClients(random, plan), 30);
  }
  if (about === 'stubs') {
    const random = new SeededRandom(seed + stubsStream);
    return withPlainStubs(random, planOf(seed, random.pick(stories.filter((story) => story !== 'deletes'))));
  }
  if (about === 'addresses') {
    const story = new SeededRandom(seed + addressesStream).pick(stories);
    return {
      ...withMoves(planOf(seed, story), 100),
      profile: 'addresses',
      ...(seed % 2 === 0 && { staleDnsMs: 8_000 }),
    };
  }
  if (about === 'clock-steps') {
    const random = new SeededRandom(seed + clockStepsStream);
    const story = random.pick(random.percent(50) ? (['deletes', 'everything'] as const) : stories);
    return { ...withClockSteps(planOf(seed, story), 100), profile: 'clock-steps' };
  }
  if (about === 'linearizable') {
    const random = new SeededRandom(seed + linearizableStream);
    const story = storyOf(seed);
    if (story === undefined) return withLinearizers(random, planOf(seed, random.pick(stories)));
    return { ...withStory(random, planOf(seed, 'mixed'), story), profile: 'linearizable' };
  }
  if (about === 'watches') {
    const random = new SeededRandom(seed + watchingStream);
    const outage = outageStoryOf(seed);
    if (outage !== undefined) return withOutageStory(random, planOf(seed, 'quiet'), outage);
    const story = watchStoryOf(seed);
    if (story !== undefined) return withWatchStory(random, planOf(seed, 'quiet'), story);
    return withTransactors(withWatchers(random, planOf(seed, random.pick(stories))), 40);
  }
  if (about === 'scans') {
    const random = new SeededRandom(seed + scanningStream);
    return withScanners(random, planOf(seed, random.pick(stories.filter((story) => story !== 'copies'))));
  }
  if (about === 'exports') {
    const random = new SeededRandom(seed + exportingStream);
    return {
      ...planOf(seed, random.pick(storiesOfExports)),
      profile: 'exports',
      exporters: random.between(1, 3),
    };
  }
  if (about === 'range-deletes') {
    const random = new SeededRandom(seed + deletingStream);
    return withRangeDeleters(random, planOf(seed, random.pick(['crash', 'partition', 'slow-peers'])));
  }
  if (about === 'locks') {
    const random = new SeededRandom(seed + lockingStream);
    return withLockHolders(random, planOf(seed, random.percent(40) ? 'quiet' : random.pick(stories)));
  }
  if (about === 'restores') {
    const random = new SeededRandom(seed + restoringStream);
    const plan = withLinearizers(random, planOf(seed, random.pick(storiesOfExports)));
    return { ...plan, profile: 'restores', partitions: 16, restores: true };
  }
  // A separate stream keeps a seed's `mixed` plan independent of the other profiles.
  const choice = new SeededRandom(seed + profileStream);
  const drawn = drawProfile(choice, new SeededRandom(seed + changingStream));
  const change = new SeededRandom(seed + reconfigurationStream);
  // This draw preserves the plans of the seeds that detect planted bugs.
  change.next();
  const profile = about ?? drawn;
  const repair = drawRepair(choice, profile);
  const trial = drawTrial(choice, profile);
  const random = new SeededRandom(seed + planStream);
  const spanMs = isLong(profile) ? random.between(40_000, 60_000) : random.between(10_000, 25_000);
  const drawnNodes = Array.from({ length: random.between(5, 7) }, (_, index) => `n${index + 1}`);
  const changes = isReconfiguration(profile) ? drawReconfiguration(change, profile, spanMs) : undefined;
  const nodes = changes?.nodes ?? drawnNodes;
  const bufferedPercent = random.percent(15) ? random.pick([50, 90, 97]) : undefined;
  const field = { nodes, spanMs, buffers: bufferedPercent !== undefined };
  const isQuiet = profile === 'quiet';
  const drawnPartitions = random.pick([16, 32, 64, 128]);
  const drawnPlan: SeedPlan = {
    seed,
    nodes,
    partitions: drawnPartitions,
    network: isQuiet ? calmNetwork(random) : drawNetwork(random),
    disk: drawDisk(random),
    clocks: drawClocks(random, nodes, profile),
    clients: isLong(profile)
      ? drawLongRunClients(random, spanMs, bufferedPercent)
      : drawClients(random, spanMs, bufferedPercent),
    faults: changes?.faults ?? drawFaultsOf(random, profile, field),
    rarePaths: isQuiet ? {} : drawRarePaths(random),
    profile,
    repair,
    ...(trial !== undefined && { trial }),
    ...(changes !== undefined && { reconfiguration: changes.reconfiguration }),
  };
  const rots = drawnPlan.faults.some(({ kind }) => kind === 'bit-flip');
  const partitions = rots ? Math.min(drawnPartitions, corruptedPartitionsMax) : drawnPartitions;
  const plan = rots || changes === undefined ? { ...drawnPlan, partitions } : duringChanges(drawnPlan);
  const closing = withClosedEpochs(new SeededRandom(seed + closingStream), plan);
  const mayStep = about === undefined && !isQuiet && seed >= firstSeedWithUpdates;
  const stepping = withClockSteps(
    withLowDisks(withSharedReads(mayHaveUpdaters(closing)), mayStep ? 10 : 0),
    mayStep ? 10 : 0,
  );
  if (profile === 'upgrade') return withStartingFormat(withRollingUpgrade(stepping));
  return withTransactors(withSlowNodes(stepping, mayStep ? 33 : 0), mayStep ? 20 : 0);
}

/** Adds CRDT clients to `updates` seeds and to half of the later seeds. */
function mayHaveUpdaters(plan: SeedPlan): SeedPlan {
  const { seed, profile } = plan;
  const random = new SeededRandom(seed + updatingStream);
  const count = random.between(2, 4);
  const isDrawn = seed >= firstSeedWithUpdates && !startsInOldFormat(plan) && random.percent(50);
  return isDrawn || profile === 'updates' ? withUpdaters(random, plan, count) : plan;
}

/** Forces shared reads, because few keys are hot enough for reads to queue, and prefetches, because simulated gets take no time. */
function withSharedReads(plan: SeedPlan): SeedPlan {
  if (plan.seed < firstSeedWithUpdates) return plan;
  const random = new SeededRandom(plan.seed + sharingStream);
  return {
    ...plan,
    rarePaths: {
      ...plan.rarePaths,
      'reads-share-early': random.pick([0, 50, 100]),
      'reads-seem-slow': random.pick([0, 0, 0, 0, 30, 100]),
    },
  };
}

function drawFaultsOf(
  random: SeededRandom,
  profile: PlanProfile,
  field: FaultConstraints,
): readonly FaultPlan[] {
  switch (profile) {
    case 'addresses':
    case 'clock-steps':
    case 'slow-nodes':
    case 'stubs':
    case 'history':
    case 'regions':
    case 'combinations':
    case 'machines':
    case 'users':
    case 'user-clocks':
    case 'foundings':
    case 'mixed':
    case 'updates':
    case 'linearizable':
    case 'watches':
    case 'scans':
    case 'exports':
    case 'range-deletes':
    case 'locks':
    case 'transactions':
    case 'backups':
    case 'restores':
    case 'everything':
      return drawFaults(random, field);
    default:
      if (isReconfiguration(profile)) return drawFaults(random, field);
      return drawProfileFaults(random, profile, field);
  }
}

function calmNetwork(random: SeededRandom): NetworkWeather {
  const latencyMin = random.pick([30, 100, 300, 1000]);
  return {
    latencyMin,
    latencyMax: latencyMin * random.between(2, 4),
    lossPercent: 0,
    retransmitMicros: random.between(20, 250) * 1000,
    spikePercent: 0,
    spikeMicros: 0,
    resetPerTenThousand: 0,
    sendBytesMax: random.pick([400, 4_000, 64_000, 1024 * 1024]),
  };
}

function drawNetwork(random: SeededRandom): NetworkWeather {
  const calm = calmNetwork(random);
  const { latencyMin } = calm;
  if (random.percent(35)) return calm;
  return {
    ...calm,
    latencyMax: latencyMin * random.between(2, random.pick([5, 20])),
    lossPercent: random.percent(60) ? random.between(1, random.pick([2, 6])) : 0,
    spikePercent: random.percent(60) ? random.between(1, random.pick([2, 5])) : 0,
    spikeMicros: random.between(5, random.pick([50, 800])) * 1000,
    resetPerTenThousand: random.percent(50) ? random.between(1, random.pick([3, 15])) : 0,
  };
}

function drawDisk(random: SeededRandom): DiskWeather {
  const writeMin = random.between(10, 100);
  const syncMin = random.between(50, 2000);
  const stalls = random.percent(40);
  return {
    writeMin,
    writeMax: writeMin * random.between(2, 10),
    syncMin,
    syncMax: syncMin * random.between(2, 8),
    stallPercent: stalls ? random.between(1, 3) : 0,
    stallMicros: stalls ? random.between(10, random.pick([50, 400])) * 1000 : 0,
  };
}

function drawClocks(
  random: SeededRandom,
  nodes: readonly string[],
  profile: PlanProfile,
): readonly ClockPlan[] {
  // Model accurate clocks, NTP clocks and unmanaged clocks.
  const offsetMax = random.pick(
    profile === 'skew' ? [200_000, 2_000_000, 5_000_000] : [0, 2000, 200_000, 5_000_000],
  );
  const driftMax = random.pick(profile === 'skew' ? [50, 500] : [0, 50, 500]);
  return nodes.map((node) => ({
    node,
    wallOffsetMicros: random.between(-offsetMax, offsetMax),
    driftPpm: random.between(-driftMax, driftMax),
  }));
}

function drawClients(
  random: SeededRandom,
  spanMs: number,
  bufferedPercent: number | undefined,
): readonly ClientPlan[] {
  const count = random.between(6, 14);
  const registers = random.pick([0, 1, 1, 1, 2, 2]);
  const shared = drawSharedKeys(random, random.between(4, 10));
  const hot = shared.slice(0, random.between(1, 2));
  const drawn = random.percent(50) ? [random.pick(profiles), random.pick(profiles)] : profiles;
  // A context tells a replica that it lost unsynced writes, so favor clients that send none.
  const favoured = bufferedPercent === undefined ? drawn : [...drawn, 'blind' as const, 'blind' as const];
  const shares = Array.from({ length: count }, () => random.between(50, 150));
  const sum = shares.reduce((total, share) => total + share, 0);
  const operations = random.between(500, 700);
  return shares.map((share, index) => {
    const own = Math.ceil((operations * share) / sum);
    const name = `c${index + 1}`;
    const isRegister = index < registers;
    const profile = isRegister ? 'register' : random.pick(random.percent(60) ? favoured : profiles);
    return {
      name,
      seed: random.next(),
      operations: own,
      profile,
      // The rest of the time is spent waiting for responses.
      pauseMs: Math.max(1, Math.floor((spanMs * random.between(50, 75)) / 100 / own)),
      keys: isRegister ? drawOwnKeys(random, name) : drawKeysOfOne(random, shared, hot),
      ...(bufferedPercent !== undefined && { bufferedPercent }),
    };
  });
}

/**
 * Generates clients for a seed that collects tombstones. Most finish early, so their tombstones can age. A few keep returning to
 * recreate keys that may have been collected.
 */
function drawLongRunClients(
  random: SeededRandom,
  spanMs: number,
  bufferedPercent: number | undefined,
): readonly ClientPlan[] {
  const shared = drawSharedKeys(random, random.between(12, 24));
  const early = random.between(4, 7);
  const late = random.between(1, 3);
  const writers = Array.from({ length: early + late }, (_, index): ClientPlan => {
    const isLate = index >= early;
    const operations = isLate ? random.between(8, 24) : random.between(20, 40);
    const ownSpanMs = isLate ? spanMs : random.between(3_000, Math.floor(spanMs / 3));
    const keys = isLate
      ? Array.from({ length: random.between(1, 3) }, () => random.pick(shared))
      : shared.filter(() => random.percent(60));
    const own = keys.filter((key, at) => keys.indexOf(key) === at);
    return {
      name: `c${index + 1}`,
      seed: random.next(),
      operations,
      profile: random.pick(isLate ? lateProfiles : longRunProfiles),
      pauseMs: Math.max(1, Math.floor((ownSpanMs * random.between(50, 75)) / 100 / operations)),
      keys: own.length > 0 ? own : [random.pick(shared)],
      ...(bufferedPercent !== undefined && { bufferedPercent }),
    };
  });
  // A continuous reader catches values that reappear only briefly.
  const operations = random.between(40, 90);
  const pauseMs = Math.floor((spanMs * 75) / 100 / operations);
  const name = `c${writers.length + 1}`;
  return [...writers, { name, seed: random.next(), operations, profile: 'reader', pauseMs, keys: shared }];
}

function drawSharedKeys(random: SeededRandom, count: number): readonly KeyName[] {
  const lwwPercent = random.pick([0, 20, 20, 40, 60]);
  const shortLivedPercent = random.pick([0, 0, 15]);
  return Array.from({ length: count }, (_, index) => {
    const isShortLived = random.percent(shortLivedPercent);
    const other = random.percent(lwwPercent) ? 'lww' : 'default';
    return { bucket: isShortLived ? 'short-lived' : other, key: `k${index + 1}` };
  });
}

function drawOwnKeys(random: SeededRandom, client: string): readonly KeyName[] {
  return Array.from({ length: random.between(1, 3) }, (_, index) => ({
    bucket: 'default',
    key: `register-${client}-${index + 1}`,
  }));
}

/** Picks the hot keys that most clients share, and some others. */
function drawKeysOfOne(
  random: SeededRandom,
  shared: readonly KeyName[],
  hot: readonly KeyName[],
): readonly KeyName[] {
  const percent = random.pick([20, 50, 100]);
  const keys = shared.filter((key) => random.percent(hot.includes(key) ? 85 : percent));
  return keys.length > 0 ? keys : [random.pick(shared)];
}

function drawRarePaths(random: SeededRandom): Readonly<Record<string, number>> {
  const offPercent = random.pick([100, 80, 60, 60, 30]);
  const drawn: Record<string, number> = {};
  for (const [path, max] of Object.entries(rarePathMax)) {
    // Always draw both, so that toggling one point doesn't shift later draws.
    const isOff = random.percent(offPercent);
    const percent = random.between(1, max);
    if (!isOff) drawn[path] = percent;
  }
  return drawn;
}
