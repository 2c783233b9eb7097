/**
 * Runs Kindred until it stops getting faster. Until V8 has compiled the hot code, a node uses about 50% more CPU per operation than
 * it does after a minute. Systems written in Go or C have no such penalty, so cold results would mostly reflect uptime.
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
/** A round that costs less than this fraction of the best round so far means that V8 is still optimizing. */
const cheaperShare = 0.95;
/** Other load on the machine can hide an improvement in a single round. */
const turnsWithoutGain = 2;

/** Resolves when the CPU time per operation stops falling, or after two minutes. Reports each round to the callback. */
export async function warmUp(cluster: Cluster, onTurn: (figures: LoadFigures) => void): Promise<void> {
  await fill(cluster, { ...plainLoad, target: 'kindred' });
  let best = Number.POSITIVE_INFINITY;
  let without = 0;
  for (let turn = 0; turn < turnsMax && without < turnsWithoutGain; turn++) {
    await load(cluster, pipelined, times);
    const figures = await load(cluster, unary, times);
    onTurn(figures);
    // CPU time is available only on Linux. On an idle machine, elapsed time works just as well.
    const cost = figures.cpuMicros ?? 1_000_000 / figures.perSecond;
    without = cost < best * cheaperShare ? 0 : without + 1;
    best = Math.min(best, cost);
  }
}
