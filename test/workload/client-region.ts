/** Decides through which region a client sends its requests, and which regional levels it uses. */

import type { HistoryLevel } from '../checkers/history.ts';
import type { ClientRegionPlan } from '../simulation/plan/seed-plan.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { ClientTransport } from './client-transport.ts';

export class ClientRegion {
  readonly #plan: ClientRegionPlan;
  readonly #random: SeededRandom;
  #current: string | undefined;

  constructor(plan: ClientRegionPlan, random: SeededRandom) {
    this.#plan = plan;
    this.#random = random;
    this.#current = plan.initialRegion;
  }

  /** Returns the nodes for the next request. The client may move first, and it uses all nodes while its region has none. */
  nodesOf(all: readonly ClientTransport[]): readonly ClientTransport[] {
    if (this.#random.percent(this.#plan.movePercent)) this.#current = this.#random.pick(all).region;
    const local = all.filter(({ region }) => region === this.#current);
    return local.length > 0 ? local : all;
  }

  /** Translates a level that was drawn for a cluster without regions. */
  levelFor(level: HistoryLevel): HistoryLevel {
    const { levels } = this.#plan;
    switch (levels === 'mixed' ? this.#random.pick(['local', 'local', 'each', 'global'] as const) : levels) {
      case 'local':
        return level === 'any' ? level : level === 'one' ? 'local-one' : 'local-quorum';
      case 'each':
        return level === 'any' || level === 'one' ? level : 'each-quorum';
      case 'global':
        return level;
    }
  }
}
