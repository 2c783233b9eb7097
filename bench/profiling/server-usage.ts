/** Samples the servers' memory during a load, and waits for the background work that the load leaves behind. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../targets/cluster.ts';

/** One node's memory at one time. The sizes are NaN without /proc. */
export interface MemorySample {
  readonly minute: number;
  readonly anonymousMiB: number;
  readonly residentMiB: number;
}

const sampleMs = 100;
/** Linux counts CPU time in steps of 10 ms, so a shorter interval can't tell an idle server from a busy one. */
const idlePollMs = 200;
/** An idle server still spends a little CPU on heartbeats. */
const idleCoreShareMax = 0.05;

/** Samples each node's memory until `work` ends. Rejects if a node exits. */
export async function withMemory<Result>(
  cluster: Cluster,
  work: Promise<Result>,
): Promise<[Result, MemorySample[][]]> {
  const samples = cluster.processes.map((): MemorySample[] => []);
  const startMs = performance.now();
  let hasEnded = false;
  const end = (): void => {
    hasEnded = true;
  };
  work.then(end, end);
  while (!hasEnded) {
    const minute = (performance.now() - startMs) / 60_000;
    for (const [index, server] of cluster.processes.entries()) {
      const { ownBytes = Number.NaN, residentBytes = Number.NaN } = server.memory() ?? {};
      samples[index]?.push({
        minute,
        anonymousMiB: ownBytes / 2 ** 20,
        residentMiB: residentBytes / 2 ** 20,
      });
    }
    await sleep(sampleMs);
  }
  return [await work, samples];
}

export function peak(samples: readonly MemorySample[], figure: keyof MemorySample): number {
  return samples.reduce((most, sample) => Math.max(most, sample[figure]), 0);
}

/** Returns the CPU time of all servers since they started, or NaN without /proc. */
export function totalCpuMicros(cluster: Cluster): number {
  return cluster.processes.reduce((sum, each) => sum + (each.cpuMicros() ?? Number.NaN), 0);
}

/** Waits until the servers are nearly idle. Returns false if they are still busy after `secondsMax`. */
export async function untilIdle(cluster: Cluster, secondsMax: number): Promise<boolean> {
  const idleMicrosMax = idlePollMs * 1000 * idleCoreShareMax * cluster.processes.length;
  for (let waitedMs = 0; waitedMs < secondsMax * 1000; waitedMs += idlePollMs) {
    const before = totalCpuMicros(cluster);
    if (Number.isNaN(before)) return true;
    await sleep(idlePollMs);
    if (totalCpuMicros(cluster) - before <= idleMicrosMax) return true;
  }
  return false;
}
