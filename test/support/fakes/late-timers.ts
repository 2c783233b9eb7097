import type { Env } from '../../../src/env/env.ts';
import { systemEnv } from '../../../src/env/system-env.ts';
import { FakeEnv } from './fake-env.ts';

/** Returns a real environment without jitter, whose timers of one second or more fire only when the test advances `late`. */
export function withLateTimers(): { readonly env: Env; readonly late: FakeEnv } {
  const env = systemEnv();
  const late = new FakeEnv();
  const after: Env['timers']['after'] = (delayMs, run) =>
    (delayMs < 1_000 ? env : late).timers.after(delayMs, run);
  const random = { ...env.random, fraction: () => 0.5 };
  return { env: { ...env, random, timers: { ...env.timers, after } }, late };
}
