/** The real clock, timers and randomness of this machine. */

import { randomInt } from 'node:crypto';
import { collectGarbage, limitBufferGrowth } from './collect-garbage.ts';
import type { Env } from './env.ts';
import { checkYoungGeneration } from './young-generation.ts';

/** Node fires a timer immediately if its delay is longer than this. */
const delayMsMax = 2 ** 31 - 1;

/** `performance.now()` reads the same clock, but takes twice as long, and a request reads the clock about ten times. */
const { hrtime } = process;
const originMs = hrtimeMs() - performance.now();

function hrtimeMs(): number {
  const time = hrtime();
  return time[0] * 1e3 + time[1] / 1e6;
}

export function systemEnv(): Env {
  return {
    clock: {
      monotonicMs: () => hrtimeMs() - originMs,
      // Use `Date.now()`, because `performance.timeOrigin + performance.now()` doesn't reflect clock adjustments. Millisecond
      // precision is enough, because the hybrid clock breaks ties.
      wallMicros: () => Date.now() * 1000,
    },
    timers: {
      after(delayMs, task) {
        const handle = setTimeout(task, Math.min(delayMs, delayMsMax));
        handle.unref();
        return { cancel: () => clearTimeout(handle) };
      },
      every(intervalMs, task) {
        const handle = setInterval(task, Math.min(intervalMs, delayMsMax));
        handle.unref();
        return { cancel: () => clearInterval(handle) };
      },
      endOfTick(task) {
        setImmediate(task);
      },
    },
    random: {
      fraction: () => Math.random(),
      id53() {
        for (;;) {
          // Unlike `randomBytes`, `randomInt` has a buffer, so it rarely calls into OpenSSL.
          const id = randomInt(2 ** 21) * 2 ** 32 + randomInt(2 ** 32);
          if (id !== 0) return id;
        }
      },
    },
    rarePath: never,
    collectGarbage,
    limitBufferGrowth,
    checkYoungGeneration,
  };
}

/** All environments share this function, so that V8 can optimize away calls to it. */
const never = (): boolean => false;
