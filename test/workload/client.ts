/**
 * A test client that follows its plan and records everything that it sees. Its decisions depend only on its own random stream and
 * the responses that it gets.
 */

import type { Env } from '../../src/env/env.ts';
import type { ClientPlan, ClientProfile } from '../simulation/plan/seed-plan.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { ClientCalls } from './client-calls.ts';
import type { ClientTransport } from './client-transport.ts';
import type { HistoryRecorder } from './history-recorder.ts';
import { counterTurn } from './profiles/counter-profile.ts';
import { ledgerTurn } from './profiles/ledger-profile.ts';
import { linearizerTurn, pollerTurn } from './profiles/linearizable-profile.ts';
import { batcherTurn, streamerTurn } from './profiles/many-key-profiles.ts';
import { mixedTurn } from './profiles/mixed-profile.ts';
import { registerTurn, sessionTurn } from './profiles/ordered-profiles.ts';
import {
  blindTurn,
  deleterTurn,
  expirerTurn,
  mergerTurn,
  readerTurn,
  retrierTurn,
  type Turn,
} from './profiles/single-key-profiles.ts';
import { updaterTurn } from './profiles/updater-profile.ts';

/** Only runs on real processes use the `ledger` profile. */
export type Profile = ClientProfile | 'ledger';
export type WorkloadPlan = Omit<ClientPlan, 'profile'> & { readonly profile: Profile };

export interface WorkloadClientDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly recorder: HistoryRecorder;
  /** One per node. */
  readonly transports: readonly ClientTransport[];
}

const turnOf: Readonly<Record<Profile, Turn>> = {
  ledger: ledgerTurn,
  register: registerTurn,
  session: sessionTurn,
  merger: mergerTurn,
  blind: blindTurn,
  retrier: retrierTurn,
  deleter: deleterTurn,
  expirer: expirerTurn,
  batcher: batcherTurn,
  streamer: streamerTurn,
  reader: readerTurn,
  mixed: mixedTurn,
  updater: updaterTurn,
  linearizer: linearizerTurn,
  counter: counterTurn,
  poller: pollerTurn,
};

export class WorkloadClient {
  readonly plan: WorkloadPlan;
  readonly #calls: ClientCalls;
  readonly #random: SeededRandom;
  readonly #pauseBound: number;

  constructor(plan: WorkloadPlan, dependencies: WorkloadClientDependencies) {
    this.plan = plan;
    this.#random = new SeededRandom(plan.seed);
    this.#calls = new ClientCalls(plan, { ...dependencies, random: this.#random });
    this.#pauseBound = 2 * plan.pauseMs + 1;
  }

  /** The number of attempts started, including retries. */
  get operations(): number {
    return this.#calls.begun;
  }

  /** Resolves when the client has finished or been stopped, and has no calls in flight. */
  async run(): Promise<void> {
    const calls = this.#calls;
    const turn = turnOf[this.plan.profile];
    // Stagger the start, so that clients don't run in lockstep.
    await calls.pause(this.#random.below(this.#pauseBound));
    while (calls.remaining > 0 && !calls.stopped) {
      await turn(calls);
      // Always pause, because calls to a node that is down fail immediately.
      await calls.pause(1 + this.#random.below(this.#pauseBound));
    }
  }

  /** Stops the client after its current step. */
  stop(): void {
    this.#calls.stop();
  }
}
