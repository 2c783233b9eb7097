/** Computes rates from the times at which calls returned. All arguments count seconds from the start of the fault. */

import type { Timeline } from '../real-clients/typescript/main.ts';
import { whole } from '../report/format.ts';
import { median } from '../report/median.ts';

/** Every run starts with this much load before the fault. */
export const healthySeconds = 2;

export function rateOf({ endedMs }: Timeline, operation: string, from: number, until: number): number {
  const seconds = endedMs?.[operation]?.map((ms) => ms / 1000 - healthySeconds) ?? [];
  return seconds.filter((second) => second >= from && second < until).length / (until - from);
}

/** Returns the median share of its own healthy rate that a run kept, or NaN if a run had no healthy rate. */
export function keptShare(
  runs: readonly Timeline[],
  operation: string,
  from: number,
  until: number,
): { readonly value: number; readonly detail: string } {
  // The margins exclude the start of the callers, and the short time by which the job lags behind the fault's timer.
  const healthy = runs.map((run) => rateOf(run, operation, 0.4 - healthySeconds, -0.1));
  const faulty = runs.map((run) => rateOf(run, operation, from, until));
  return {
    value: healthy.includes(0)
      ? Number.NaN
      : median(faulty.map((rate, at) => rate / (healthy[at] as number))),
    detail: `${whole(median(faulty))} vs. ${whole(median(healthy))} per second`,
  };
}
