/**
 * Vector clock compaction. Identifiers use `closed` for "compacted". A store starts a new epoch for a key after each crash, so
 * clocks accumulate dead entries. A single compacted entry can replace the entries for a store's old epochs (`allWrites` in
 * clocks.ts). This is safe once each write from those epochs has either reached this node or been lost on all nodes.
 * `repair/core/complete-history.ts` checks that condition.
 *
 * A compacted clock simply covers a larger set of writes, so compacted and uncompacted records merge in any order and converge. If
 * old entries were just dropped, other replicas would restore them and anti-entropy would never finish.
 */

import { allWrites, type Dot, isClosed, type VectorClock } from './clocks.ts';

/** Greater than any real epoch. Compacting a store's entry up to this epoch declares that the store will never write again. */
export const lastEpoch = 0xffff_ffff;

/**
 * Returns the epoch limit for compacting a store's clock entries. Suppose that a key's clock has an entry for epoch E of the store,
 * and E is at most the limit. This node is then guaranteed to have all writes that the store made to the key in epochs below E.
 *
 * `lastEpoch` means that the store is retired and all its writes are known. 0 means that nothing can be compacted.
 */
export type CompleteTo = (replica: number) => number;

interface Seen {
  readonly clock: VectorClock;
}

interface Clocked<Version extends Seen> extends Seen {
  readonly versions: readonly Version[];
}

export function hasClosed(clock: VectorClock): boolean {
  // Uses an indexed loop for speed, because this runs for every record that is written.
  for (let i = 0; i < clock.length; i++) if (isClosed(clock[i] as Dot)) return true;
  return false;
}

/** Compacts the record's clock as far as is safe. Returns the same object if there is nothing to compact. */
export function closeEpochs<Version extends Seen>(
  record: Clocked<Version>,
  completeTo: CompleteTo,
): Clocked<Version> {
  const clock = closedClock(record.clock, completeTo);
  return clock === record.clock
    ? record
    : { ...record, clock, versions: withoutClosed(record.versions, clock) };
}

/**
 * Removes from each version's clock the entries for epochs that are compacted in `clock`. All replicas remove the same entries.
 * This is safe, because the versions that those entries covered have already been superseded.
 */
export function withoutClosed<Version extends Seen>(
  versions: readonly Version[],
  clock: VectorClock,
): readonly Version[] {
  return hasClosed(clock) ? leavingOut(versions, clock) : versions;
}

/**
 * This function is separate because it contains closures. They would slow down `withoutClosed`, which runs on
 * every write.
 */
function leavingOut<Version extends Seen>(
  versions: readonly Version[],
  clock: VectorClock,
): readonly Version[] {
  const closed = new Map<number, number>();
  for (const entry of clock) if (isClosed(entry)) closed.set(entry.replica, entry.epoch);
  const isLeftOut = ({ replica, epoch }: Dot): boolean => epoch <= (closed.get(replica) ?? 0);
  let isChanged = false;
  const kept = versions.map((version) => {
    const seen = version.clock.filter((entry) => !isLeftOut(entry));
    if (seen.length === version.clock.length) return version;
    isChanged = true;
    return { ...version, clock: seen };
  });
  return isChanged ? kept : versions;
}

function closedClock(clock: VectorClock, completeTo: CompleteTo): VectorClock {
  let closed: Dot[] | undefined;
  for (let first = 0; first < clock.length; ) {
    const { replica } = clock[first] as Dot;
    let end = first + 1;
    while (clock[end]?.replica === replica) end++;
    const to = closedTo(clock, first, end, completeTo(replica));
    if (to > 0) {
      closed ??= clock.slice(0, first);
      closed.push({ replica, epoch: to, counter: allWrites });
    }
    for (let i = first; i < end && closed !== undefined; i++) {
      const entry = clock[i] as Dot;
      if (entry.epoch > to) closed.push(entry);
    }
    first = end;
  }
  return closed ?? clock;
}

/**
 * Returns the epoch up to which one replica's clock entries, at indexes [first, end), can be compacted. Returns 0 if compaction
 * wouldn't shrink the clock.
 */
function closedTo(clock: VectorClock, first: number, end: number, completeTo: number): number {
  const oldest = clock[first] as Dot;
  if (completeTo === lastEpoch) return oldest.epoch === lastEpoch ? 0 : lastEpoch;
  // Don't compact the newest epoch at or below `completeTo`, because the store may still be using that epoch.
  let opened = end - 1;
  while (opened > first && (clock[opened] as Dot).epoch > completeTo) opened--;
  const open = isClosed(oldest) ? first + 1 : first;
  return opened > open ? (clock[opened] as Dot).epoch - 1 : 0;
}
