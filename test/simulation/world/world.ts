/** The state that all parts of a simulation share. */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { Scheduler } from '../kernel/scheduler.ts';
import type { Trace } from '../kernel/trace.ts';

/** Event kinds, which are mixed into the hash. Values must be below 64. */
export const eventKind = {
  timer: 1,
  tick: 2,
  frame: 3,
  stream: 4,
  disk: 5,
  call: 6,
  response: 7,
  fault: 8,
  client: 9,
  process: 10,
} as const;

export interface World {
  readonly scheduler: Scheduler;
  readonly trace: Trace | undefined;
  /** Returns an independent random stream for each name, so that components don't affect each other's draws. */
  readonly randomFor: (name: string) => SeededRandom;
}
