/** The scenario and fault rates of one run. */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';

export type Theme =
  | 'all'
  | 'races'
  | 'deletions'
  | 'moves'
  | 'damage'
  /** Processes crash frequently while others acquire ballots. */
  | 'crashes'
  /** Nodes are temporarily partitioned, but clients can reach all of them. */
  | 'cuts'
  /** The whole replica set changes repeatedly, with few other faults. */
  | 'handover'
  /** Like `handover`, but changes are often aborted halfway. */
  | 'returns'
  /** Writes reach few acceptors and then spread through repair. */
  | 'repairs'
  /** Unconditional writes are retried after their IDs have been evicted from the record. */
  | 'retries'
  /** Deletions combined with very late messages. */
  | 'stragglers'
  /** A disk is lost while partitions keep writes from one acceptor. Only a planted bug selects this scenario. */
  | 'lost-disk';

/** Rates from 0 to 1 are probabilities per step or per message. */
export interface Weather {
  readonly theme: Theme;
  readonly nodes: number;
  /** The number of acceptors. */
  readonly copies: number;
  readonly clients: number;
  readonly operations: number;
  /** A client starts its next operation. */
  readonly pace: number;
  readonly loss: number;
  /** A node is partitioned from one peer or from all of them. */
  readonly cuts: number;
  readonly twice: number;
  /** A newer message overtakes an older one. */
  readonly slow: number;
  /** A waiting caller times out. */
  readonly impatience: number;
  readonly crashes: number;
  /** The fraction of crashes that lose the disk. */
  readonly disksLost: number;
  /** Queued disk writes are delayed. */
  readonly diskLag: number;
  /** A read error makes the leader's own store fail a write. */
  readonly readErrors: number;
  /** A node acquires a ballot without a client request. */
  readonly restless: number;
  readonly moves: number;
  readonly collections: number;
  readonly repairs: number;
  readonly rot: number;
  /** An acceptor reports its corrupt record. */
  readonly reports: number;
  /** A node learns of a new layout in the background. */
  readonly news: number;
  /** The fraction of requests that go to the leader. */
  readonly steady: number;
  /** The fraction of reads that try to bypass the leader. */
  readonly quorumReads: number;
  /** True if those reads are joint reads. */
  readonly readsJointly: boolean;
  /** The number of requests that a record remembers. */
  readonly requestsKept: number;
}

/** Matches the real limit. */
const allRequests = 32;

const calm: Partial<Weather> = { crashes: 0, moves: 0, steady: 0.9 };
const movingAll: Partial<Weather> = {
  ...{
    nodes: 12,
    copies: 3,
    pace: 0.008,
    loss: 0,
    crashes: 0,
    restless: 0.01,
    moves: 0.03,
    collections: 0.3,
  },
};

const themes: Readonly<Record<Theme, Partial<Weather>>> = {
  all: {},
  races: { pace: 0.3 },
  deletions: { pace: 0.012, restless: 0.02, collections: 0.3 },
  moves: { copies: 3, clients: 4, pace: 0.003, restless: 0.02, moves: 0.2, collections: 0.3 },
  damage: {
    ...calm,
    ...{ loss: 0.3, twice: 0.4, restless: 0, collections: 0, repairs: 0.1, rot: 0.1, reports: 0.005 },
  },
  crashes: {
    loss: 0,
    cuts: 0.08,
    crashes: 0.04,
    disksLost: 0,
    restless: 0.1,
    moves: 0,
    copies: 3,
    pace: 0.3,
    repairs: 0,
    collections: 0,
    rot: 0,
    diskLag: 0,
    operations: 9,
  },
  cuts: { loss: 0, cuts: 0.05, steady: 0.3, quorumReads: 0.2 },
  handover: movingAll,
  returns: movingAll,
  repairs: {
    copies: 3,
    clients: 4,
    operations: 10,
    pace: 0.5,
    loss: 0,
    cuts: 0.1,
    slow: 0.7,
    crashes: 0,
    moves: 0,
    steady: 0.3,
    restless: 0.05,
    collections: 0,
    repairs: 0.3,
    quorumReads: 0.3,
  },
  'lost-disk': {
    ...{ nodes: 3, copies: 3, clients: 4, operations: 14, pace: 0.1, loss: 0.2, cuts: 0.1 },
    ...{ crashes: 0.01, disksLost: 1, moves: 0, collections: 0, repairs: 0, rot: 0, quorumReads: 0.9 },
  },
  retries: {
    copies: 3,
    clients: 4,
    operations: 14,
    pace: 0.5,
    loss: 0.1,
    cuts: 0.03,
    twice: 0.5,
    slow: 0.7,
    steady: 0.8,
  },
  stragglers: {
    ...calm,
    ...{ copies: 3, loss: 0.1, twice: 0.5, slow: 0.7, restless: 0.01, collections: 0.3, repairs: 0 },
  },
};
const rare: readonly Theme[] = ['returns', 'repairs', 'stragglers'];
const names = (Object.keys(themes) as Theme[]).filter((name) => name !== 'lost-disk');
const drawn = [...names, ...names.filter((name) => !rare.includes(name))];

export function drawWeather(random: SeededRandom, wanted: Theme | undefined): Weather {
  const theme = random.pick(drawn);
  const any = drawAny(random, wanted ?? theme);
  const { copies, nodes = copies + 1 + random.below(3) }: Partial<Weather> & { copies: number } = {
    ...any,
    ...themes[any.theme],
  };
  // With two acceptors, a majority needs both, so a lost disk would block all progress.
  const disksLost = copies > 2 ? any.disksLost : 0;
  return { ...any, disksLost, ...themes[any.theme], nodes };
}

/** A joint read needs three acceptors. More operations give it time to overlap with membership changes and lost disks. */
export function drawJointReadWeather(random: SeededRandom, wanted: Theme | undefined): Weather {
  const weather = drawWeather(random, wanted);
  const nodes = Math.max(4, weather.nodes);
  return { ...weather, nodes, copies: 3, clients: 4, operations: 16, quorumReads: 1, readsJointly: true };
}

function drawAny(random: SeededRandom, theme: Theme): Omit<Weather, 'nodes'> {
  const part = (): number => random.below(1_000_000) / 1_000_000;
  /** Returns a rate of up to `most` in `percent` percent of runs, and 0 otherwise. */
  const some = (percent: number, most: number): number => (random.percent(percent) ? part() * most : 0);
  return {
    theme,
    copies: random.pick([3, 3, 3, 3, 2, 4, 5, 5]),
    clients: 2 + random.below(2),
    operations: 4 + random.below(6),
    pace: random.pick([0.04, 0.3]),
    loss: some(50, 0.2),
    cuts: some(20, 0.02),
    twice: some(60, 0.3),
    slow: random.percent(30) ? 0.7 : 0,
    impatience: 0.01 + part() * 0.1,
    crashes: some(50, 0.02),
    disksLost: some(50, 1),
    diskLag: random.pick([0, 0, 0, 0.5, 0.9]),
    restless: some(60, 0.04),
    moves: some(30, 0.05),
    collections: some(40, 0.1),
    repairs: some(80, 0.15),
    rot: some(40, 0.03),
    reports: 0.02,
    news: random.percent(50) ? 0.1 : 0.004,
    steady: some(50, 1),
    quorumReads: 0.7,
    readsJointly: false,
    requestsKept: theme === 'retries' || random.percent(40) ? random.pick([1, 1, 2, 3]) : allRequests,
    readErrors: some(20, 0.2),
  };
}
