import type { Env } from '../../../src/env/env.ts';
import { FakeEnv } from './fake-env.ts';

/** Returns a copy of `env` whose clock and timers move only when the test advances `time`. End-of-tick tasks still run as usual. */
export function withManualClock(env: Env): { readonly env: Env; readonly time: FakeEnv } {
  const time = new FakeEnv();
  const timers = { ...time.timers, endOfTick: env.timers.endOfTick };
  return { env: { ...env, clock: time.clock, timers }, time };
}
