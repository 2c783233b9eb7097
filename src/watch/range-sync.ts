/**
 * Syncs some ranges of this replica with its peers, in both directions. The replica syncs with enough peers that every QUORUM read
 * includes a replica with all of its data. The same syncs give it every previously acknowledged write, provided that they include enough
 * reliable partitions. In a cluster with regions, the watch's level takes the place of QUORUM, so a watch at LOCAL_QUORUM never waits
 * for another region.
 */

import type { NodeContext } from '../context/node-context.ts';
import { compareBytes } from '../core/bytes.ts';
import type { Strength } from '../core/consistency-level.ts';
import { requireLevel } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import { isInRange, type RecordRange } from '../core/layout/key-range.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { areRegional, isReliable, type PartitionStates } from '../core/partition-state.ts';
import { isSameProcess, type StoreProcess } from '../core/store-process.ts';
import { type Semaphore, within } from '../env/async.ts';
import type { ExchangeOutcome } from '../repair/anti-entropy/exchange-run.ts';
import { holdersNeeded } from './core/followed-replicas.ts';
import { peersToSync, unsettledGroups } from './core/synced-peers.ts';
import type { FollowedShare, WatchedLayout } from './followed-share.ts';
import { type ComparedRange, differingKeys, type ReadPages } from './range-difference.ts';

export interface RangeSyncDependencies extends Pick<NodeContext, 'self' | 'env' | 'log'> {
  readonly layout: WatchedLayout;
  readonly storeState: Pick<PartitionStates, 'worstOf'>;
  readonly isUp: (node: NodeId) => boolean;
  /** See `SlowNodes.penaltyMs`. */
  readonly penaltyMs: (node: NodeId) => number;
  /** Returns the peer's connected process, if there is one. */
  readonly processOf: (node: NodeId) => StoreProcess | undefined;
  /** Reads from a replica, which may be this node. */
  readonly pagesOf: (node: NodeId) => ReadPages;
  /** Flushes all queued writes to the disk. Rejects with EngineError. */
  readonly flush: () => Promise<void>;
  /** Repairs the given keys with a peer, and then makes the peer flush. Rejects with EngineError. */
  readonly repair: (
    node: NodeId,
    ownerClass: OwnerClass,
    keys: readonly Uint8Array[],
  ) => Promise<ExchangeOutcome>;
}

/** Ranges in one bucket whose shares have the same name. */
export interface SyncedRanges {
  readonly ranges: readonly { readonly range: RecordRange; readonly share: FollowedShare }[];
  readonly strength: Strength;
  /** True to succeed even if some keys can't be repaired. */
  readonly mayLeaveKeys: boolean;
  /** Returns true once the result is no longer wanted. */
  readonly isOver: () => boolean;
  /** Limits the concurrent repairs of all large ranges, which would otherwise fill the links that small ones need. */
  readonly largeRepairs: Semaphore;
}

/**
 * - `costly`: there are several ranges, and syncing them together would let some of them delay the others.
 * - `unrepairable`: a record is corrupt, or a replica has rejected it.
 */
export type SyncFailure = 'costly' | 'unrepairable' | 'failed';

/** If the chosen peers haven't finished in this time, further peers are tried alongside them. */
const hedgeMs = 300;
/** Ranges are synced together only while that costs about as much as a sync of their own, which seeks in every partition. */
const sharedKeysMax = 8_192;
/** A repair costs about as much as comparing this many keys. */
const repairWeight = 16;

/** Rejects with EngineError. */
export async function syncRanges(
  deps: RangeSyncDependencies,
  request: SyncedRanges,
): Promise<'synced' | SyncFailure> {
  const { self, env, layout, storeState, flush } = deps;
  const { ranges, strength } = request;
  const compared = coveringRange(ranges);
  const placement = layout.placementFor(compared.ownerClass);
  const owners = [...new Set(compared.partitions.map((partition) => placement.replicas(partition)))];
  const { region } = strength;
  const regionOf = region === undefined ? undefined : layout.regionOf;
  const readGroups = requireLevel(strength, { owners, regionOf, region }, 'read').groups;
  const groups = readGroups.map(holdersNeeded);
  const isRegional = areRegional(readGroups);
  const ownState = storeState.worstOf(compared.ownerClass, compared.partitions);
  const holders = new Map([[self, isReliable(ownState, isRegional)]]);
  const isSettled = (): boolean => unsettledGroups(groups, holders).length === 0;
  const untried = new Set(owners.flat());
  untried.delete(self);
  const running = new Set<Promise<void>>();
  const failures = new Set<SyncFailure>();
  let isEnded = false;
  const isOver = (): boolean => isEnded || request.isOver();
  const start = (node: NodeId): void => {
    untried.delete(node);
    const partitions = compared.partitions.filter((each) => placement.replicas(each).includes(node));
    const run = syncWithPeer(
      deps,
      node,
      { ...compared, partitions, isRegional },
      { ...request, isOver },
    ).then((outcome) => {
      running.delete(run);
      if (typeof outcome === 'string') failures.add(outcome);
      else holders.set(node, outcome.isReliable);
    });
    running.add(run);
  };

  // Pages show only what is on the disk.
  await flush();
  if (isSettled()) return 'synced';
  try {
    while (!isSettled()) {
      if (failures.has('costly')) return 'costly';
      if (!isOver()) for (const node of peersToSync(groups, holders, preferred(deps, untried))) start(node);
      if (running.size === 0) return failures.has('unrepairable') ? 'unrepairable' : 'failed';
      const hedgeAtMs = env.clock.monotonicMs() + hedgeMs;
      for (const before = failures.size; running.size > 0 && failures.size === before && !isSettled(); )
        if (!(await within(env.timers, hedgeAtMs - env.clock.monotonicMs(), Promise.race(running)))) break;
    }
  } finally {
    isEnded = true;
  }
  // A repaired key can still be queued behind a later write, and clients see only what is on the disk.
  await flush();
  return 'synced';
}

/** Returns the peers that are up, starting with the fastest in this node's region. */
function preferred(
  { self, layout, isUp, penaltyMs }: RangeSyncDependencies,
  peers: Iterable<NodeId>,
): readonly NodeId[] {
  const distance = (node: NodeId): number => Number(layout.regionOf?.(node) !== layout.regionOf?.(self));
  return [...peers].filter(isUp).sort((a, b) => distance(a) - distance(b) || penaltyMs(a) - penaltyMs(b));
}

function coveringRange(ranges: SyncedRanges['ranges']): ComparedRange {
  const [first] = ranges as [SyncedRanges['ranges'][number]];
  let { from, to } = first.range;
  for (const { range } of ranges) {
    if (compareBytes(range.from, from) < 0) from = range.from;
    if (compareBytes(range.to, to) > 0) to = range.to;
  }
  const shares = [...new Set(ranges.map(({ share }) => share))];
  const partitions =
    shares.length === 1
      ? first.share.partitions
      : [...new Set(shares.flatMap((share) => share.partitions))].sort((a, b) => a - b);
  return { ownerClass: first.share.ownerClass, partitions, range: { from, to } };
}

/** Asks again after a timeout, because a page request times out as soon as its peer seems stalled (membership/slow-nodes.ts). */
function retried(read: ReadPages): ReadPages {
  return async (request) => {
    const response = await read(request);
    return response.kind === 'failed' && response.reason === 'timed-out' ? await read(request) : response;
  };
}

async function syncWithPeer(
  { self, log, processOf, pagesOf, repair }: RangeSyncDependencies,
  node: NodeId,
  compared: ComparedRange,
  { ranges, mayLeaveKeys, isOver, largeRepairs }: SyncedRanges,
): Promise<{ readonly isReliable: boolean } | SyncFailure> {
  const { ownerClass } = compared;
  const process = processOf(node);
  if (process === undefined) return 'failed';
  let isPeerReliable = true;
  let hasLeftKeys = false;
  let cost = 0;
  // A shared sync reads only a few pages, so it must not queue behind ranges of any size.
  const caller = ranges.length > 1 ? 'shared watches' : 'large watches';
  for await (const found of differingKeys(pagesOf(self), retried(pagesOf(node)), compared, caller)) {
    if (found.kind === 'failed') return 'failed';
    isPeerReliable = found.isReliable;
    const keys = found.keys.filter((key) => ranges.some(({ range }) => isInRange(range, key)));
    cost += found.compared + repairWeight * keys.length;
    if (ranges.length > 1 && cost > sharedKeysMax) return 'costly';
    if (isOver()) return 'failed';
    if (keys.length === 0) continue;
    const run = async (): Promise<ExchangeOutcome> =>
      isOver() ? { kind: 'stopped' } : await repair(node, ownerClass, keys);
    const repaired = await (cost > sharedKeysMax ? largeRepairs.run(run) : run());
    if (repaired.kind === 'failed' && repaired.why === 'no-space' && ranges.length > 1) return 'costly';
    if (repaired.kind !== 'equal' && repaired.kind !== 'looked') return 'failed';
    hasLeftKeys ||= repaired.kind === 'looked';
    if (hasLeftKeys && !mayLeaveKeys) return 'unrepairable';
  }
  // The peer must flush what its pages have shown. If it has restarted since, it may have lost that data.
  const ended = await repair(node, ownerClass, []);
  if (ended.kind !== 'equal' || !isSameProcess(ended.process, process)) return 'failed';
  if (hasLeftKeys)
    log.warn(
      { peer: node },
      'some watched keys cannot be repaired: a watch that starts now may miss earlier writes to these keys',
    );
  return { isReliable: isPeerReliable && ended.isPeerReliable };
}
