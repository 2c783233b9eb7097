/** The building blocks of plans with regions: the nodes, their clients, and the faults between regions. */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { linearizableBucket } from '../../workload/workload-buckets.ts';
import type { Timed } from './draw-faults.ts';
import type {
  BarrierPlan,
  ClientPlan,
  ClientProfile,
  ClientRegionPlan,
  CopiesPlan,
  KeyName,
  RegionsPlan,
  SeedPlan,
} from './seed-plan.ts';

/** The number of nodes in each region, and the copies of each bucket. */
export interface Shape {
  readonly nodes: CopiesPlan;
  readonly copies: Readonly<Record<string, CopiesPlan>>;
}

/** Returns a shape whose bucket `short-lived` stays in `eu`. The linearizable bucket is placed like `default`, unless it is given. */
export function shapeOf(
  nodes: CopiesPlan,
  main: CopiesPlan,
  lww: CopiesPlan = main,
  linearizable: CopiesPlan = main,
): Shape {
  const resident = { eu: main['eu'] ?? 1 };
  return {
    nodes,
    copies: { default: main, lww, 'short-lived': resident, [linearizableBucket.name]: linearizable },
  };
}

export const twoRegions: Shape = shapeOf({ eu: 3, us: 3 }, { eu: 3, us: 3 });
/** The region `us` has a minority of all replicas and of the map's voters, so the cluster survives its loss. */
export const smallSecondRegion: Shape = shapeOf({ eu: 3, us: 2 }, { eu: 3, us: 2 });
/** The region `ap` is a tiebreaker, with copies only of the linearizable bucket. */
export const withTiebreaker: Shape = shapeOf(
  { eu: 2, us: 2, ap: 1 },
  { eu: 2, us: 2 },
  { eu: 2, us: 1 },
  { eu: 2, us: 2, ap: 1 },
);

export const shapes: readonly Shape[] = [
  twoRegions,
  twoRegions,
  smallSecondRegion,
  withTiebreaker,
  // Some nodes of each region are not replicas, so they forward writes and keep hints.
  shapeOf({ eu: 4, us: 2 }, { eu: 3, us: 1 }, { eu: 1, us: 1 }),
  shapeOf({ eu: 3, us: 2, ap: 1 }, { eu: 3, us: 2 }, { eu: 2, us: 2, ap: 1 }, { eu: 3, us: 1, ap: 1 }),
  shapeOf({ eu: 3, us: 1, ap: 1 }, { eu: 3, us: 1, ap: 1 }, { us: 1, ap: 1 }),
];

/** The profiles that use one key per request. */
export const simpleProfiles: readonly ClientProfile[] = [
  'session',
  'merger',
  'blind',
  'retrier',
  'deleter',
  'expirer',
];

export interface ClientWish extends Partial<ClientRegionPlan> {
  readonly profile?: ClientProfile;
  readonly keys?: readonly KeyName[];
  readonly operations?: number;
  readonly writeTimeoutMs?: number;
  /** The time over which the operations are spread. Defaults to the scene's. */
  readonly spanMs?: number;
}

export class Scene {
  readonly random: SeededRandom;
  readonly shape: Shape;
  /** All faults start before this time. */
  readonly spanMs: number;
  readonly ofNodes: Readonly<Record<string, string>>;
  readonly nodes: readonly string[];
  readonly regions: readonly string[];
  /** The keys that clients share. */
  readonly keys: readonly KeyName[];
  #clients = 0;

  constructor(random: SeededRandom, shape: Shape, spanMs: number) {
    this.random = random;
    this.shape = shape;
    this.spanMs = spanMs;
    const places = Object.entries(shape.nodes).flatMap(([region, count]) =>
      Array<string>(count).fill(region),
    );
    this.ofNodes = Object.fromEntries(places.map((region, index) => [`n${index + 1}`, region]));
    this.nodes = Object.keys(this.ofNodes);
    this.regions = Object.keys(shape.nodes);
    this.keys = [...keysOf('default', 3), ...keysOf('lww', 1), ...keysOf('short-lived', 1)];
  }

  nodesIn(region: string): readonly string[] {
    return this.nodes.filter((node) => this.ofNodes[node] === region);
  }

  nodesOutside(region: string): readonly string[] {
    return this.nodes.filter((node) => this.ofNodes[node] !== region);
  }

  /** Returns a client. By default, consecutive clients are in different regions. */
  client(wish: ClientWish = {}): ClientPlan {
    const { random, regions } = this;
    const name = `c${++this.#clients}`;
    const { operations = random.between(25, 45), spanMs = this.spanMs } = wish;
    return {
      name,
      seed: random.next(),
      operations,
      profile: wish.profile ?? random.pick([...simpleProfiles, 'batcher', 'streamer', 'mixed']),
      pauseMs: Math.max(1, Math.floor((spanMs * 0.8) / operations)),
      keys: wish.keys ?? this.keys,
      writeTimeoutMs: wish.writeTimeoutMs,
      region: {
        initialRegion: wish.initialRegion ?? (regions[this.#clients % regions.length] as string),
        movePercent: wish.movePercent ?? random.pick([0, 0, 10, 50]),
        levels: wish.levels ?? random.pick(['local', 'local', 'mixed', 'mixed', 'each', 'global']),
      },
    };
  }

  clients(count: number, wish: ClientWish = {}): readonly ClientPlan[] {
    return Array.from({ length: count }, () => this.client(wish));
  }

  /** Returns the only writer of a key. It always uses one kind of quorum, so the key must behave as a register. */
  register(wish: ClientWish = {}): ClientPlan {
    const levels = wish.levels ?? this.random.pick(['local', 'local', 'each', 'global'] as const);
    const keys = keysOf('default', 1, `register-${this.#clients + 1}-`);
    return this.client({
      profile: 'register',
      keys,
      levels,
      movePercent: levels === 'local' ? 0 : 50,
      ...wish,
    });
  }

  /** Returns several barriers, because each one runs on a random member, and only some members may reach all others. */
  barriers(region: string, atMs: number): readonly BarrierPlan[] {
    return Array.from({ length: 3 }, () => ({ atMs: atMs + this.random.between(0, 1_000), region }));
  }

  /** Blocks all traffic from the region, and unless it is `one-way`, all traffic to it. */
  cut(region: string, atMs: number, forMs: number, direction: 'both' | 'one-way' = 'both'): Timed {
    return {
      atMs,
      kind: 'partition',
      from: this.nodesIn(region),
      to: this.nodesOutside(region),
      direction,
      forMs,
    };
  }

  /** Breaks the streams between the groups, so that the messages that wait in them are lost. */
  resets(from: readonly string[], to: readonly string[], atMs: number): readonly Timed[] {
    return from.flatMap((a) => to.map((b): Timed => ({ atMs, kind: 'cut', from: a, to: b })));
  }

  /** Draws cuts, one-way cuts, bandwidth limits and broken streams, all between regions. */
  wanFaults(count: number): readonly Timed[] {
    return Array.from({ length: count }, () => this.#wanFault()).flat();
  }

  #wanFault(): readonly Timed[] {
    const { random } = this;
    const region = random.pick(this.regions);
    const from = this.nodesIn(region);
    // With three regions, the third may still reach both.
    const other = random.pick(this.regions.filter((each) => each !== region));
    const to = random.percent(70) ? this.nodesOutside(region) : this.nodesIn(other);
    const atMs = random.between(200, this.spanMs - 1_000);
    const forMs = random.between(200, random.pick([1_000, 4_000]));
    const kind = random.pick(['both', 'both', 'one-way', 'throttle', 'reset'] as const);
    if (kind === 'reset') return this.resets(from, to, atMs);
    if (kind === 'throttle')
      return [{ atMs, kind, from, to, bytesPerSecond: random.pick([2_000, 8_000, 30_000]), forMs }];
    const resets = random.percent(50) ? this.resets(from, to, atMs + forMs - 50) : [];
    return [{ atMs, kind: 'partition', from, to, direction: kind, forMs }, ...resets];
  }
}

export function keysOf(bucket: string, count: number, prefix = 'k'): readonly KeyName[] {
  return Array.from({ length: count }, (_, index) => ({ bucket, key: `${prefix}${index + 1}` }));
}

/** The parts of a plan that a story decides. */
export interface StoryPlan
  extends Pick<SeedPlan, 'clients' | 'repair' | 'reconfiguration' | 'watchers' | 'scanners'> {
  readonly scene: Scene;
  readonly faults: readonly Timed[];
  /** If true, the network and the disks have no background noise, and no fault injection point triggers. */
  readonly isCalm?: boolean;
  readonly regions?: Partial<RegionsPlan>;
}

export type Story = (random: SeededRandom) => StoryPlan;
