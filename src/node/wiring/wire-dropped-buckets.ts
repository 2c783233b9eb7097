/** Wires the removal of the records and hints of deleted buckets. */

import type { Config } from '../../config/config.ts';
import { DroppedBuckets } from '../../reconfiguration/rebalance/dropped-buckets.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

/** A write may still leave a hint this long after its deadline, because it waits for its answers and for the disk. */
export const hintLateMs = 5_000;

export function wireDroppedBuckets(
  { env, log, layout, background }: Foundation,
  { store, replica }: ReplicaParts,
  { timeouts }: Config,
): DroppedBuckets {
  const throttle = background.throttle('rebuild');
  const writesEndMs = timeouts.requestMsMax + hintLateMs;
  return new DroppedBuckets({ env, log, layout, store, replica, throttle, writesEndMs });
}
