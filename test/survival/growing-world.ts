/**
 * A cluster with changing membership and two kinds of clients. Steady clients measure latency, and the other clients record a full
 * history for the simulator's checkers.
 */

import { availableParallelism } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { coresBusy } from '../../bench/machine.ts';
import { atMost, type CampaignOptions, type Figure, none, shown } from '../campaign/campaign.ts';
import { ChaosLoad, findingFigures } from '../chaos/chaos-load.ts';
import type { RealCluster } from '../support/clusters/real-cluster.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { type ChangeSeen, GrowingCluster } from './growing-cluster.ts';
import { noticedIn, type ResponseLog } from './response-log.ts';
import { SteadyLoad } from './steady-load.ts';

const valueBytes = 100;
const peakMs = 4_000;
const checkedPauseMs = 400;
const busyMs = 3_000;
const perSecondMin = 50;
/** Nodes may still have work to finish after a change. */
const calmMs = 1_000;
const movedMax = 1.2;
const changeSecondsMax = 60;
const bothSecondsMax = 5;

export class GrowingWorld {
  readonly growing: GrowingCluster;
  readonly checked: ChaosLoad;
  readonly #steady: SteadyLoad;
  readonly #options: CampaignOptions;
  readonly #seen: ChangeSeen[] = [];
  #peak = 0;
  #perSecond = 0;

  private constructor(cluster: RealCluster, options: CampaignOptions) {
    this.#options = options;
    this.#steady = new SteadyLoad({ keys: options.keys, valueBytes });
    this.growing = new GrowingCluster(cluster, options.say, (came) => {
      this.#steady.follow(this.growing.members);
      if (came !== undefined) this.checked.reach(came);
    });
    this.checked = new ChaosLoad(this.growing.members, {
      random: new SeededRandom(options.seed),
      pauseMs: checkedPauseMs,
      membersChange: true,
    });
  }

  /** Preloads the cluster, and starts enough load to keep the given fraction of the cores busy. */
  static async start(
    cluster: RealCluster,
    options: CampaignOptions,
    part: number = 0.5,
  ): Promise<GrowingWorld> {
    const world = new GrowingWorld(cluster, options);
    try {
      await world.#load(part);
      return world;
    } catch (error) {
      await world[Symbol.asyncDispose]();
      throw error;
    }
  }

  async #load(part: number): Promise<void> {
    const { keys, say } = this.#options;
    const { members } = this.growing;
    const filledMs = performance.now();
    await this.#steady.fill(members);
    say(`${keys} keys written in ${((performance.now() - filledMs) / 1000).toFixed(1)} s`);
    await this.checked.startRound(1);
    const operations = (): number => this.checked.counts.acknowledged + this.checked.counts.readsDone;
    const before = operations();
    const fromMs = performance.now();
    const peak = await this.#steady.peak(members, peakMs);
    const checked = (1000 * (operations() - before)) / (performance.now() - fromMs);
    this.#peak = peak + checked;
    const busy = await this.#keepBusy(part);
    say(`the peak is ${Math.round(this.#peak)} operations/s`);
    say(`${Math.round(this.#perSecond)} operations/s keep ${Math.round(100 * busy)} % of the cores busy`);
  }

  /**
   * Finds the highest rate that keeps at most this fraction of the cores busy. That is far below the same fraction of peak
   * throughput, because batching makes requests cheaper at the peak.
   */
  async #keepBusy(part: number): Promise<number> {
    const { members } = this.growing;
    this.#perSecond = part * this.#peak;
    for (;;) {
      await this.#steady.begin(members, this.#perSecond);
      await sleep(calmMs);
      const busy = (await coresBusy(busyMs)) / availableParallelism();
      if (busy <= 1.1 * part || this.#perSecond < 2 * perSecondMin) return busy;
      await this.#steady.end();
      this.#perSecond *= Math.max(0.4, part / busy);
    }
  }

  /** Runs the clients for a while, and then makes the change. Each change uses new keys. */
  async see(change: () => Promise<ChangeSeen>): Promise<void> {
    const { seconds, say } = this.#options;
    await this.checked.startRound(this.#seen.length + 2);
    await sleep(calmMs + seconds * 1000);
    const seen = await change();
    this.#seen.push(seen);
    say(`${seen.name}: ${((seen.endedMs - seen.appliedMs) / 1000).toFixed(1)} s, ${seen.moved} records`);
  }

  /** Stops the load and runs the checkers. If `together` is set, reports the worst value across all changes under that label. */
  async end(together?: string): Promise<readonly Figure[]> {
    const { keys, seconds, say } = this.#options;
    const responses = await this.#steady.end();
    await this.checked.stop();
    const gone = await this.#steady.countGone(this.growing.members);
    const findings = await this.checked.check(say);
    const records = keys + this.checked.keys;
    return [
      shown('peak throughput', this.#peak, 'operations/s'),
      shown('client load', this.#perSecond, 'operations/s'),
      ...(together === undefined
        ? this.#seen.flatMap((seen) => changeFigures(seen, responses, { records, seconds }))
        : worstFigures(together, this.#seen, responses, records)),
      ...findingFigures(findings, this.checked.counts),
      none('preloaded keys that cannot be read', gone),
    ];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#steady[Symbol.dispose]();
    await this.checked.stop();
  }
}

/** Reports one change's data movement, duration and effect on clients. */
export function changeFigures(
  { name, touchedMs, appliedMs, endedMs, bothMs, share, moved }: ChangeSeen,
  responses: ResponseLog,
  { records, seconds }: { readonly records: number; readonly seconds: number },
): readonly Figure[] {
  const before = noticedIn(responses, { fromMs: touchedMs - seconds * 1000, untilMs: touchedMs });
  const during = noticedIn(responses, { fromMs: appliedMs, untilMs: endedMs });
  const whole = noticedIn(responses, { fromMs: touchedMs, untilMs: endedMs });
  return [
    atMost(`${name}: records moved`, moved, movedMax * share * records, '', 0),
    atMost(`${name}: time`, (endedMs - appliedMs) / 1000, changeSecondsMax, 's'),
    atMost(`${name}: time in the joint phase`, bothMs / 1000, bothSecondsMax, 's'),
    shown(`${name}: read p99 before the change`, before.readP99Ms, 'ms', 1),
    atMost(`${name}: read p99 during the change`, during.readP99Ms, 2 * before.readP99Ms, 'ms'),
    shown(`${name}: write p99 before the change`, before.writeP99Ms, 'ms', 1),
    atMost(`${name}: write p99 during the change`, during.writeP99Ms, 2 * before.writeP99Ms, 'ms'),
    shown(`${name}: longest time without a response`, whole.longestGapMs, 'ms'),
    shown(`${name}: failed calls`, `${whole.failed} of ${whole.operations + whole.failed}`),
  ];
}

/** Reports the worst values across several changes. */
export function worstFigures(
  name: string,
  changes: readonly ChangeSeen[],
  responses: ResponseLog,
  records: number,
): readonly Figure[] {
  const most = (of: (seen: ChangeSeen) => number): number => Math.max(...changes.map(of));
  const noticed = changes.map(({ touchedMs: fromMs, endedMs: untilMs }) =>
    noticedIn(responses, { fromMs, untilMs }),
  );
  const failed = noticed.reduce((sum, each) => sum + each.failed, 0);
  const operations = noticed.reduce((sum, each) => sum + each.operations, 0);
  return [
    shown('membership changes', changes.length),
    atMost(
      `maximum ${name}: records moved, relative to the node's share`,
      most(({ moved, share }) => moved / (share * records)),
      movedMax,
      '',
      2,
    ),
    atMost(
      `maximum ${name}: time`,
      most(({ appliedMs, endedMs }) => endedMs - appliedMs) / 1000,
      changeSecondsMax,
      's',
    ),
    atMost(
      `maximum ${name}: time in the joint phase`,
      most(({ bothMs }) => bothMs) / 1000,
      bothSecondsMax,
      's',
    ),
    shown(
      `maximum ${name}: time without a response`,
      Math.max(...noticed.map(({ longestGapMs }) => longestGapMs)),
      'ms',
    ),
    shown('failed calls', `${failed} of ${operations + failed}`),
  ];
}
