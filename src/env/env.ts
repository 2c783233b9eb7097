/**
 * A node's source of time and randomness. Production uses `systemEnv()`, and the simulator passes its own. Only src/env, the CLI
 * and its tools may read a clock, set a timer or generate a random number in any other way.
 */

import type { RarePath } from './rare-path.ts';

export interface Clock {
  /** Returns monotonic milliseconds from an arbitrary origin. Use it for durations and deadlines within this process. */
  monotonicMs(): number;
  /**
   * Microseconds since 1970, as an integer below 2^53. It jumps when the machine's clock is set, so use it for timestamps and use
   * `monotonicMs` for durations.
   */
  wallMicros(): number;
  /**
   * Returns the time that tests have skipped. That time counts toward the age of stored data. Only `kindred test-server` skips
   * time.
   */
  skippedMs?(): number;
}

export interface Timer {
  cancel(): void;
}

export interface Timers {
  /** Calls `task` once after `delayMs`. The timer does not keep the process alive. */
  after(delayMs: number, task: () => void): Timer;
  /** Calls `task` every `intervalMs` until it's canceled. The timer does not keep the process alive. */
  every(intervalMs: number, task: () => void): Timer;
  /** Calls `task` after the event loop has run everything that is ready now. This is where batches are flushed. */
  endOfTick(task: () => void): void;
}

export interface Random {
  /** Returns a uniformly random number in [0, 1). */
  fraction(): number;
  /** Returns a random integer from 1 to 2^53 - 1, for IDs that must not collide. Production uses a cryptographic source. */
  id53(): number;
}

export interface Env {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  /** Returns true if a fault injection point should trigger. Always false in production, and random in the simulator. */
  readonly rarePath: (path: RarePath) => boolean;
  /** Runs a full garbage collection. The simulator omits this, because its nodes share one heap. */
  readonly collectGarbage?: () => void;
  /** Runs a full garbage collection if the process's buffers have grown by `bytesMax`. The simulator omits this too. */
  readonly limitBufferGrowth?: (bytesMax: number) => void;
  /** Keeps V8's young generation within its limit while `burstBytes` of objects are built. The simulator omits this too. */
  readonly checkYoungGeneration?: (burstBytes: number) => void;
}
