/** The measurements of a cluster in which nothing is slow. */

import type { DiskLoad, Slowness } from '../../../src/core/slowness.ts';

export const idleDisk: DiskLoad = { delayMs: 0, pendingMs: 0, isBacklogged: false };
export const noSlowNodes: Slowness = { penaltyMs: () => 0, isStalled: () => false, watch: () => () => {} };
