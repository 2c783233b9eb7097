/**
 * Runs Kindred until it gets no faster. V8 compiles a function after it was called often enough, so a node that was just
 * started takes half as much CPU again for an operation as one that has run for a minute, and a system written in Go or C takes
 * none: measured cold, the figures would say how long a node has run.
 */

import { fill, type LoadFigures, type LoadSpec, load, plainLoad } from '../commands/load.ts';
import type { Cluster } from '../targets/cluster.ts';

const mix = { shares: { read: 1, update: 1 }, distribution: 'uniform' } as const;
const pipelined: LoadSpec = {
  ...plainLoad,
  mix,
  target: 'kindred-pipeline',
  connections: 3,
  arrivals: { kind: 'closed', inFlight: 256 },
};
const unary: LoadSpec = {
  ...plainLoad,
  mix,
  target: 'kindred',
  connections: 12,
  arrivals: { kind: 'closed', inFlight: 16 },
};
const times = { warmUpMs: 100, windowMs: 4_000 };
const turnsMax = 12;
/** A turn that takes less than this share of the best one before shows that V8 is still at work. */
const cheaperShare = 0.95;
/** Other work on the machine may hide one. */
const turnsWithoutGain = 2;

/** Resolves when the CPU time of an operation has stopped falling, after two minutes at most. Tells of each turn. `bucket`: a linearizable one, whose code is not that of the others. */
export async function warmUp(
  cluster: Cluster,
  onTurn: (figures: LoadFigures) => void,
  bucket?: string,
): Promise<void> {
  const where = bucket === undefined ? {} : { bucket };
  await fill(cluster, { ...plainLoad, ...where, target: 'kindred' });
  let best = Number.POSITIVE_INFINITY;
  let without = 0;
  for (let turn = 0; turn < turnsMax && without < turnsWithoutGain; turn++) {
    await load(cluster, { ...pipelined, ...where }, times);
    const figures = await load(cluster, { ...unary, ...where }, times);
    onTurn(figures);
    // Without CPU times (not on Linux) what an operation takes says as much on a quiet machine.
    const cost = figures.cpuMicros ?? 1_000_000 / figures.perSecond;
    without = cost < best * cheaperShare ? 0 : without + 1;
    best = Math.min(best, cost);
  }
}
