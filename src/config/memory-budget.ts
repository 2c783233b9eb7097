/** Chooses a node's memory budget, and divides it among the parts of the node. docs/operating/memory.md explains the result. */

const mib = 2 ** 20;

/** The smallest budget that a node can stay within. */
export const budgetBytesMin: number = 192 * mib;

/** With a smaller budget, most of a shard's memory is overhead, and little is left for caches and queues. */
export const shardBudgetBytesAdvised: number = 512 * mib;

/**
 * The memory that doesn't depend on the budget: Node.js, the code, the allocator's free lists and the history of request IDs. That
 * history has a minimum length, and grows beyond it only into memory that the plan leaves unused.
 */
const fixedBytes = 128 * mib;

/**
 * The fraction of the available memory that the default budget uses. The rest is left for the page cache,
 * which serves the reads that miss the node's own caches.
 */
const availableShares = { container: 3 / 4, machine: 1 / 2 } as const;

export interface AvailableMemory {
  readonly machineBytes: number;
  /** The limit of the process's cgroup. If there is no limit, the system reports 0 or a huge number. */
  readonly containerBytes: number;
  /** The number of nodes that share this memory. */
  readonly nodes: number;
}

export interface MemoryBudget {
  readonly bytes: number;
  /** `minimum` means that the node's share of the available memory is below `budgetBytesMin`. */
  readonly source: 'setting' | 'container' | 'machine' | 'minimum';
}

/** A machine on which every queue and buffer reaches its maximum size. Tests and the simulator use it to behave the same everywhere. */
const largeMachine: AvailableMemory = { machineBytes: 8192 * mib, containerBytes: 0, nodes: 1 };

export function chooseBudget(
  settingBytes: number | undefined,
  { machineBytes, containerBytes, nodes }: AvailableMemory = largeMachine,
): MemoryBudget {
  if (settingBytes !== undefined) return { bytes: settingBytes, source: 'setting' };
  const source = containerBytes > 0 && containerBytes < machineBytes ? 'container' : 'machine';
  const availableBytes = source === 'container' ? containerBytes : machineBytes;
  const bytes = Math.floor((availableBytes * availableShares[source]) / nodes / mib) * mib;
  return bytes < budgetBytesMin ? { bytes: budgetBytesMin, source: 'minimum' } : { bytes, source };
}

export interface MemoryPlan {
  readonly recordCacheBytes: number;
  /** The digest table gets only the memory that the limits of the other parts leave, so a small budget has none. */
  readonly digestTableBytes: number;
  readonly blockCacheBytes: number;
  /** The average size of the engine's write buffer. A buffer can be 50% larger, and two exist during a flush. */
  readonly writeBufferBytes: number;
  readonly bytesInFlight: number;
  readonly peerQueueBytes: number;
  /** The hints that are waiting to be written to disk. */
  readonly hintQueueBytes: number;
  readonly watchLogBytes: number;
  /**
   * The target size of each half of V8's young generation. V8 grows each half by doubling it, so a half can
   * end up a third larger.
   */
  readonly semiSpaceBytes: number;
  /**
   * The bounds on the amount of garbage that can accumulate between full collections. See `nextGarbageBytes`.
   */
  readonly garbageBytesMin: number;
  readonly garbageBytesMax: number;
}

/**
 * Gives each component a share of the budget. The record cache and the digest table grow with the budget. Every other share is capped
 * at the point where more memory no longer makes a typical node faster.
 */
export function planMemory(budgetBytes: number): MemoryPlan {
  const part = (share: number, mibMax = Number.POSITIVE_INFINITY): number =>
    Math.min(mibMax, Math.floor((share * (budgetBytes - fixedBytes)) / mib)) * mib;
  const plan = {
    recordCacheBytes: part(1 / 4),
    digestTableBytes: 0,
    blockCacheBytes: part(1 / 32, 8),
    writeBufferBytes: part(1 / 16, 16),
    bytesInFlight: part(1 / 8, 256),
    // No part of the budget is reserved for this queue, because its contents come from requests that counted
    // toward `bytesInFlight`. The queue grows only while a peer is slow.
    peerQueueBytes: part(1 / 8, 64),
    hintQueueBytes: part(1 / 16, 64),
    watchLogBytes: part(1 / 16, 64),
    semiSpaceBytes: part(1 / 16, 16),
    garbageBytesMin: part(1 / 8, 16),
    garbageBytesMax: part(1 / 8, 256),
  };
  // Rounding can leave a few MiB in any budget, which isn't worth a table.
  const spareBytes = budgetBytes - plannedBytes(plan) - part(1 / 32);
  const digestTableBytes =
    spareBytes < 16 * mib ? 0 : Math.min(part(1 / 4), Math.floor(spareBytes / mib) * mib);
  return { ...plan, digestTableBytes };
}

/** The memory that an open watch may take, including its call. Most take 4 KiB, but one that goes through grpc-js takes 16 KiB. */
const watchBytes = 20 * 1024;
/** A node serves this many watches on any budget. */
const watchesMin = 1_000;

/** Returns the limits of watches. The plan reserves nothing for them, because most nodes serve few watches. */
export function planWatches(budgetBytes: number): {
  readonly watchesMax: number;
  readonly batchBytesMax: number;
} {
  const sharedBytes = budgetBytes - fixedBytes;
  return {
    watchesMax: Math.max(watchesMin, Math.floor(sharedBytes / 4 / watchBytes)),
    batchBytesMax: Math.min(64 * mib, Math.floor(sharedBytes / 16)),
  };
}

function plannedBytes(plan: MemoryPlan): number {
  const cacheBytes = plan.recordCacheBytes + plan.digestTableBytes + plan.blockCacheBytes;
  const queueBytes = plan.bytesInFlight + plan.hintQueueBytes + plan.watchLogBytes;
  const heapBytes = 2 * plan.semiSpaceBytes + plan.garbageBytesMax;
  return fixedBytes + cacheBytes + 3 * plan.writeBufferBytes + queueBytes + heapBytes;
}

/**
 * Returns what the plan leaves for the indexes and filters of tables, including the share of a record cache that was set to a smaller
 * size. Larger indexes shrink the caches.
 */
export function unplannedBytes(budgetBytes: number, recordCacheBytes: number): number {
  const plan = planMemory(budgetBytes);
  const { recordBytes, digestBytes } = cacheSizes(budgetBytes, recordCacheBytes);
  const unusedBytes = plan.recordCacheBytes + plan.digestTableBytes - recordBytes - digestBytes;
  return budgetBytes - plannedBytes(plan) + Math.max(0, unusedBytes);
}

/** Returns the sizes of the caches. The digest table is never larger than the record cache, so one setting can turn both off. */
export function cacheSizes(
  budgetBytes: number,
  recordBytes: number,
): { readonly recordBytes: number; readonly digestBytes: number } {
  const plan = planMemory(budgetBytes);
  // A record cache that was set above its share takes the difference from the digest table.
  const spareBytes = plan.digestTableBytes - Math.max(0, recordBytes - plan.recordCacheBytes);
  return { recordBytes, digestBytes: Math.max(0, Math.min(recordBytes, spareBytes)) };
}

/**
 * The target interval between full garbage collections. A collection takes about 25 ms of CPU time, so the
 * overhead is a few percent.
 */
const collectionIntervalMs = 1000;
/**
 * A full collection slows down requests for about 100 ms. To keep that out of the 99th percentile, a node aims for this longer
 * interval, as long as it needs no more than `cheapGarbageBytes`.
 */
const rareCollectionIntervalMs = 30_000;
const cheapGarbageBytes = 96 * mib;

/**
 * Returns how much garbage to allow before the next full collection. `last` holds the previous allowance and
 * the CPU time between the last two collections. A node allows more garbage only while it would otherwise
 * collect too often, as it would with large values.
 */
export function nextGarbageBytes(
  { garbageBytesMin, garbageBytesMax }: Pick<MemoryPlan, 'garbageBytesMin' | 'garbageBytesMax'>,
  last: { readonly garbageBytes: number; readonly cpuMs: number },
): number {
  const bytesFor = (intervalMs: number): number => last.garbageBytes * Math.min(2, intervalMs / last.cpuMs);
  const wantedBytes = Math.max(
    bytesFor(collectionIntervalMs),
    Math.min(cheapGarbageBytes, bytesFor(rareCollectionIntervalMs)),
  );
  return Math.min(garbageBytesMax, Math.max(garbageBytesMin, wantedBytes));
}

/**
 * Returns how far the heap may grow before the next full collection, as a percentage of its live size. The lower bound makes this a
 * soft limit: a node that needs more memory than planned takes it, instead of spending all its time in the collector.
 */
export function heapGrowthPercent(liveBytes: number, garbageBytes: number): number {
  return Math.max(10, Math.round((100 * garbageBytes) / liveBytes));
}
