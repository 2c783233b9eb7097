/**
 * A cluster whose members change, with clients of two kinds: many steady ones, whose latencies say what they notice, and some whose whole
 * history the checkers of the simulator judge.
 */

import { availableParallelism } from 'node:os';
import { coresBusy } from '../../bench/machine.ts';
import { CHAOS_CLUSTER_ID } from '../chaos/chaos-cluster.ts';
import { ChaosLoad, type Findings } from '../chaos/chaos-load.ts';
import { pause } from '../chaos/program.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { atLeast, atMost, type CampaignOptions, type Figure, shown } from './campaign.ts';
import { type ChangeSeen, GrowingCluster } from './growing-cluster.ts';
import { noticedIn, type ResponseLog } from './response-log.ts';
import { SteadyLoad } from './steady-load.ts';
import type { SurvivalCluster } from './survival-cluster.ts';

const valueBytes = 100;
const peakMs = 4_000;
const checkedPauseMs = 400;
const busyMs = 3_000;
const perSecondMin = 50;
/** After a change, nodes may still have something to finish. */
const calmMs = 1_000;
const movedMax = 1.2;
const changeSecondsMax = 60;
const bothSecondsMax = 5;
const sentencesMax = 10;

/** A cluster with both kinds of clients, and the changes that it has seen. */
export class GrowingWorld {
  readonly growing: GrowingCluster;
  readonly checked: ChaosLoad;
  readonly #steady: SteadyLoad;
  readonly #options: CampaignOptions;
  readonly #seen: ChangeSeen[] = [];
  #peak = 0;
  #perSecond = 0;

  private constructor(cluster: SurvivalCluster, options: CampaignOptions) {
    this.#options = options;
    this.#steady = new SteadyLoad({ keys: options.keys, valueBytes });
    this.growing = new GrowingCluster(cluster, options.say, (came) => {
      this.#steady.follow(this.growing.members);
      if (came !== undefined) this.checked.reach(came);
    });
    this.checked = new ChaosLoad(this.growing.members, {
      clusterId: CHAOS_CLUSTER_ID,
      random: new SeededRandom(options.seed),
      pauseMs: checkedPauseMs,
      membersChange: true,
    });
  }

  /** Fills the cluster, and has clients keep this part of the processors busy. */
  static async start(
    cluster: SurvivalCluster,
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
    say(
      `${Math.round(this.#perSecond)} operations/s keep ${Math.round(100 * busy)} % of the processors busy`,
    );
  }

  /**
   * Finds the rate that keeps this part of the processors busy, or the next lower one. It is far less than that part of the peak: at the peak
   * many requests share what each of them costs alone.
   */
  async #keepBusy(part: number): Promise<number> {
    const { members } = this.growing;
    this.#perSecond = part * this.#peak;
    for (;;) {
      await this.#steady.begin(members, this.#perSecond);
      await pause(calmMs);
      const busy = (await coresBusy(busyMs)) / availableParallelism();
      if (busy <= 1.1 * part || this.#perSecond < 2 * perSecondMin) return busy;
      await this.#steady.end();
      this.#perSecond *= Math.max(0.4, part / busy);
    }
  }

  /** Lets clients run for a while, and then the change. Keys of earlier changes are not written any more. */
  async see(change: () => Promise<ChangeSeen>): Promise<void> {
    const { seconds, say } = this.#options;
    await this.checked.startRound(this.#seen.length + 2);
    await pause(calmMs + seconds * 1000);
    const seen = await change();
    this.#seen.push(seen);
    say(`${seen.name}: ${((seen.endedMs - seen.appliedMs) / 1000).toFixed(1)} s, ${seen.moved} records`);
  }

  /** Ends the load and has everything judged. With `together`, all changes have one row a figure, called so. */
  async end(together?: string): Promise<readonly Figure[]> {
    const { keys, seconds, say } = this.#options;
    const responses = await this.#steady.end();
    await this.checked.stop();
    const gone = await this.#steady.countGone(this.growing.members);
    say(`now every history is judged: ${this.checked.keys} keys`);
    const findings = await this.checked.check();
    const { lost, untrue, other } = findings;
    for (const sentence of [...lost, ...untrue, ...other].slice(0, sentencesMax)) say(`WRONG: ${sentence}`);
    const records = keys + this.checked.keys;
    return [
      shown('peak of the cluster', this.#peak, 'operations/s'),
      shown('load of the clients', this.#perSecond, 'operations/s'),
      ...(together === undefined
        ? this.#seen.flatMap((seen) => changeFigures(seen, responses, { records, seconds }))
        : worstFigures(together, this.#seen, responses, records)),
      ...assessmentFigures(findings, this.checked, gone),
    ];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#steady[Symbol.dispose]();
    await this.checked.stop();
  }
}

/** What one change moved, how long it took, and what clients noticed. */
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
    atMost(`${name}: time in which old and new owners decide`, bothMs / 1000, bothSecondsMax, 's'),
    shown(`${name}: p99 of reads before`, before.readP99Ms, 'ms', 1),
    atMost(`${name}: p99 of reads meanwhile`, during.readP99Ms, 2 * before.readP99Ms, 'ms'),
    shown(`${name}: p99 of writes before`, before.writeP99Ms, 'ms', 1),
    atMost(`${name}: p99 of writes meanwhile`, during.writeP99Ms, 2 * before.writeP99Ms, 'ms'),
    shown(`${name}: longest time without any answer`, whole.longestGapMs, 'ms'),
    shown(`${name}: calls that failed`, `${whole.failed} of ${whole.operations + whole.failed}`),
  ];
}

/** The worst of many changes. */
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
    shown('changes of the members', changes.length),
    atMost(
      `most ${name}: records moved, of the share`,
      most(({ moved, share }) => moved / (share * records)),
      movedMax,
      '',
      2,
    ),
    atMost(
      `most ${name}: time`,
      most(({ appliedMs, endedMs }) => endedMs - appliedMs) / 1000,
      changeSecondsMax,
      's',
    ),
    atMost(
      `most ${name}: time in which old and new owners decide`,
      most(({ bothMs }) => bothMs) / 1000,
      bothSecondsMax,
      's',
    ),
    shown(
      `most ${name}: time without any answer`,
      Math.max(...noticed.map(({ longestGapMs }) => longestGapMs)),
      'ms',
    ),
    shown('calls that failed', `${failed} of ${operations + failed}`),
  ];
}

/** What the checkers say, and what they had to judge. */
export function assessmentFigures(
  { lost, untrue, other }: Findings,
  { counts }: Pick<ChaosLoad, 'counts'>,
  gone: number,
): readonly Figure[] {
  const wentBack = other.filter((sentence) => sentence.startsWith('quorum-reads-never-go-back'));
  return [
    atLeast('judged writes that were acknowledged', counts.acknowledged, 100, ''),
    atLeast('judged reads that were answered', counts.readsDone, 100, ''),
    atMost('acknowledged writes lost', lost.length, 0, '', 0),
    atMost('keys of the first filling that cannot be read', gone, 0, '', 0),
    atMost('errors that said something wrong', untrue.length, 0, '', 0),
    atMost('reads at QUORUM that went back', wentBack.length, 0, '', 0),
    atMost('other promises broken', other.length - wentBack.length, 0, '', 0),
  ];
}
