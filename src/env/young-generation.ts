/** Stops V8 from enlarging its young generation beyond a limit. See `server/heap-limits.ts`. */

import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';

let limitBytes = 0;
/** Undefined if this process has no limit. */
let mayGrow: boolean | undefined;

/** Lets each half of the young generation double, unless it is already close to `semiSpaceBytes`. Repeat this after each collection. */
export function limitYoungGeneration(semiSpaceBytes: number, burstBytes = 0): void {
  limitBytes = semiSpaceBytes;
  const next = Math.max(semiSpaceCapacity(), burstBytes) * 1.5 < limitBytes;
  if (next !== mayGrow) setFlagsFromString(`--semi-space-growth-factor=${next ? 2 : 1}`);
  mayGrow = next;
}

/**
 * Checks the limit before about `burstBytes` of objects are built. Collections are reported through the event loop, so the young
 * generation could otherwise double many times in one iteration.
 */
export function checkYoungGeneration(burstBytes: number): void {
  if (mayGrow === true) limitYoungGeneration(limitBytes, burstBytes);
}

function semiSpaceCapacity(): number {
  const young = getHeapSpaceStatistics().find((space) => space.space_name === 'new_space');
  return young === undefined ? 0 : young.space_used_size + young.space_available_size;
}
