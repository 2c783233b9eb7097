/**
 * Simulates a cluster in which nodes are killed and restarted one at a time, half of them by machine failure. Measures how long
 * each failure takes to reach all other nodes, and the traffic.
 */

import type { Config } from '../../src/config/config.ts';
import { parseConfig } from '../../src/config/parse-config.ts';
import { nodeId } from '../../src/core/identity.ts';
import type { LivenessChange } from '../../src/membership/core/failure-detector.ts';
import { EventOwner, Scheduler } from '../simulation/kernel/scheduler.ts';
import { SimulatedClock } from '../simulation/kernel/simulated-clock.ts';
import { SimulatedNetwork } from '../simulation/world/simulated-network.ts';
import { calmNetwork } from '../simulation/world/test-world.ts';
import { eventKind, type World } from '../simulation/world/world.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { MembershipNode } from './membership-node.ts';
import type { BytesSent } from './metered-network.ts';

export interface MembershipRunOptions {
  readonly nodes: number;
  /** Virtual seconds. */
  readonly seconds: number;
  readonly seed: number;
}

/** One killed node. Times are virtual milliseconds since the kill. */
export interface Failure {
  readonly node: string;
  /** A process failure resets its connections, whereas a machine failure is silent. */
  readonly kind: 'process' | 'machine';
  /** When the first node declared it failed. */
  readonly firstMs: number | undefined;
  /** When the last continuously running node declared it failed, or `undefined` if one never did. */
  readonly everywhereMs: number | undefined;
  /** The gossip rounds from the first declaration until all live nodes had received it. */
  readonly rounds: number | undefined;
  /** The time from its restart until all nodes saw it up, or `undefined` if they haven't yet. */
  readonly backMs: number | undefined;
}

export interface MembershipResult {
  readonly nodes: number;
  readonly seconds: number;
  readonly seed: number;
  readonly failures: readonly Failure[];
  /** Live nodes that were declared failed. */
  readonly falseFailed: readonly string[];
  /** The gossip rounds from the last node's start until all nodes knew all addresses. */
  readonly joinRounds: number | undefined;
  /** The frame bytes that a node sends per second once all nodes are up. */
  readonly bytesPerSecond: Readonly<Record<'control' | 'gossip' | 'all', { mean: number; max: number }>>;
  readonly gossipFrameBytesMax: number;
  /** The number of completed gossip exchanges, summed over the processes that are running at the end. */
  readonly exchanges: number;
  readonly exchangesFailed: number;
  readonly events: number;
  readonly hash: string;
}

const intervalMs = 1_000;
/** Nodes start within this time. */
const startMs = 5_000;
/** The time of the first kill. Short runs use their midpoint instead. */
const firstKillMs = 15_000;
const killEveryMs = 5_000;
/** No node is killed this close to the end, so that every failure has time to spread. */
const quietMs = 20_000;
/** The minimum time that a node stays down after all others have noticed. */
const awayMs = 1_000;
const awayMsMax = 25_000;

interface Watched {
  readonly node: string;
  readonly kind: 'process' | 'machine';
  readonly killedMs: number;
  /** The nodes that have been running since the kill and haven't noticed it. */
  readonly unknowing: Set<string>;
  firstMs: number | undefined;
  everywhereMs: number | undefined;
  /** The first node that declared the failure. */
  accuser: string | undefined;
  version: number;
  accusedMs: number;
  readonly unheard: Set<string>;
  rounds: number | undefined;
  returnedMs: number | undefined;
  readonly unmet: Set<string>;
  backMs: number | undefined;
}

/** Runs a cluster deterministically. */
export async function runMembership(options: MembershipRunOptions): Promise<MembershipResult> {
  return new MembershipRun(options).run();
}

class MembershipRun {
  readonly #options: MembershipRunOptions;
  readonly #scheduler = new Scheduler();
  readonly #world: World;
  readonly #network: SimulatedNetwork;
  readonly #random: SeededRandom;
  readonly #driver = new EventOwner('driver', 4_000);
  readonly #config: Config;
  readonly #ids: readonly string[];
  readonly #clocks: readonly SimulatedClock[];
  readonly #lives: number[];
  readonly #running = new Map<string, MembershipNode>();
  readonly #sent: readonly BytesSent[];
  readonly #failures: Watched[] = [];
  readonly #falseFailed = new Set<string>();
  /** The nodes that haven't discovered all members yet. */
  readonly #ignorant: Set<string>;
  #joinedMs: number | undefined;
  #lastStartMs = 0;
  #measuredFromMs = 0;

  constructor(options: MembershipRunOptions) {
    this.#options = options;
    const { nodes, seed } = options;
    const randomFor = (name: string): SeededRandom => {
      let sum = seed;
      for (let i = 0; i < name.length; i++) sum = (Math.imul(sum, 31) + name.charCodeAt(i)) | 0;
      return new SeededRandom(sum >>> 0);
    };
    this.#world = { scheduler: this.#scheduler, trace: undefined, randomFor };
    this.#random = randomFor('driver');
    this.#network = new SimulatedNetwork(this.#world, { ...calmNetwork, lossPercent: 0.1 });
    this.#config = configOf(nodes);
    this.#ids = this.#config.members.map(({ id }) => id);
    this.#ignorant = new Set(this.#ids);
    this.#clocks = this.#ids.map(
      () =>
        new SimulatedClock(this.#scheduler, {
          wallOffsetMicros: this.#random.between(-50_000, 50_000),
          driftPpm: this.#random.between(-50, 50),
        }),
    );
    this.#lives = this.#ids.map(() => 0);
    this.#sent = this.#ids.map(() => ({
      control: 0,
      gossip: 0,
      data: 0,
      background: 0,
      joining: 0,
      gossipFrameMax: 0,
    }));
  }

  async run(): Promise<MembershipResult> {
    const { seconds } = this.#options;
    const endMs = seconds * 1_000;
    for (const id of this.#ids) {
      const atMs = this.#random.below(Math.min(startMs, endMs / 4));
      this.#lastStartMs = Math.max(this.#lastStartMs, atMs);
      this.#at(atMs, () => this.#start(id));
    }
    const killFromMs = Math.min(firstKillMs, endMs / 2);
    this.#at(killFromMs, () => {
      this.#measuredFromMs = this.#nowMs;
      for (const sent of this.#sent) sent.control = sent.gossip = 0;
    });
    for (let atMs = killFromMs; atMs <= Math.max(killFromMs, endMs - quietMs); atMs += killEveryMs) {
      this.#at(atMs, () => this.#killOne());
    }
    let over = false;
    this.#at(endMs, () => {
      over = true;
    });
    await this.#scheduler.run(() => over);
    return this.#result();
  }

  get #nowMs(): number {
    return this.#scheduler.nowMicros / 1_000;
  }

  #at(atMs: number, run: () => void): void {
    this.#scheduler.at(atMs * 1_000, this.#driver, eventKind.fault, run);
  }

  #start(id: string): void {
    const index = this.#ids.indexOf(id);
    const life = (this.#lives[index] ?? 0) + 1;
    this.#lives[index] = life;
    const node = new MembershipNode(
      {
        world: this.#world,
        network: this.#network,
        clock: this.#clocks[index] as SimulatedClock,
        sent: this.#sent[index] as BytesSent,
        onChange: (change) => this.#changed(id, change),
        onNews: (nodes) => this.#heard(id, nodes),
      },
      {
        config: { ...this.#config, node: nodeId(id) },
        index,
        life,
      },
    );
    this.#running.set(id, node);
    void node.start();
  }

  #killOne(): void {
    const alive = this.#ids.filter((id) => this.#running.has(id));
    // Don't kill a node again until all peers have seen it return.
    const away = new Set(this.#failures.filter(({ backMs }) => backMs === undefined).map(({ node }) => node));
    const whole = alive.filter((id) => !away.has(id));
    // Limit the nodes that are down at once, so that some remain to detect the failures.
    const awayMax = Math.max(1, Math.floor(this.#ids.length / 10));
    if (this.#ids.length - whole.length >= awayMax) return;
    const id = this.#random.pick(whole);
    const kind = this.#failures.length % 2 === 0 ? 'machine' : 'process';
    this.#running.get(id)?.kill(kind === 'machine');
    this.#running.delete(id);
    for (const failure of this.#failures) this.#leaves(failure, id);
    const others = alive.filter((other) => other !== id);
    this.#failures.push({
      node: id,
      kind,
      killedMs: this.#nowMs,
      unknowing: new Set(others),
      firstMs: undefined,
      everywhereMs: undefined,
      accuser: undefined,
      version: 0,
      accusedMs: 0,
      unheard: new Set(others),
      rounds: undefined,
      returnedMs: undefined,
      unmet: new Set(),
      backMs: undefined,
    });
  }

  /** Stops waiting for a dead node to notice the failure. */
  #leaves(failure: Watched, id: string): void {
    if (failure.unknowing.delete(id)) this.#knows(failure);
    if (failure.unheard.delete(id)) this.#hasHeard(failure);
    if (failure.unmet.delete(id)) this.#hasMet(failure);
  }

  #changed(by: string, { node, to }: LivenessChange): void {
    const failure = this.#failures.findLast((each) => each.node === node);
    if (to === 'failed') {
      if (this.#running.has(node) && failure?.returnedMs === undefined && this.#joinedMs !== undefined)
        this.#falseFailed.add(node);
      if (failure === undefined || failure.returnedMs !== undefined) return;
      failure.firstMs ??= this.#nowMs;
      if (failure.unknowing.delete(by)) this.#knows(failure);
      if (failure.accuser === undefined && this.#running.get(by)?.liveness.watched.has(node)) {
        failure.accuser = by;
        failure.accusedMs = this.#nowMs;
        // The node publishes its finding later in the same event-loop iteration.
        this.#scheduler.at(this.#scheduler.nowMicros, this.#driver, eventKind.fault, () => {
          failure.version = this.#running.get(by)?.gossip.state.digestOf(by).version ?? 0;
          failure.unheard.delete(by);
        });
      }
    } else if (to === 'up' && failure?.unmet.delete(by)) this.#hasMet(failure);
  }

  #heard(by: string, nodes: readonly string[]): void {
    for (const failure of this.#failures) {
      const { accuser, version, unheard } = failure;
      if (accuser === undefined || version === 0 || !unheard.has(by) || !nodes.includes(accuser)) continue;
      if ((this.#running.get(by)?.gossip.state.digestOf(accuser).version ?? 0) < version) continue;
      unheard.delete(by);
      this.#hasHeard(failure);
    }
    if (!this.#ignorant.has(by)) return;
    const state = this.#running.get(by)?.gossip.state;
    if (state === undefined || !this.#ids.every((id) => state.get(id, 'address') !== undefined)) return;
    this.#ignorant.delete(by);
    if (this.#ignorant.size === 0) this.#joinedMs = this.#nowMs;
  }

  #knows(failure: Watched): void {
    if (failure.unknowing.size > 0 || failure.everywhereMs !== undefined) return;
    failure.everywhereMs = this.#nowMs;
    // Give the failure time to spread first.
    const index = this.#failures.indexOf(failure);
    const latestMs = failure.killedMs + awayMsMax;
    const comeBack = (): void => {
      if (failure.rounds === undefined && this.#nowMs < latestMs) this.#at(this.#nowMs + awayMs, comeBack);
      else this.#comesBack(this.#failures[index] as Watched);
    };
    this.#at(this.#nowMs + awayMs, comeBack);
  }

  #hasHeard(failure: Watched): void {
    if (failure.unheard.size > 0 || failure.version === 0 || failure.rounds !== undefined) return;
    failure.rounds = (this.#nowMs - failure.accusedMs) / intervalMs;
  }

  #comesBack(failure: Watched): void {
    failure.returnedMs = this.#nowMs;
    for (const [id, node] of this.#running) {
      if (node.liveness.state(failure.node) !== 'up') failure.unmet.add(id);
    }
    this.#start(failure.node);
  }

  #hasMet(failure: Watched): void {
    if (failure.unmet.size === 0 && failure.returnedMs !== undefined) failure.backMs ??= this.#nowMs;
  }

  #result(): MembershipResult {
    const { nodes, seconds, seed } = this.#options;
    const measuredSeconds = (this.#nowMs - this.#measuredFromMs) / 1_000;
    const rates = (pick: (sent: BytesSent) => number): { mean: number; max: number } => {
      const all = this.#sent.map((sent) => pick(sent) / measuredSeconds);
      return { mean: all.reduce((sum, rate) => sum + rate, 0) / all.length, max: Math.max(...all) };
    };
    const counters = [...this.#running.values()].map((node) => node.gossip.counters);
    const since = (ms: number | undefined, fromMs: number | undefined): number | undefined =>
      ms === undefined || fromMs === undefined ? undefined : ms - fromMs;
    return {
      nodes,
      seconds,
      seed,
      failures: this.#failures.map((failure) => ({
        node: failure.node,
        kind: failure.kind,
        firstMs: since(failure.firstMs, failure.killedMs),
        everywhereMs: since(failure.everywhereMs, failure.killedMs),
        rounds: failure.rounds,
        backMs: since(failure.backMs, failure.returnedMs),
      })),
      falseFailed: [...this.#falseFailed],
      joinRounds:
        this.#joinedMs === undefined ? undefined : (this.#joinedMs - this.#lastStartMs) / intervalMs,
      bytesPerSecond: {
        control: rates(({ control }) => control),
        gossip: rates(({ gossip }) => gossip),
        all: rates(({ control, gossip }) => control + gossip),
      },
      gossipFrameBytesMax: Math.max(...this.#sent.map(({ gossipFrameMax }) => gossipFrameMax)),
      exchanges: counters.reduce((sum, { exchanges }) => sum + exchanges, 0),
      exchangesFailed: counters.reduce((sum, { exchangesFailed }) => sum + exchangesFailed, 0),
      events: this.#scheduler.executed,
      hash: this.#scheduler.hash,
    };
  }
}

/** Returns a configuration with members `n1`, `n2` and so on, at most 100 per zone. */
function configOf(nodes: number): Config {
  const members = Array.from({ length: nodes }, (_, i) => ({
    id: `n${i + 1}`,
    host: `n${i + 1}`,
    zone: `zone-${i % 10}`,
  }));
  return parseConfig({ file: { name: 'members', text: JSON.stringify({ node: 'n1', members }) } }).config;
}
