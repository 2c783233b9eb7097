/**
 * Matches acknowledged operations with later reads, for guarantees that rely on quorum intersection. A read of R out of N replicas
 * sees data held by `copies` replicas if `copies + R > N`.
 *
 * Times are compared with `<=`, because a read that starts at the instant of a response comes after it. Times must therefore not be
 * rounded.
 */

import { ClockFloor } from './clock-floor.ts';
import { lossesOfReplicas } from './copies-left.ts';
import type { Attempt, ClockEntries, DotName, KeyHistory, RunHistory } from './history.ts';
import { type DoneRead, knownVersions } from './known-versions.ts';
import { mustSee, placementsDuring, type Stored } from './regional-quorums.ts';

/** An operation that later reads must reflect. */
export interface Source extends Stored {
  readonly clock: ClockEntries;
  readonly dots: readonly DotName[];
}

interface Group {
  readonly first: Stored;
  readonly floor: ClockFloor<Attempt>;
}

/**
 * Calls `judge` for each successful read with the join of the sources that it must have seen, once for each group of sources with
 * the same number of copies and the same losses. Linear in the number of attempts, apart from losses.
 */
export function checkLaterReads(
  key: KeyHistory,
  run: RunHistory,
  sources: readonly Source[],
  check: (read: DoneRead, floor: ClockFloor<Attempt>) => void,
): void {
  if (sources.length === 0) return;
  const losses = lossesOfReplicas(key, run);
  const inOrder = [...sources].sort((a, b) => a.attempt.returnedMs - b.attempt.returnedMs);
  const reads = [...knownVersions(key).doneReads].sort((a, b) => a.invokedMs - b.invokedMs);
  const groups = new Map<string, Group>();
  let next = 0;
  for (const read of reads) {
    for (; next < inOrder.length; next++) {
      const { attempt, copies, clock, dots } = inOrder[next] as Source;
      if (attempt.returnedMs > read.invokedMs) break;
      let epoch = 0;
      while (epoch < losses.length && (losses[epoch]?.atMs ?? 0) < attempt.invokedMs) epoch++;
      const name = `${epoch} ${copies.acked} ${copies.synced} ${regionalName(key, attempt)}`;
      let group = groups.get(name);
      if (group === undefined) {
        group = { first: { attempt, copies }, floor: new ClockFloor() };
        groups.set(name, group);
      }
      group.floor.raise(clock, attempt);
      for (const dot of dots) group.floor.addDot(dot, attempt);
    }
    for (const { first, floor } of groups.values()) if (mustSee(key, losses, first, read)) check(read, floor);
  }
}

/** Returns a text that is equal for two attempts only if they leave their copies in the same regions. */
function regionalName(key: KeyHistory, attempt: Attempt): string {
  if (key.placements === undefined) return '';
  const { level, region, invokedMs } = attempt;
  const name = `${level} ${region} ${placementsDuring(key, invokedMs, Number.POSITIVE_INFINITY).length}`;
  if (attempt.kind === 'read' || attempt.outcome.kind !== 'done') return name;
  return `${name} ${attempt.durability} ${attempt.outcome.hinted}`;
}
