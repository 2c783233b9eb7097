/** A node serves no keys while it saves a new cluster map. If its disk hangs at that moment, clients must use another node. */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import { type DiskLoad, hungMs } from '../core/slowness.ts';

export function stuckMapReason(layout: Pick<ClusterLayout, 'serving'>, disk: DiskLoad): string | undefined {
  return layout.serving === 0 && disk.pendingMs >= hungMs
    ? 'the disk is too slow to save the new cluster map'
    : undefined;
}
