/** Closes connections that reach their maximum age, so that load balancers can redistribute clients. */

import type { Env, Timer } from '../env/env.ts';

export interface AgeOptions {
  /** The maximum age. It is jittered by up to 10%, so that clients don't all reconnect at once. */
  readonly ageMs: number;
  /** The time from reaching the maximum age until the connection is forcibly closed. */
  readonly ageGraceMs: number;
}

export interface AgeingConnection {
  /** Asks the client to start new calls on another connection. */
  shutdown(): void;
  /** Asks long-lived streams to finish the work that they have accepted. Their clients resume on another connection. */
  endStreams(): void;
  destroy(): void;
}

/** Returns the age timer. Cancel it if the connection closes first. */
export function endWhenOld(
  { timers, random }: Env,
  connection: AgeingConnection,
  { ageMs, ageGraceMs }: AgeOptions,
): Timer {
  return timers.after(ageMs * (0.9 + 0.2 * random.fraction()), () => {
    connection.shutdown();
    // Most streams finish in the first half of the grace period. The remaining streams use the second half to send their last
    // responses.
    timers.after(ageGraceMs / 2, () => connection.endStreams());
    timers.after(ageGraceMs, () => connection.destroy());
  });
}
