import { setTimeout as sleep } from 'node:timers/promises';

/** Polls until the condition is true. On timeout, throws with the last error as the cause. */
export async function until(condition: () => Promise<boolean>, withinMs = 60_000): Promise<void> {
  await waitFor('the condition is met', withinMs, condition);
}

/** Like `until`, but names the condition and returns how long the wait took. */
export async function waitFor(
  what: string,
  withinMs: number,
  condition: () => Promise<boolean>,
): Promise<number> {
  const fromMs = performance.now();
  let cause: unknown;
  for (;;) {
    try {
      if (await condition()) return performance.now() - fromMs;
    } catch (error) {
      // An error after the deadline is probably just a canceled call, which says less than the error before it.
      if (cause === undefined || performance.now() - fromMs < withinMs) cause = error;
    }
    const waitedMs = performance.now() - fromMs;
    if (waitedMs > withinMs)
      throw new Error(`timed out after ${Math.round(withinMs / 1000)} s waiting until ${what}`, { cause });
    // Campaigns report short waits precisely, while a long wait shouldn't take the CPU from the nodes.
    await sleep(waitedMs < 500 ? 20 : 50);
  }
}
