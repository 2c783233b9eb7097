/** What one run is about, and how much goes wrong in it. */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';

export type Theme =
  | 'all'
  | 'races'
  | 'deletions'
  | 'moves'
  | 'damage'
  /** Processes end all the time, while others take rounds. */
  | 'crashes'
  /** Nodes do not reach each other for a while, and clients reach all. */
  | 'cuts'
  /** All owners change, again and again, and little else goes wrong. */
  | 'handover'
  /** The same, and changes are often taken back half-way. */
  | 'returns'
  /** Writes reach few owners, and are copied about. */
  | 'repairs'
  /** Deletions, and messages that come very late. */
  | 'stragglers';

/** Numbers from 0 to 1 are the chance of something in a step, or of each message. */
export interface Weather {
  readonly theme: Theme;
  readonly nodes: number;
  /** Owners of the key. */
  readonly copies: number;
  readonly clients: number;
  readonly operations: number;
  /** A client begins its next operation. */
  readonly pace: number;
  readonly loss: number;
  /** A node does not reach another one, or none, from now on. */
  readonly cuts: number;
  readonly twice: number;
  /** A message is passed over for a younger one. */
  readonly slow: number;
  /** Somebody who waits gives up. */
  readonly impatience: number;
  readonly crashes: number;
  /** Of crashes. */
  readonly disksLost: number;
  /** What is queued for a disk stays in the queue. */
  readonly diskLag: number;
  /** The disk of a leader cannot be read when it writes, and so its own store does not take the record. */
  readonly readErrors: number;
  /** A node takes a round though nobody asks it to. */
  readonly restless: number;
  readonly moves: number;
  readonly collections: number;
  readonly repairs: number;
  readonly rot: number;
  /** A damaged owner tells somebody of its damage. */
  readonly reports: number;
  /** A node hears of a new layout by itself. */
  readonly news: number;
  /** Of requests: go to the leader. */
  readonly steady: number;
  /** Of reads: do without the leader where they can. */
  readonly quorumReads: number;
  /** Requests that a record remembers. With 1, only requests with a revision are sent again. */
  readonly requestsKept: number;
}

/** The store remembers 32. */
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

/** What runs about one thing have of their own. */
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
  stragglers: {
    ...calm,
    ...{ copies: 3, loss: 0.1, twice: 0.5, slow: 0.7, restless: 0.01, collections: 0.3, repairs: 0 },
  },
};
const rare: readonly Theme[] = ['returns', 'repairs', 'stragglers'];
const names = Object.keys(themes) as Theme[];
const drawn = [...names, ...names.filter((name) => !rare.includes(name))];

export function drawWeather(random: SeededRandom, wanted: Theme | undefined): Weather {
  const theme = random.pick(drawn);
  const any = drawAny(random, wanted ?? theme);
  const { copies, nodes = copies + 1 + random.below(3) }: Partial<Weather> & { copies: number } = {
    ...any,
    ...themes[any.theme],
  };
  // A majority of two is both, so nothing goes on when one has lost its disk.
  const disksLost = copies > 2 ? any.disksLost : 0;
  return { ...any, disksLost, ...themes[any.theme], nodes };
}

function drawAny(random: SeededRandom, theme: Theme): Omit<Weather, 'nodes'> {
  const part = (): number => random.below(1_000_000) / 1_000_000;
  /** Nothing in some runs, up to `most` in the others. */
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
    requestsKept: random.percent(40) ? 1 : allRequests,
    readErrors: some(20, 0.2),
  };
}
