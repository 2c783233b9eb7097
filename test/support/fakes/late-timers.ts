/** Real connections whose long waits are over when a test says so. */

import type { Env } from '../../../src/env/env.ts';
import { systemEnv } from '../../../src/env/system-env.ts';
import { FakeEnv } from './fake-env.ts';

/** An environment whose timers of a second and more wait until the test moves time, and in which no time varies. */
export function withLateTimers(): { readonly env: Env; readonly late: FakeEnv } {
  const env = systemEnv();
  const late = new FakeEnv();
  const after: Env['timers']['after'] = (delayMs, run) =>
    (delayMs < 1_000 ? env : late).timers.after(delayMs, run);
  const random = { ...env.random, fraction: () => 0.5 };
  return { env: { ...env, random, timers: { ...env.timers, after } }, late };
}
