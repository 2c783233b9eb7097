/**
 * Keeps V8's heap within the node's memory budget (ADR 26). V8 reads its size limits only once, before any JavaScript runs, but it
 * reads its growth factors at every collection. This module therefore adjusts the growth factors, and never sets a hard limit.
 */

import { constants, type NodeGCPerformanceDetail, PerformanceObserver } from 'node:perf_hooks';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { heapGrowthPercent, type MemoryPlan, nextGarbageBytes } from '../config/memory-budget.ts';
import { limitYoungGeneration } from '../env/young-generation.ts';

/** The newest Node version whose V8 is known to have these flags. V8 prints a warning for an unknown flag. */
const nodeMajorMax = 24;

/**
 * Applies the limits until the process exits. A V8 flag that the operator passed to Node takes precedence.
 *
 * The young generation keeps its size until you call the returned function, so call it once the node has started. Loading modules
 * blocks the event loop for so long that the young generation could outgrow its limit before this code runs again.
 */
export function limitHeap(plan: MemoryPlan): () => void {
  const nodeMajor = Number.parseInt(process.versions.node, 10);
  if (nodeMajor > nodeMajorMax) return () => {};
  const given = [...process.execArgv, process.env['NODE_OPTIONS']].join(' ').replaceAll('_', '-');
  if (!given.includes('heap-growing-percent')) limitOldGeneration(plan);
  // The deployment files set the semi-space size to 16 MiB, because V8 would choose 1 MiB in a small
  // container. Only a larger size overrides the budget.
  const givenMib = [...given.matchAll(/semi-space-size=(\d+)/g)].map(([, size]) => Number(size));
  if (givenMib.some((size) => size > 16)) return () => {};
  // V8 starts a scavenge when the buffers in the young generation reach four times this size. The scavenge
  // must start before those buffers use up the garbage allowance. Otherwise, they would trigger a full
  // collection.
  if (nodeMajor === 24)
    setFlagsFromString(`--scavenger-max-new-space-capacity-mb=${Math.floor(plan.garbageBytesMin / 2 ** 23)}`);
  limitYoungGeneration(0);
  // V8 shrinks the young generation of an idle process, so growth must be able to resume.
  return () => afterCollections(() => limitYoungGeneration(plan.semiSpaceBytes));
}

function limitOldGeneration(plan: MemoryPlan): void {
  let garbageBytes = plan.garbageBytesMin;
  let lastCpuMs = 0;
  const limitGrowth = (): void => {
    const { used_heap_size: heapBytes, external_memory: bufferBytes } = getHeapStatistics();
    setFlagsFromString(`--heap-growing-percent=${heapGrowthPercent(heapBytes + bufferBytes, garbageBytes)}`);
  };
  // V8 sets the next limit before a collection is reported. Without this call, the first collection would let the heap quadruple.
  limitGrowth();
  afterCollections((entries) => {
    if (!entries.some(isFullCollection)) return;
    const { user, system } = process.cpuUsage();
    const cpuMs = (user + system) / 1000;
    garbageBytes = nextGarbageBytes(plan, { garbageBytes, cpuMs: cpuMs - lastCpuMs });
    lastCpuMs = cpuMs;
    limitGrowth();
  });
}

function afterCollections(listener: (entries: readonly object[]) => void): void {
  new PerformanceObserver((list) => listener(list.getEntries())).observe({ type: 'gc' });
}

function isFullCollection(entry: object): boolean {
  return (entry as { detail: NodeGCPerformanceDetail }).detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR;
}
