/** How wrong the cluster's time may be. A wrong clock counts only while no majority overrules it. */

import type { WallClocks } from './history.ts';

/** Returns the largest error that any node's time may have had during this period. */
export function timeErrorMs({ errorMsMax, majority }: WallClocks, fromMs: number, untilMs: number): number {
  const lapses = majority.lapses.filter((lapse) => lapse.fromMs <= untilMs && lapse.untilMs >= fromMs);
  return Math.min(errorMsMax, Math.max(majority.errorMs, ...lapses.map(({ errorMs }) => errorMs)));
}
